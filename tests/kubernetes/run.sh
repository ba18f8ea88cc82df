#!/usr/bin/env bash
# Runs operations_test.py on a real Kubernetes cluster. It requires root, cgroup v1, micromamba and about 2 GiB of memory.
#
#   bash tests/kubernetes/run.sh             Uses the images lifering:dev and shop:dev from buildah's storage.
#   bash tests/kubernetes/run.sh DIRECTORY   Uses stand-in images, with the programs of that directory.
#
# The logs of the cluster and of all pods remain in build/kubernetes/state/logs.
# Prints the reason and exits with code 77 if a requirement is missing.
set -euo pipefail

here=$(dirname "$(realpath "$0")")
root=$(realpath "$here/../..")
tools=$root/build/kubernetes/tools
state=$root/build/kubernetes/state

archive() { echo "docker-archive:$state/images/$1.tar:$1:dev"; }

# assemble NAME ENTRYPOINT PROGRAM...: creates an image that has only these programs and their libraries.
assemble() {
  local container files
  container=$(buildah from scratch)
  files=$(buildah mount "$container")
  install -D --target-directory "$files/usr/bin" "${@:3}"
  for library in $(ldd "${@:3}" 2>/dev/null | grep -oP '/\S+(?= \(0x)' | sort -u); do
    install -D "$library" "$files$library"
    install -D --target-directory "$files/usr/lib" "$library" # The image has no ld.so.conf for the compiler's own libstdc++.
  done
  buildah config --env PATH=/usr/bin --entrypoint "$2" "$container"
  buildah commit --quiet --rm "$container" "$(archive "$1")" >/dev/null
}

bash "$here/cluster.sh" --check
bash "$root/cmake/install-deps.sh" kubernetes
if [[ ! -x $tools/bin/kubelet ]] && ! micromamba create -qy -p "$tools" -c conda-forge kubernetes-{server,node,client}=1.34 etcd coredns; then
  echo "SKIPPED: micromamba is missing, or cannot install Kubernetes"
  exit 77
fi

rm -rf "$state" && mkdir -p "$state/images"
assemble pause '["catatonit", "-P"]' "$(command -v catatonit)"
if (($# == 0)); then
  echo "The images are lifering:dev and shop:dev from buildah's storage."
  for name in lifering shop; do buildah push --quiet "$name:dev" "$(archive "$name")"; done
else
  echo "The images are stand-ins with the programs of $1, so the Containerfiles are not tested."
  assemble lifering '[]' /bin/{false,sleep} "$1"/lifering{,-cache}
  assemble shop '[]' /bin/false "$1"/{lifering,shop}
fi
PATH=$tools/bin:$PATH exec bash "$here/cluster.sh" "$state" python3 -B "$here/operations_test.py"
