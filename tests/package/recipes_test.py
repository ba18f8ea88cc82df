"""Checks that the recipes of cmake/recipes still describe this tree, and that the Containerfiles use full image names. Only
release.sh has the time to build through them."""

import json
import pathlib
import re
import string
import types

ROOT = pathlib.Path(__file__).parents[2]


def glob(patterns, exclude=(), allow_empty=True):
    return [str(file.relative_to(ROOT)) for pattern in patterns for file in ROOT.glob(pattern) if not any(map(file.match, exclude))]


def found(pattern, *files):
    return {match for file in glob(files) for match in re.findall(pattern, (ROOT / file).read_text(), re.M)}


def same(what, recipe, tree):
    recipe, tree = set(recipe), set(tree)
    assert recipe == tree, f"{what}: only the recipe has {sorted(recipe - tree)}, and only the tree {sorted(tree - recipe)}"


options = {name.lower() for name in found(r'^\w*option\(LIFERING_(?!BUILD_)(\w+) ".*" (?:ON|AUTO)\)', "CMakeLists.txt")}
same("Conan's options", found(r'^    "(\w+)": \[', "cmake/recipes/conanfile.py"), options)
same("vcpkg's features", json.loads((ROOT / "cmake/recipes/vcpkg/vcpkg.json").read_text())["features"], options)
same("vcpkg's options", found(r"(\w+) (LIFERING_\w+)", "cmake/recipes/vcpkg/portfile.cmake"), {(o, "LIFERING_" + o.upper()) for o in options})

# Bazel's language is a subset of Python, so we can run the recipe and collect its rules.
rules = {}
add = lambda name, **rule: rules.update({name: rule})
bazel = {"load": lambda *_: None, "cc_library": add, "native": types.SimpleNamespace(glob=glob, genrule=add, filegroup=lambda **_: None)}
exec((ROOT / "cmake/recipes/lifering.bzl").read_text() + "lifering_targets()", bazel)
inputs = [word for rule in rules.values() for word in rule.get("srcs", []) + rule.get("cmd", "").split()]
same("Bazel's sources", filter(re.compile(r"lib/.*\.(cpp|proto)$").match, inputs),
     set(glob(["lib/**/*.cpp", "lib/**/*.proto"])) - set(glob(["lib/programs/**/*"])))
same("Bazel's layers", (name[:-6] for name in rules if name.endswith("_layer")),
     found(r"^lifering_layer\((\w+)", "lib/*/*/CMakeLists.txt"))
same("Bazel's libraries", (name for name in rules if "visibility" in rules[name]), options | {"lifering", "balancer", "grpc", "testing"})
floats, = found(r"^set\(LIFERING_EXACT_FLOATS (.*)\)", "cmake/functions.cmake")
same("Bazel's flags for exact floats", set(bazel["_FLAGS"]) & set(floats.split()), floats.split())


def short_image_names(containerfile):
    """Returns the base images that lack a registry or a tag. Unlike Docker, buildah and podman have no default registry."""
    defaults = dict(re.findall(r"^ARG (\w+)=(\S+)", containerfile, re.M))
    stages = re.findall(r"^FROM .* AS (\S+)", containerfile, re.M)
    sources = re.findall(r"^(?:FROM (?:--\S+ )*|COPY .*--from=)(\S+)", containerfile, re.M)
    images = {string.Template(source).substitute(defaults) for source in sources if source not in stages}
    return sorted(image for image in images if not re.fullmatch(r"[^/]+\.[^/]+/[^:]+:.+", image))


assert short_image_names("ARG A=a/b:1\nFROM $A AS a\nFROM c.io/d\nFROM c.io/d:1\nCOPY --from=a / /") == ["a/b:1", "c.io/d"]
containerfiles = glob(["examples/**/Containerfile"])
assert containerfiles
for file in containerfiles:
    names = short_image_names((ROOT / file).read_text())
    assert not names, f"{file}: expected REGISTRY/NAME:TAG instead of {names}"
