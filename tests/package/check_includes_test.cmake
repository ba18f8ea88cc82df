# Proves that check_includes.cmake can fail: each row is one file with one include in a separate tree, and the error
# that the check must report. An empty last column means that the check must pass.
#
#   cmake -D CHECK=<check_includes.cmake> -D SCRATCH=<directory> -P check_includes_test.cmake
cmake_minimum_required(VERSION 4.4)

set(rows
  "include/lifering/ring.hpp              | <vector>                | "
  "include/lifering/ring.hpp              | <lifering/error.hpp>    | "
  "include/lifering/ring.hpp              | <sys/types.h>           | must not include <sys/types.h> (system)"
  "include/lifering/ring.hpp              | <lifering/cluster.hpp>  | must not include <lifering/cluster.hpp> (public)"
  "include/lifering/ring.hpp              | \"base/check.hpp\"      | must not include \"base/check.hpp\" (base)"
  "include/lifering/cluster/member.hpp    | <asio.hpp>              | must not include <asio.hpp> (asio)"
  "include/lifering/asio.hpp              | <asio/io_context.hpp>   | "
  "include/lifering/cluster.hpp           | <asio/io_context.hpp>   | must not include <asio/io_context.hpp> (asio)"
  "include/lifering/cluster.hpp           | <spdlog/spdlog.h>       | must not include <spdlog/spdlog.h> (spdlog)"
  "include/lifering/cluster.hpp           | \"lifering.pb.h\"       | must not include \"lifering.pb.h\" (protobuf)"
  "include/lifering/cluster.hpp           | <sodium.h>              | must not include <sodium.h> (sodium)"
  "lib/core/base/time.hpp                 | \"swim/message.hpp\"    | must not include \"swim/message.hpp\" (swim)"
  "lib/core/swim/protocol.cpp             | \"base/check.hpp\"      | "
  "lib/core/swim/protocol.cpp             | \"ring/builder.hpp\"    | must not include \"ring/builder.hpp\" (ring)"
  "lib/core/swim/protocol.cpp             | <thread>                | must not include <thread> (impure)"
  "lib/core/swim/protocol.cpp             | <cmath>                 | must not include <cmath> (impure)"
  "lib/core/swim/protocol.cpp             | <sys/socket.h>          | must not include <sys/socket.h> (system)"
  "lib/components/compat/nginx.cpp        | \"ring/snapshot.hpp\"   | must not include \"ring/snapshot.hpp\" (ring)"
  "lib/core/cluster/options.cpp           | <lifering/compat.hpp>   | must not include <lifering/compat.hpp> (component)"
  "include/lifering/asio.hpp              | <lifering/cache.hpp> | must not include <lifering/cache.hpp> (component)"
  "include/lifering/cache.hpp | \"internal/host.hpp\" | must not include \"internal/host.hpp\" (internal)"
  "include/lifering/detail/grpc_calls.hpp | <lifering/ownership.hpp> | must not include <lifering/ownership.hpp> (component)"
  "include/lifering/testing.hpp           | <lifering/ownership/lease_store.hpp> | must not include <lifering/ownership/lease_store.hpp> (component)"
  "lib/core/cluster/driver.cpp            | <lifering/ring_client.hpp> | must not include <lifering/ring_client.hpp> (component)"
  "include/lifering/cache/asio.hpp        | <lifering/cache.hpp> | "
  "lib/core/wire/codec.cpp                | \"cache/wire/framing.hpp\" | must not include \"cache/wire/framing.hpp\" (cache_wire)"
  "lib/core/ring/builder.cpp              | \"swim/message.hpp\"    | must not include \"swim/message.hpp\" (swim)"
  "lib/core/wire/codec.cpp                | <google/protobuf/arena.h> | "
  "lib/core/wire/codec.cpp                | \"net/driver.hpp\"      | must not include \"net/driver.hpp\" (net)"
  "lib/core/net/driver.cpp                | \"wire/codec.hpp\"      | "
  "lib/core/net/driver.cpp                | \"ring/builder.hpp\"    | must not include \"ring/builder.hpp\" (ring)"
  "lib/core/net/driver.cpp                | \"lifering.pb.h\"       | must not include \"lifering.pb.h\" (protobuf)"
  "lib/core/net/driver.cpp                | <sys/socket.h>          | "
  "lib/core/net/driver.cpp                | <openssl/ssl.h>         | must not include <openssl/ssl.h> (unknown)"
  "lib/core/base/text.cpp                 | <zlib.h>                | must not include <zlib.h> (unknown)"
  "lib/core/swim/protocol.cpp             | <ctre>                  | must not include <ctre> (unknown)"
  "lib/core/state_map/eraser.cpp          | \"zlib.h\"              | must not include \"zlib.h\" (foreign)"
  "lib/core/cluster/options.cpp           | <nlohmann/json.hpp>     | must not include <nlohmann/json.hpp> (json)"
  "lib/core/cluster/options.cpp           | \"http_client/session.hpp\" | must not include \"http_client/session.hpp\" (http_client)"
  "lib/components/client/table.cpp        | <httplib.h>             | must not include <httplib.h> (unknown)"
  "examples/basics/new.cpp                | <httplib.h>             | "
  "lib/core/cluster/facade.cpp            | \"net/driver.hpp\"      | "
  "lib/core/cluster/api/cluster.cpp       | \"cluster/driver.hpp\"  | "
  "lib/core/cluster/routing/pins.cpp      | \"cluster/driver.hpp\"  | must not include \"cluster/driver.hpp\" (cluster_driver)"
  "lib/core/cluster/driver.cpp            | \"cluster/api/request.hpp\" | must not include \"cluster/api/request.hpp\" (cluster_api)"
  "lib/programs/agent/main.cpp            | <lifering/cluster.hpp>  | "
  "lib/programs/agent/main.cpp            | <CLI/App.hpp>           | must not include <CLI/App.hpp> (cli11)"
  "lib/programs/agent/main.cpp            | \"swim/message.hpp\"    | must not include \"swim/message.hpp\" (swim)"
  "lib/programs/agent/main.cpp            | \"../lib/x.hpp\"        | must not include \"../lib/x.hpp\" (relative)"
  "tests/fuzz/stream.cpp                  | \"target.hpp\"          | "
  "tests/fuzz/stream.cpp                  | \"fuzz/target.hpp\"     | "
  "tests/core/swim/paper_test.cpp         | \"fuzz/target.hpp\"     | must not include \"fuzz/target.hpp\" (foreign)"
  "tests/sim/world/world.cpp              | \"wire/codec.hpp\"      | "
  "tests/sim/world/world.cpp              | \"net/driver.hpp\"      | must not include \"net/driver.hpp\" (net)"
  "lib/attic/new.cpp                      | <vector>                | no layering rule matches this file")

