#!/bin/sh
# Runs the cases of net_test that need an /etc/hosts and an /etc/resolv.conf of their own, in new namespaces.
#
#   system_resolver.sh NET_TEST
set -eu

if [ $# -eq 1 ]; then
  if ! unshare --map-root-user --mount --net ip link set lo up 2>/dev/null; then
    echo "SKIPPED: this needs user namespaces and iproute2"
    exit 77
  fi
  folder=$(mktemp -d)
  trap 'rm -rf "$folder"' EXIT
  unshare --map-root-user --mount --net sh "$0" "$1" "$folder"
  exit
fi

printf '10.9.9.9 in-hosts-file\n2001:db8::9 in-hosts-file\n' > "$2/hosts"
printf 'nameserver 127.0.0.1\nsearch other.test svc.test\noptions ndots:5 timeout:30\n' > "$2/resolv.conf"
mount --bind "$2/hosts" /etc/hosts
mount --bind "$2/resolv.conf" /etc/resolv.conf
ip link set lo up
exec "$1" '[system]'
