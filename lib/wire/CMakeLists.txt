# Encodes and decodes packets. No other part of lifering uses Protobuf.

set(generated ${CMAKE_CURRENT_BINARY_DIR}/generated/wire)
set(messages)
foreach(name lifering record)
  set(outputs ${generated}/${name}.pb.cc ${generated}/${name}.pb.h)
  add_custom_command(
    OUTPUT ${outputs}
    COMMAND ${CMAKE_COMMAND} -E make_directory ${generated}
    COMMAND ${LIFERING_PROTOC} --proto_path=${CMAKE_CURRENT_SOURCE_DIR} --cpp_out=${generated}
            --experimental_allow_proto3_optional  # Before Protobuf 3.15, `optional` needs this.
            ${CMAKE_CURRENT_SOURCE_DIR}/${name}.proto
    DEPENDS lifering.proto record.proto ${LIFERING_PROTOC}
    COMMENT "Generating the messages of ${name}.proto"
    VERBATIM)
  list(APPEND messages ${outputs})
endforeach()

lifering_layer(wire
  SOURCES
    codec.cpp envelope.cpp frame_reader.cpp read_body.cpp record.cpp write_body.cpp
    encryption/challenger.cpp encryption/cipher.cpp encryption/handshake.cpp encryption/key_file.cpp
    encryption/keyring.cpp encryption/replay_guard.cpp encryption/secret_key.cpp
    encryption/vouchers.cpp
    ${messages}
  USES base swim
  LINKS lifering::protobuf lifering::sodium)
# The generated files include each other by bare names. Warnings in them aren't ours.
target_include_directories(lifering_wire SYSTEM PRIVATE ${generated} ${CMAKE_CURRENT_BINARY_DIR}/generated)