foreach(row IN LISTS rows)
  string(REGEX MATCH "^([^ ]+) +[|] +([^ ]+) +[|] *(.*)$" _ "${row}")
  set(file "${CMAKE_MATCH_1}")
  set(include "${CMAKE_MATCH_2}")
  set(expected_error "${CMAKE_MATCH_3}")
  file(REMOVE_RECURSE ${SCRATCH})
  file(WRITE ${SCRATCH}/${file} "#include ${include}\n")
  execute_process(COMMAND ${CMAKE_COMMAND} -D ROOT=${SCRATCH} -P ${CHECK}
    RESULT_VARIABLE result OUTPUT_VARIABLE output ERROR_VARIABLE output)
  if(expected_error STREQUAL "")
    if(NOT result EQUAL 0)
      message(SEND_ERROR "${file} may include ${include}, but the check reported: ${output}")
    endif()
  else()
    string(FIND "${output}" "${file}: ${expected_error}" found)
    if(result EQUAL 0 OR found EQUAL -1)
      message(SEND_ERROR "Expected of ${file}: ${expected_error}\nThe check reported: ${output}")
    endif()
  endif()
endforeach()

# A tree without sources must not pass for a clean one.
file(REMOVE_RECURSE ${SCRATCH})
file(MAKE_DIRECTORY ${SCRATCH})
execute_process(COMMAND ${CMAKE_COMMAND} -D ROOT=${SCRATCH} -P ${CHECK} RESULT_VARIABLE result ERROR_QUIET)
if(result EQUAL 0)
  message(SEND_ERROR "The check passed an empty tree")
endif()
