#!/usr/bin/env bash
# Runs the checks that an ordinary change rarely breaks. Run it as root before a release; a scheduled workflow runs it every week.
#
#   bash tests/release.sh [STEP...]
#
# By default, it runs all steps:
#
#   suite       The tests with the label `release`: packaging, other compilers and library versions, cross builds, the formal models,
#               and the tests that the full suite does not repeat under the sanitizers.
#   tidy        The checks of clang-tidy.
#   images      The container images and the Debian packages, built from nothing, and a cluster of ARM and x86 members. Warnings are
#               errors, since some need the -O3 of these builds.
#   kubernetes  The manifests on a real cluster, with the images that the previous step built last, or with stand-ins if there are none.
#   readme      The README's two commands on a fresh Debian 13.
#   recipes     Programs built through Conan, vcpkg and Bazel.
#   oldest      The short tests with the oldest supported versions.
#
# All steps from `images` on need micromamba.
#
# It leaves the images lifering:dev and shop:dev in buildah's storage, and the packages in build/packages. They are built on a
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
  buildah build --layers --pull-never --build-arg "BASE=$base" --build-arg MICROMAMBA=lifering-micromamba --build-arg WERROR=ON \
    --tag "$1" --file "$2" "${@:3}" .
}

has_image() { buildah inspect --type image "$1" &>/dev/null; }

# copy_sources DIRECTORY
copy_sources() { mkdir -p "$1" && tar --create --exclude=./build --exclude=./.git . | tar --extract --directory "$1"; }

# Exit code 77 means that a check was skipped; the check prints the reason.
was_skipped() { (($? == 77)); }

step_suite() {
  heading "The tests with the label release"
  bash tests/run.sh release
}

step_tidy() {
  heading "clang-tidy"
  bash tests/tidy.sh
}

step_images() {
  heading "The names of the base images"
  python3 -B tests/package/recipes_test.py # build_image substitutes local images, so it would accept any name.

  base=${LIFERING_BASE:-lifering-base}
  if [[ -z ${LIFERING_BASE:-} ]] && ! has_image "$base"; then
    heading "The base image"
    debootstrap --variant=minbase bookworm "$scratch/base"
    rm "$scratch"/base/var/cache/apt/archives/*.deb
    new_container scratch
    cp -a "$scratch/base/." "$files"
    buildah commit "$container" "$base"
  fi

  heading "The images"
  new_container scratch
  install -D "$(command -v micromamba)" "$files/bin/micromamba"
  buildah commit "$container" lifering-micromamba
  build_image lifering:dev examples/deploy/Containerfile
  build_image shop:dev examples/services/shop/Containerfile

  heading "The packages"
  build_image lifering-build examples/deploy/Containerfile --target build
  new_container lifering-build
  rm -rf build/packages && mkdir -p build/packages
  cp "$files"/src/build/package/*.deb build/packages

  heading "The packages in a clean system"
  new_container "$base"
  mkdir "$files/lifering"
  cp -r build/packages cmake/install-toolchain.sh examples tests "$files/lifering"
  install "$(command -v micromamba)" "$files/usr/local/bin"
  buildah run --cap-add CAP_SYS_ADMIN,CAP_NET_ADMIN "$container" bash /lifering/tests/operations/packages_test.sh

  heading "The manifests' pods, from the images"
  new_container lifering:dev
  python3 -B tests/operations/pods_test.py --image "$files" kubernetes.yaml
  python3 -B tests/operations/pods_test.py --image "$files" kubernetes-cache.yaml
  new_container shop:dev
  python3 -B tests/operations/pods_test.py --image "$files" kubernetes-shop.yaml

  heading "ARM and x86 members in one cluster"
  new_container lifering:dev
  (cd "$files" && bash "$root/tests/package/arm_and_x86.sh" "$scratch/arm" chroot . lifering-agent)
  ls build/packages/*
}

step_kubernetes() {
  heading "The manifests on a Kubernetes cluster"
  bash tests/kubernetes/cluster.sh --check || { was_skipped; return; }
  local programs=()
  if ! has_image lifering:dev || ! has_image shop:dev; then
    bash cmake/install-deps.sh build test all
    cmake --preset dev
    cmake --build --preset dev --parallel "$(nproc)" --target shop lifering-cache-server lifering-cli
    programs=(build/dev/bin)
  fi
  bash tests/kubernetes/run.sh "${programs[@]}" || was_skipped
}

step_readme() {
  heading "The README's commands on Debian 13"
  debootstrap --variant=minbase --include=ca-certificates trixie "$scratch/debian-13"
  cp /etc/resolv.conf /etc/hosts "$scratch/debian-13/etc"
  copy_sources "$scratch/debian-13/lifering"
  install "$(command -v micromamba)" "$scratch/debian-13/usr/local/bin"
  unshare --mount bash -ec 'mount -t proc proc "$0/proc" && mount --rbind /dev "$0/dev"
    chroot "$0" env PATH=/usr/local/bin:/usr/sbin:/usr/bin bash -ec "cd /lifering
      bash cmake/install-toolchain.sh; bash examples/demo.sh; bash tests/run.sh"' "$scratch/debian-13"
}

step_recipes() {
  for tool in conan vcpkg bazel; do
    heading "A program through $tool"
    bash tests/package/through.sh "$tool" "$scratch/recipes" || was_skipped
  done
}

step_oldest() {
  heading "The short tests with the oldest versions"
  copy_sources "$scratch/oldest/lifering"
  bash tests/package/with_versions.sh oldest "$scratch/oldest" bash "$scratch/oldest/lifering/tests/run.sh"
}

all_steps=(suite tidy images kubernetes readme recipes oldest)
(($# > 0)) || set -- "${all_steps[@]}"
for step; do
  declare -F "step_$step" >/dev/null || { echo "Unknown step '$step': expected any of ${all_steps[*]}." >&2; exit 2; }
done

heading "Tools"
bash cmake/install-deps.sh build release
for step; do "step_$step"; done
heading "No check failed"
