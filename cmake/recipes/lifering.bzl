"""lifering for Bazel: @lifering for the core, and @lifering//:cache and so on for the other components.

It does what the CMakeLists.txt in lib/ do. Sources are found by their directories, so a new file needs no entry here.
tests/package/recipes_test.py detects a directory, a layer or a component that is missing.
"""

load("@rules_cc//cc:cc_library.bzl", "cc_library")

# The user's flags reach our sources too. cmake/functions.cmake and cmake/development.cmake explain why these are overridden.
_FLAGS = [
    "-std=c++23",
    "-w",
    "-fexceptions",
    "-frtti",
    "-fno-fast-math",
    "-fno-associative-math",
    "-fno-reciprocal-math",
    "-ffp-contract=off",
    "-UASIO_NO_EXCEPTIONS",
    "-DASIO_STANDALONE",
    "-DASIO_HEADER_ONLY",
    "-DASIO_DISABLE_STD_ALIGNED_ALLOC",
]

_ASIO = "@asio//:asio_no_openssl"

def _layer(name, patterns, exclude = []):
    """Returns one source file that includes all of these, since a layer compiles four times as fast that way."""
    files = ["generated/private_asio.hpp"] + native.glob(patterns, exclude, allow_empty = False)
    native.genrule(
        name = name + "_layer",
        outs = ["generated/%s.cpp" % name],
        cmd = "printf '#include \"%s\"\\n' " + " ".join(files) + " >$@",
    )
    return "generated/%s.cpp" % name

def _messages(group, directory, names):
    """Returns the sources that protoc makes of these .proto files of lib/<group>/<directory>."""
    sources = ["lib/%s/%s/%s.proto" % (group, directory, name) for name in names]
    native.genrule(
        name = directory + "_messages",
        srcs = sources,
        outs = ["generated/%s/%s.pb.%s" % (directory, name, ending) for name in names for ending in ["cc", "h"]],
        cmd = "$(execpath @protobuf//:protoc) --proto_path=$$(dirname $(execpath %s))" % sources[0] +
              " --cpp_out=$(RULEDIR)/generated/%s $(SRCS)" % directory,
        tools = ["@protobuf//:protoc"],
    )
    return ":%s_messages" % directory

def _build_version():
    """Returns the source file that cmake/build_version.cmake would write."""
    patterns = ["include/**/*.hpp"] + ["lib/**/*." + ending for ending in ["cpp", "hpp", "proto", "html", "css", "js"]]
    native.filegroup(name = "versioned_sources", srcs = native.glob(patterns))
    native.genrule(
        name = "build_version",
        srcs = [":versioned_sources", "include/lifering/detail/config.hpp"],
        outs = ["generated/build_version.cpp"],
        cmd = """
            release=$$(sed -n 's/^#define LIFERING_VERSION_[A-Z]* //p' $(execpath include/lifering/detail/config.hpp) | paste -s -d .)
            checksum=$$(printf '%s\\n' $(execpaths :versioned_sources) | LC_ALL=C sort | xargs sha256sum | cut -c -64 | sha256sum | cut -c -8)
            printf '#include "internal/build_version.hpp"\\nconst char* lifering::detail::build_version() noexcept { return "%s"; }\\n' \\
              $$release+$$checksum >$@""",
    )
    return ":build_version"

def _library(name, srcs, uses = [], **arguments):
    """A library that users link. `uses` names those from outside, whose headers and definitions stay inside."""
    cc_library(
        name = name,
        srcs = srcs,
        copts = _FLAGS,
        implementation_deps = [":internals"] + uses,
        linkstatic = True,
        visibility = ["//visibility:public"],
        **arguments
    )

def _component(name, srcs, uses = [], base = ":lifering"):
    _library(name, srcs, uses, deps = [base], defines = ["LIFERING_" + name.upper()])

