"""lifering for Conan 2, as static libraries. `conan export` takes the sources from the tree that this file is in."""

import pathlib
import re

from conan import ConanFile
from conan.errors import ConanInvalidConfiguration
from conan.tools.build import check_min_cppstd
from conan.tools.cmake import CMake, CMakeDeps, CMakeToolchain, cmake_layout
from conan.tools.files import copy, rmdir

# Each component is an option, and a target lifering::<component>. This is what it links besides the core.
COMPONENTS = {
    "cache": ["libsodium::libsodium"],
    "client": ["libcurl::libcurl"],
    "compat": [],
    "control": ["libmicrohttpd::libmicrohttpd", "libsodium::libsodium", "protobuf::libprotobuf"],
    "http": ["libsodium::libsodium"],
    "ownership": [],
    "etcd": ["ownership", "libcurl::libcurl", "libsodium::libsodium"],
    "kubernetes": ["ownership", "libcurl::libcurl"],
    "postgres": ["ownership", "libpq::libpq"],
}


class Lifering(ConanFile):
    name = "lifering"
    description = "Embedded cluster membership with a lock-free consistent-hash ring"
    package_type = "static-library"
    settings = "os", "arch", "compiler", "build_type"
    options = {component: [True, False] for component in COMPONENTS}
    default_options = {component: component in ("cache", "ownership") for component in COMPONENTS}

    def _source_tree(self):
        return pathlib.Path(self.recipe_folder).parents[1]

    def _chosen_components(self):
        return {component: links for component, links in COMPONENTS.items() if self.options.get_safe(component)}

    def set_version(self):
        header = (self._source_tree() / "include/lifering/detail/config.hpp").read_text()
        self.version = ".".join(re.findall(r"#define LIFERING_VERSION_[A-Z]+ (\d+)", header))

    def export_sources(self):
        for pattern in ("CMakeLists.txt", "cmake/*", "include/*", "lib/*"):
            copy(self, pattern, self._source_tree(), self.export_sources_folder, excludes="cmake/recipes/*")

    def requirements(self):
        self.requires("c-ares/[>=1.18 <2]")
        self.requires("libsodium/[>=1.0.18 <2]")
        self.requires("protobuf/[>=3.12]")
        self.requires("spdlog/[>=1.9 <2]")
        if self.options.control:
            self.requires("libmicrohttpd/[>=0.9.75]")
        if self.options.client or self.options.etcd or self.options.kubernetes:
            self.requires("libcurl/[>=7.66 <9]")
        if self.options.postgres:
            self.requires("libpq/[*]")

        # Only the headers of these are used, and only inside, so a program may have other versions.
        self.requires("asio/[>=1.18 <1.41]", visible=False)
        if self.options.http:
            self.requires("boost/[>=1.74 <2]", visible=False, options={"header_only": True})
        if self.options.compat:
            self.requires("xxhash/[>=0.8 <1]", visible=False)
        if self.options.control or self.options.etcd or self.options.kubernetes:
            self.requires("nlohmann_json/[>=3.10 <4]", visible=False)

    def build_requirements(self):
        self.tool_requires("protobuf/<host_version>")

    def validate(self):
        check_min_cppstd(self, 20)
        if self.settings.os != "Linux":
            raise ConanInvalidConfiguration(f"lifering needs Linux, and the profile says {self.settings.os}.")
        for component, links in self._chosen_components().items():
            for base in links:
                if base in COMPONENTS and not self.options.get_safe(base):
                    raise ConanInvalidConfiguration(f"The option {component} needs {base}=True.")

    def layout(self):
        cmake_layout(self)

    def generate(self):
        CMakeDeps(self).generate()
        toolchain = CMakeToolchain(self)
        toolchain.cache_variables.update(LIFERING_BUILD_PROGRAMS=False, LIFERING_BUILD_EXAMPLES=False)
        for component in COMPONENTS:
            toolchain.cache_variables[f"LIFERING_{component.upper()}"] = component in self._chosen_components()
        toolchain.generate()

    def build(self):
        cmake = CMake(self)
        cmake.configure()
        cmake.build()

    def package(self):
        CMake(self).install()
        # Conan writes these files itself, for the build system of each user.
        for directory in ("lib/cmake", "lib/pkgconfig"):
            rmdir(self, pathlib.Path(self.package_folder, directory))

    def package_info(self):
        # Conan's target for the whole package would otherwise take the name of the core.
        self.cpp_info.set_property("cmake_target_name", "lifering::all")
        self.cpp_info.set_property("pkg_config_name", "lifering-all")

        core = self.cpp_info.components["core"]
        core.set_property("cmake_target_name", "lifering::lifering")
        core.set_property("pkg_config_name", "lifering")
        core.libs = ["lifering"]
        core.system_libs = ["pthread"]
        core.requires = ["c-ares::c-ares", "libsodium::libsodium", "protobuf::libprotobuf", "spdlog::spdlog"]

        # Header-only. The user requires and links gRPC.
        self.cpp_info.components["grpc"].requires = ["core"]

        for component, links in {"balancer": ["protobuf::libprotobuf"], "testing": [], **self._chosen_components()}.items():
            info = self.cpp_info.components[component]
            info.libs = [f"lifering-{component}"]
            info.defines = [f"LIFERING_{component.upper()}"]
            info.requires = ["core", *links]
