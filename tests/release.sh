#!/usr/bin/env bash
# Runs the checks that an ordinary change rarely breaks. Run it as root before a release; a scheduled workflow runs it every week.
#
#   - The tests with the label `release`: packaging, other compilers and library versions, cross builds, the formal models,
#     and the tests that the full suite does not repeat under the sanitizers.
#   - The checks of clang-tidy.
#   - The container images and the Debian packages, built from nothing. Warnings are errors, since some need the -O3 of these builds.
#   - A cluster of ARM and x86 members, and the README's two commands on a fresh Debian 13.
#   - Programs built through Conan, vcpkg and Bazel, and the short tests with the oldest supported versions. These need micromamba.
#
#   bash tests/release.sh
#
# It leaves the images `lifering` and `shop` in buildah's storage, and the packages in build/packages. They are built on a
# Debian 12 that debootstrap makes, or on the image that LIFERING_BASE names.
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
cd "$root"
if ((EUID != 0)); then
  echo "tests/release.sh needs root, for debootstrap and for the pods' networks." >&2
  exit 1
fi

heading() { printf '\n--- %s, after %d s ---\n' "$1" "$SECONDS"; }

export BUILDAH_ISOLATION=${BUILDAH_ISOLATION:-chroot} # It needs no container runtime, and so works inside a container too.
scratch=$(mktemp -d)
containers=()
finish() {
  if ((${#containers[@]} > 0)); then buildah rm "${containers[@]}" >/dev/null; fi
  rm -rf --one-file-system "$scratch"
}
trap finish EXIT

# new_container IMAGE: sets `container` to its name, and `files` to its root directory.
new_container() {
  container=$(buildah from --pull-never "$1")
  containers+=("$container")
  files=$(buildah mount "$container")
}

# build_image NAME CONTAINERFILE [argument of buildah...]
build_image() {
  buildah build --layers --pull-never --build-arg "BASE=$base" --build-arg WERROR=ON --tag "$1" --file "$2" "${@:3}" .
}

heading "Tools"
bash cmake/install-deps.sh build release

heading "The tests with the label release"
bash tests/run.sh release

heading "clang-tidy"
bash tests/tidy.sh

base=${LIFERING_BASE:-lifering-base}
if [[ -z ${LIFERING_BASE:-} ]] && ! buildah inspect --type image "$base" &>/dev/null; then
  heading "The base image"
  debootstrap --variant=minbase bookworm "$scratch/base"
  rm "$scratch"/base/var/cache/apt/archives/*.deb
  new_container scratch
  cp -a "$scratch/base/." "$files"
  buildah commit "$container" "$base"
fi

heading "The images"
build_image lifering examples/deploy/Containerfile
build_image shop examples/services/Containerfile

heading "The packages"
build_image lifering-build examples/deploy/Containerfile --target build
new_container lifering-build
rm -rf build/packages && mkdir -p build/packages
cp "$files"/src/build/release/*.deb build/packages

heading "The packages in a clean system"
new_container "$base"
mkdir "$files/lifering"
cp -r build/packages examples tests "$files/lifering"
buildah run --cap-add CAP_SYS_ADMIN,CAP_NET_ADMIN "$container" bash /lifering/tests/operations/packages_test.sh

heading "The manifests' pods, from the images"
new_container lifering
python3 -B tests/operations/pods_test.py --image "$files" kubernetes.yaml
python3 -B tests/operations/pods_test.py --image "$files" kubernetes-cache.yaml
new_container shop
python3 -B tests/operations/pods_test.py --image "$files" kubernetes-shop.yaml

heading "ARM and x86 members in one cluster"
new_container lifering
(cd "$files" && bash "$root/tests/package/arm_and_x86.sh" "$scratch/arm" chroot . lifering-agent)

# copy_sources DIRECTORY
copy_sources() { mkdir -p "$1" && tar --create --exclude=./build --exclude=./.git . | tar --extract --directory "$1"; }

heading "The README's commands on Debian 13"
debootstrap --variant=minbase trixie "$scratch/debian-13"
cp /etc/resolv.conf /etc/hosts "$scratch/debian-13/etc"
copy_sources "$scratch/debian-13/lifering"
unshare --mount bash -ec 'mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev"
  chroot "$0" env PATH=/usr/sbin:/usr/bin bash -ec "cd /lifering; bash examples/demo.sh; bash tests/run.sh"' "$scratch/debian-13"

# Exit code 77 means that the step was skipped; the step prints the reason.
for tool in conan vcpkg bazel; do
  heading "A program through $tool"
  bash tests/package/through.sh "$tool" "$scratch/recipes" || (($? == 77))
done

heading "The short tests with the oldest versions"
copy_sources "$scratch/oldest/lifering"
bash tests/package/with_versions.sh oldest "$scratch/oldest" bash "$scratch/oldest/lifering/tests/run.sh"

heading "All checks passed"
ls build/packages/*