def _core():
    native.genrule(
        name = "private_asio",
        srcs = ["cmake/private_asio.cmake"],
        outs = ["generated/private_asio.hpp"],
        cmd = "sed -n '/^foreach/,/)/p' $< | grep -o 'asio[a-z_]*' | sed 's/.*/#define & lifering_&/' >$@",
    )
    cc_library(
        name = "internals",
        textual_hdrs = native.glob(["lib/**/*.hpp", "lib/**/*.cpp"], ["lib/programs/**"]) + ["generated/private_asio.hpp"],
        includes = ["generated", "lib/components", "lib/core"],
    )
    lifecycle = ["lib/core/cluster/lifecycle/*.cpp"]
    layers = [_layer(name, ["lib/core/%s/**/*.cpp" % name]) for name in ["base", "ring", "swim", "wire", "net", "state_map"]]
    layers += [_layer("lifecycle", lifecycle), _layer("cluster", ["lib/core/cluster/**/*.cpp"], exclude = lifecycle)]
    handoff = ["lib/core/handoff/driver/*.cpp"]
    layers += [_layer("handoff", handoff), _layer("handoff_machine", ["lib/core/handoff/**/*.cpp"], exclude = handoff)]
    _library(
        "lifering",
        layers + [_messages("core", "wire", ["lifering", "record"]), _messages("core", "cluster", ["condition"]), _messages("core", "state_map", ["erasure"]), _messages("core", "handoff", ["handoff", "legacy"]), _build_version()],
        uses = [_ASIO, "@c-ares//:ares", "@libsodium", "@protobuf//:protobuf_lite", "@spdlog"],
        hdrs = native.glob(["include/**/*.hpp"]),
        includes = ["include"],
        linkopts = ["-pthread"],
    )

def _control():
    # A line `@name@` of page.html stands for that file, and the whole page for `@page@` in page.cpp.in.
    native.genrule(
        name = "page",
        srcs = native.glob(["lib/components/control/page/*"]) + ["lib/components/control/page.cpp.in"],
        outs = ["generated/page.cpp"],
        cmd = """
            template=$(execpath lib/components/control/page.cpp.in)
            directory=$${template%.cpp.in}
            {
              sed 's/@page@.*//; T; q' $$template | head -c -1
              while IFS= read -r line; do
                if [[ $$line == @*@ ]]; then cat "$$directory/$${line//@}"; echo; else printf '%s\\n' "$$line"; fi
              done <$$directory/page.html
              sed -n '/@page@/,$$ { s/.*@page@//; p }' $$template
            } >$@""",
    )
    _component(
        "control",
        [_layer("control", ["lib/components/control/**/*.cpp"]), ":page", _messages("components", "control", ["health_query"])],
        uses = ["@libmicrohttpd", "@libsodium", "@nlohmann_json//:json", "@protobuf//:protobuf_lite"],
    )

def _cache():
    layers = [
        _layer("cache_shards", ["lib/components/cache/%s/*.cpp" % directory for directory in ["store", "wire", "group", "shards"]]),
        _layer("cache_loading", ["lib/components/cache/loading/*.cpp"]),
        _layer("cache_node", ["lib/components/cache/driver/*.cpp"], exclude = ["lib/components/cache/driver/cache*.cpp"]),
        _layer("cache", ["lib/components/cache/driver/cache*.cpp"]),
    ]
    _component("cache", layers, uses = [_ASIO, "@libsodium"])

def _http():
    parser = ["lib/components/http/wire/parser.cpp"]
    layer = _layer("http", ["lib/components/http/**/*.cpp"], exclude = parser)
    _component("http", [layer] + parser, uses = ["@boost.beast", "@libsodium"])

def _ownership():
    driver = ["lib/components/ownership/ownership.cpp", "lib/components/ownership/driver.cpp", "lib/components/ownership/stores/file.cpp"]
    layers = [_layer("ownership_machine", ["lib/components/ownership/*.cpp"], exclude = driver), _layer("ownership", driver)]
    _component("ownership", layers + [_layer("ownership_testing", ["lib/components/ownership/testing/*.cpp"])])
    _component("postgres", ["lib/components/ownership/stores/postgres.cpp"], uses = ["@postgres//:libpq"], base = ":ownership")
    for store, more in [("etcd", ["@libsodium"]), ("kubernetes", [])]:
        _component(store, ["lib/components/ownership/stores/%s.cpp" % store], uses = ["@curl", "@nlohmann_json//:json"] + more, base = ":ownership")

def lifering_targets():
    """Defines all targets."""
    _core()
    _control()
    _cache()
    _http()
    _ownership()
    driver = ["lib/components/balancer/balancer.cpp"]
    layers = [_layer("balancer_machine", ["lib/components/balancer/*.cpp"], exclude = driver), _layer("balancer", driver)]
    _component("balancer", layers + [_messages("components", "balancer", ["balancer"])], uses = ["@protobuf//:protobuf_lite"])
    _component("client", [_layer("client", ["lib/components/client/*.cpp"])], uses = ["@curl"])
    _component("testing", [_layer("testing", ["lib/components/testing/*.cpp"])])
    _component("compat", [_layer("compat", ["lib/components/compat/**/*.cpp"])], uses = ["@xxhash"])

    # Header-only. The user's target depends on gRPC.
    cc_library(name = "grpc", deps = [":lifering"], visibility = ["//visibility:public"])
