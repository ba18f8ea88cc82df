#!/bin/sh
# Runs the cases with this tag as root of new namespaces, with a network, an /etc/hosts and an /etc/resolv.conf of their own.
#
#   in_namespaces.sh PROGRAM TAG
set -eu

if [ $# -eq 2 ]; then
  if ! unshare --map-root-user --mount --net ip link add one type veth peer name two 2>/dev/null; then
    echo "SKIPPED: this needs user namespaces, veth interfaces and iproute2"
    exit 77
  fi
  directory=$(mktemp -d)
  trap 'rm -rf "$directory"' EXIT
  unshare --map-root-user --mount --net sh "$0" "$1" "$2" "$directory"
  exit
fi

printf '10.9.9.9 in-hosts-file\n2001:db8::9 in-hosts-file\n' > "$3/hosts"
printf 'nameserver 127.0.0.1\nsearch other.test svc.test\noptions ndots:5 timeout:30\n' > "$3/resolv.conf"
mount --bind "$3/hosts" /etc/hosts
mount --bind "$3/resolv.conf" /etc/resolv.conf
ip link set lo up
exec "$1" "$2"
