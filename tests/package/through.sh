#!/usr/bin/env bash
# Builds all components with one recipe of cmake/recipes, links all_components.cpp to them as a user would, and runs it.
#
#   through.sh conan|vcpkg|bazel DIRECTORY
#
# The tool is installed in DIRECTORY once, from conda-forge. No registry is contacted: each dependency is a package of a few
# lines that stands for this system's library. Nothing is optimised, and JOBS limits the compilers that run concurrently.
# Prints the reason and exits with code 77 if the tool cannot be installed.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
tool=$1
mkdir -p "$2/$tool"
cd "$2/$tool"
tools=$(realpath -m "../tools/$tool")
jobs=${JOBS:-$(nproc)}
components=(cache client compat control etcd http kubernetes ownership postgres)
declare -A versions=([conan]=conan=2 [vcpkg]=vcpkg [bazel]=bazel=9)

skip() {
  echo "SKIPPED: $*"
  exit 77
}

# build_with_cmake ARGUMENT...
build_with_cmake() {
  cat >CMakeLists.txt <<END
cmake_minimum_required(VERSION 4.4)
project(service LANGUAGES CXX)
find_package(lifering CONFIG REQUIRED COMPONENTS balancer grpc testing ${components[*]})
add_executable(service all_components.cpp)
target_link_libraries(service PRIVATE lifering::lifering lifering::balancer lifering::grpc lifering::testing
  ${components[*]/#/lifering::})
END
  cmake -S . -B build -G Ninja "$@"
  cmake --build build
}

# conan_package NAME VERSION COMPONENT NAME_IN_CMAKE TARGET [LIBRARY...]: with the names that it has in ConanCenter.
conan_package() {
  cat >system/conanfile.py <<END
from conan import ConanFile
class System(ConanFile):
    options, default_options = {"header_only": [True, False]}, {"header_only": False}
    def package_info(self):
        self.cpp_info.set_property("cmake_file_name", "$4")
        component = self.cpp_info.components["$3"]
        component.set_property("cmake_target_name", "$5")
        component.system_libs = "${*:6}".split()
        component.includedirs = ["/usr/include/postgresql"] if "$1" == "libpq" else []
        component.defines = "$([[ $1 != spdlog ]] || pkg-config --cflags-only-other spdlog | grep -oP '(?<=-D)\S+' | xargs)".split()
END
  conan export system --name "$1" --version "$2" -vquiet
}

through_conan() {
  export CONAN_HOME=$PWD/home
  conan() { "$tools/bin/conan" "$@"; }
  conan profile detect --force
  echo 'compiler: {gcc: {version: ["16"]}}' >home/settings_user.yml # Conan 2.26 doesn't list it.
  printf '%s\n' "tools.build:jobs=$jobs" tools.cmake.cmaketoolchain:generator=Ninja \
    'tools.cmake.cmaketoolchain:extra_variables={"CMAKE_CXX_FLAGS_RELEASE": "-O0"}' >home/global.conf
  mkdir -p system
  conan_package asio 1.22.1 asio asio asio::asio
  conan_package boost 1.74.0 headers Boost Boost::headers
  conan_package c-ares 1.18.1 cares c-ares c-ares::cares cares
  conan_package libcurl 7.88.1 curl CURL CURL::libcurl curl
  conan_package libmicrohttpd 0.9.75 libmicrohttpd libmicrohttpd libmicrohttpd::libmicrohttpd microhttpd
  conan_package libpq 15.4 pq PostgreSQL PostgreSQL::PostgreSQL pq
  conan_package libsodium 1.0.18 libsodium libsodium libsodium::libsodium sodium
  conan_package nlohmann_json 3.11.2 nlohmann_json nlohmann_json nlohmann_json::nlohmann_json
  conan_package protobuf 3.21.12 libprotobuf protobuf protobuf::libprotobuf protobuf
  conan_package spdlog 1.10.0 libspdlog spdlog spdlog::spdlog spdlog fmt
  conan_package xxhash 0.8.1 libxxhash xxHash xxHash::xxhash

  local options=()
  for component in "${components[@]}"; do options+=(-o "lifering/*:$component=True"); done
  conan export lifering/cmake/recipes
  conan install --requires 'lifering/[*]' "${options[@]}" -s compiler.cppstd=20 --build missing --no-remote \
    -g CMakeDeps -g CMakeToolchain --output-folder conan
  build_with_cmake --toolchain conan/conan_toolchain.cmake -D CMAKE_BUILD_TYPE=Release
}

through_vcpkg() {
  export VCPKG_ROOT=$tools/share/vcpkg VCPKG_FORCE_SYSTEM_BINARIES=1 VCPKG_DISABLE_METRICS=1 VCPKG_MAX_CONCURRENCY=$jobs
  for port in asio boost-beast c-ares curl libmicrohttpd libpq libsodium nlohmann-json protobuf spdlog xxhash; do
    mkdir -p "system/$port"
    echo "{\"name\": \"$port\", \"version\": \"1.0\"}" >"system/$port/vcpkg.json"
    echo 'set(VCPKG_POLICY_EMPTY_PACKAGE enabled)' >"system/$port/portfile.cmake"
  done
  mkdir -p triplets
  cat "$VCPKG_ROOT/triplets/x64-linux.cmake" - >triplets/x64-linux.cmake <<END
set(VCPKG_BUILD_TYPE release)
set(VCPKG_CMAKE_CONFIGURE_OPTIONS -DCMAKE_CXX_FLAGS_RELEASE=-O0)
END
  rm -rf installed
  "$tools/bin/vcpkg" install "lifering[$(IFS=, && echo "${components[*]}")]" --overlay-ports lifering/cmake/recipes/vcpkg \
    --no-binarycaching --enforce-port-checks --overlay-ports system --overlay-triplets triplets --x-install-root installed \
    --x-buildtrees-root trees --x-packages-root packages --downloads-root downloads
  build_with_cmake --toolchain "$VCPKG_ROOT/scripts/buildsystems/vcpkg.cmake" -D VCPKG_INSTALLED_DIR="$PWD/installed"
}

# bazel_module NAME [LINE OF ITS BUILD FILE...]
bazel_module() {
  mkdir -p "system/$1"
  echo "module(name = '$1')" >"system/$1/MODULE.bazel"
  printf '%s\n' "package(default_visibility = ['//visibility:public'])" "${@:2}" >"system/$1/BUILD"
  echo "common --override_module=$1=$PWD/system/$1" >>.bazelrc
}

# bazel_library MODULE TARGET [FLAGS OF THE LINKER [ATTRIBUTE]]: with the names that it has in Bazel's central registry.
bazel_library() {
  bazel_module "$1" "load('@rules_cc//cc:cc_library.bzl', 'cc_library')" "cc_library(name = '$2', linkopts = ['${3:-}'], ${4:-})"
  echo "bazel_dep(name = 'rules_cc')" >>"system/$1/MODULE.bazel"
}

# Bazel has no built-in rules for C++, and rules_cc is only in its registry. These rules have the attributes that the recipe uses.
# As with the real ones, the compiler runs in a sandbox with the declared inputs, and implementation_deps are hidden from dependents.
bazel_rules_for_cpp() {
  bazel_module rules_cc
  mkdir -p system/rules_cc/cc
  touch system/rules_cc/cc/BUILD
  cat >system/rules_cc/cc/cc_library.bzl <<'END'
Library = provider(fields = ["headers", "flags", "objects", "linkopts"])

def _merge(field, own, targets):
    return depset(own, transitive = [getattr(target[Library], field) for target in targets])

def _run_compiler(ctx, name, inputs, arguments):
    output = ctx.actions.declare_file(name)
    ctx.actions.run(executable = "g++", arguments = arguments + ["-o", output.path], inputs = inputs, outputs = [output],
                    use_default_shell_env = True)
    return output

def _build(ctx):
    roots = [ctx.label.workspace_root or ".", ctx.bin_dir.path + "/" + ctx.label.workspace_root]
    sources = [file for file in ctx.files.srcs if file.extension in ("cc", "cpp")]
    headers = ctx.files.hdrs + ctx.files.textual_hdrs + [file for file in ctx.files.srcs if file not in sources]
    flags = ["-iquote" + root for root in roots] + ["-I%s/%s" % (root, path) for root in roots for path in ctx.attr.includes]
    flags += ["-D" + name for name in ctx.attr.defines]
    public, used = ctx.attr.deps, ctx.attr.deps + ctx.attr.implementation_deps
    arguments = ["-std=c++20"] + _merge("flags", flags, used).to_list() + ctx.attr.copts + ["-c"]
    inputs = _merge("headers", headers + sources, used)
    objects = [_run_compiler(ctx, "%s/%s.o" % (ctx.label.name, source.basename), inputs, arguments + [source.path]) for source in sources]
    return Library(headers = _merge("headers", headers, public), flags = _merge("flags", flags, public),
                   objects = _merge("objects", objects, used), linkopts = _merge("linkopts", ctx.attr.linkopts, used))

def _link(ctx):
    built = _build(ctx)
    arguments = [file.path for file in built.objects.to_list()] + " ".join(built.linkopts.to_list()).split(" ")
    return DefaultInfo(files = depset([_run_compiler(ctx, "bin/" + ctx.label.name, built.objects, [word for word in arguments if word])]))

_FILES = {name: attr.label_list(allow_files = True) for name in ["srcs", "hdrs", "textual_hdrs", "deps", "implementation_deps"]}
_OPTIONS = {name: attr.string_list() for name in ["copts", "defines", "includes", "linkopts"]} | {"linkstatic": attr.bool()}
cc_library = rule(_build, attrs = _FILES | _OPTIONS)
cc_binary = rule(_link, attrs = _FILES | _OPTIONS)
END
}

through_bazel() {
  export CONDA_PREFIX=$tools JAVA_HOME=$tools/lib/jvm
  cat >.bazelrc <<END
startup --batch --output_base=$PWD/../bazel-output --host_jvm_args=-XX:TieredStopAtLevel=1
common --registry=file://$PWD/system --repository_disable_download --lockfile_mode=off
build --jobs=$jobs --action_env=PATH
END
  bazel_library asio asio_no_openssl
  bazel_library boost.beast boost.beast
  bazel_library c-ares ares -lcares
  bazel_library curl curl -lcurl
  bazel_library libmicrohttpd libmicrohttpd -lmicrohttpd
  bazel_library libsodium libsodium -lsodium
  bazel_library nlohmann_json json
  bazel_library postgres libpq -lpq "hdrs = glob(['include/*.h']), includes = ['include']"
  ln -sfn /usr/include/postgresql system/postgres/include
  bazel_library protobuf protobuf_lite -lprotobuf-lite
  ln -sf "$(command -v protoc)" system/protobuf/protoc
  echo "exports_files(['protoc'])" >>system/protobuf/BUILD
  bazel_library spdlog spdlog "-lspdlog -lfmt" "defines = ['SPDLOG_COMPILED_LIB', 'SPDLOG_FMT_EXTERNAL']"
  bazel_library xxhash xxhash
  bazel_rules_for_cpp

  # Bazel itself depends on these. It carries a copy of `platforms`.
  for name in apple_support buildozer rules_{java,license,python,shell} zlib; do bazel_module $name; done
  python3 -c 'import sys, zipfile
bazel = zipfile.ZipFile(sys.argv[1])
bazel.extractall("system", [name for name in bazel.namelist() if name.startswith("platforms/")])' "$tools/bin/bazel-real"
  bazel_module platforms
  echo "use_repo(use_extension('//host:extension.bzl', 'host_platform'), 'host_platform')" >>system/platforms/MODULE.bazel

  cat >MODULE.bazel <<END
bazel_dep(name = "lifering")
local_path_override(module_name = "lifering", path = "lifering")
bazel_dep(name = "rules_cc")
END
  echo "load('@rules_cc//cc:cc_library.bzl', 'cc_binary')
cc_binary(name = 'service', srcs = ['all_components.cpp'],
    deps = ['@lifering//:' + component for component in 'balancer grpc testing ${components[*]}'.split(' ')])" >BUILD.bazel
  "$tools/bin/bazel" build //:service
  ln -sfn bazel-bin/bin build
}

if [[ ! -x $tools/bin/$tool ]]; then
  command -v micromamba >/dev/null || skip "micromamba, which installs $tool from conda-forge, is not on the PATH"
  micromamba create --yes --quiet --prefix "$tools" --channel conda-forge "${versions[$tool]}" ||
    skip "micromamba can't install $tool from conda-forge here"
fi
rm -rf lifering && mkdir lifering
cp -a "$root"/{BUILD.bazel,CMakeLists.txt,MODULE.bazel,cmake,include,lib} lifering
cp -p "$root/tests/package/all_components.cpp" .
"through_$tool"
build/service
