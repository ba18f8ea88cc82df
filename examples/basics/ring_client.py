#!/usr/bin/env python3
"""Finds the owner of a key from outside a lifering cluster, using only the Python standard library.

    client = RingClient(["10.0.0.1:7947", "10.0.0.2:7947"], token=read_token, cluster="shop")
    client.wait_for_table(10)
    owner = client.table.owner(b"tenant-42")    # A Member, or None.

As a program, it prints the owner and its service address for each key on its standard input:

    echo tenant-42 | LIFERING_READ_TOKEN=... ring_client.py --cluster shop 10.0.0.1:7947 10.0.0.2:7947

guide/ring-table.md specifies the protocol and the format.
"""
import argparse
import array
import collections
import contextlib
import http.client
import io
import math
import os
import re
import socket
import struct
import sys
import threading
import time
import urllib.parse
import zlib

Member = collections.namedtuple("Member", "name address service services")

BODY_BYTES_MAX = 16 << 20
ENTRIES_MAX = 1 << 18  # Limits named services and sharers, which take far more room in memory than in a table.
MINORITY_RESPONSES = 16  # After this many responses from a minority partition, assume that no larger partition is reachable.


def hash_of(key):
    x = zlib.crc32(key)
    x = (x ^ x >> 16) * 0x85EBCA6B & 0xFFFFFFFF
    x = (x ^ x >> 13) * 0xC2B2AE35 & 0xFFFFFFFF
    return x ^ x >> 16


class Reader(io.BytesIO):
    """Reads the fields of a serialized table in order."""

    entries = 0

    def take(self, size):
        part = self.read(size)
        require(len(part) == size, "unexpected end of data")
        return part

    def number(self, size):
        return int.from_bytes(self.take(size), "big")

    def text(self):
        return self.take(self.number(1)).decode(errors="surrogateescape")

    def each_entry(self, count_size):
        count = self.number(count_size)
        self.entries += count
        require(self.entries <= ENTRIES_MAX, f"more than {ENTRIES_MAX} services and shared-segment entries")
        return range(count)

    def member(self):
        return Member(self.text(), self.text(), self.text(), dict((self.text(), self.text()) for _ in self.each_entry(1)))


def require(condition, reason):
    if not condition:
        raise ValueError("invalid ring table: " + reason)


class Table:
    """One immutable table, from a whole one or from the changes to `base`. Raises ValueError for malformed bytes."""

    def __init__(self, data, base=None, cluster=b""):
        self.cluster = cluster
        require(len(data) >= 8 and data[:4] == b"LRT1", 'missing magic number "LRT1"')
        require(data[-4:] == struct.pack(">I", zlib.crc32(data[:-4])), "checksum mismatch (the data is truncated or corrupt)")
        source = Reader(data[4:-4])
        self.tag, self.fingerprint = source.take(8).hex(), source.take(8).hex()
        flags, self.bits = source.number(1), source.number(1)
        require(int(self.tag, 16) != 0 and flags <= 3 and 1 <= self.bits <= 22,
                "the tag, flags or segment count is out of range")
        self.minority = bool(flags & 1)
        self.members = [source.member() for _ in range(source.number(2))]
        self._names = [each.name.encode(errors="surrogateescape") for each in self.members]
        require(all(first < second for first, second in zip([b""] + self._names, self._names)), "members are not sorted by name")
        self._shared = dict(self._read_shared_segment(source) for _ in range(source.number(4)))
        self._owners = self._read_changes(source, base) if flags & 2 else self._read_owners(source)
        require(not source.read(1), "unexpected trailing bytes")
        require(max(self._owners) <= len(self.members), "a segment is owned by a member that does not exist")

    def _read_shared_segment(self, source):
        segment, sharers = source.number(4), [source.number(2) for _ in source.each_entry(2)]
        require(segment >> self.bits == 0 and len(sharers) >= 2 and 1 <= min(sharers) and max(sharers) <= len(self.members),
                "a shared segment or one of its members does not exist")
        return segment, sharers

    def _read_owners(self, source):
        if len(self.members) <= 255:
            return source.take(1 << self.bits)
        owners = array.array("H", source.take(2 << self.bits))
        if sys.byteorder == "little":
            owners.byteswap()
        return owners

    def _read_changes(self, source, base):
        require(base and source.take(8).hex() == base.tag and self.bits == base.bits, "the delta does not apply to this client's current table")
        # A segment that is not listed keeps its owner, whose number may have changed.
        numbers = {name: number for number, name in enumerate(self._names, 1)}
        renumbered = [0] + [numbers.get(name, 0) for name in base._names]
        owners = array.array("H", map(renumbered.__getitem__, base._owners))
        for segment, owner in struct.iter_unpack(">IH", source.take(6 * source.number(4))):
            require(segment < len(owners), "reference to a segment that does not exist")
            owners[segment] = owner
        return owners

    def is_smaller_than(self, other):
        """Of two sides of a partition, the one with more members is the larger, or else the one with the first name."""
        return (len(self.members), other._names[:1]) < (len(other.members), self._names[:1])

    def owner(self, key):
        """The owner of a key (bytes), or None."""
        return self.route(key, 0)

    def route(self, key, request_number):
        """As owner(), but if several members share the key, `request_number` selects one in turn."""
        segment = hash_of(key) >> (32 - self.bits)
        sharers = self._shared.get(segment)
        number = sharers[request_number % len(sharers)] if sharers else self._owners[segment]
        return self.members[number - 1] if key and number else None


@contextlib.contextmanager
def time_limit(connection, seconds):
    """Limits a whole exchange. A socket's own timeout restarts with every byte that arrives."""
    expired = threading.Event()

    def cut_off():
        expired.set()
        with contextlib.suppress(OSError):
            connection.shutdown(socket.SHUT_RDWR)

    connection.settimeout(None)
    timer = threading.Timer(seconds, cut_off)
    timer.daemon = True
    timer.start()
    try:
        yield
    finally:
        timer.cancel()
        if expired.is_set():
            raise TimeoutError(f"timed out waiting for a complete response after {seconds} s")


class RingClient:
    """Keeps `table` current on a background thread. It is None until the first table is received.

    `members` are control addresses, as HOST:PORT. The other arguments mean what they do in
    <lifering/ring_client.hpp>; times are in seconds. Raises ValueError for a malformed address or bearer token.
    """

    def __init__(self, members, token="", ring="", cluster="", heartbeat=5, timeout=2):
        self.table = None
        self.last_error = None
        self._members = list(members)
        for address in self._members:
            if not re.fullmatch(r"([\w.-]+|\[[\w:.%]+\]):\d{1,5}", address) or not 0 < int(address.rpartition(":")[2]) < 65536:
                shown = re.sub(r"(?s).*@", "...@", address)  # A URL may have a bearer token before its @.
                raise ValueError(f"{shown!r} is not a valid control address; expected HOST:PORT")
        if not self._members:
            raise ValueError("members is empty; specify the control address of at least one member")
        if not re.fullmatch(r"[!-~]*", token):
            raise ValueError("the bearer token must contain only visible ASCII characters, without line breaks")
        self._token = token
        self._query = {"format": 1, "changes": 1, "ring": ring, "cluster": cluster}
        self._latest = None  # The table that we received last. It is `table`, unless it came from a partition's minority.
        self._heartbeat, self._timeout = heartbeat, timeout
        self._confirmed_at = -math.inf
        self._has_table, self._closed = threading.Event(), threading.Event()
        threading.Thread(target=self._run, daemon=True).start()

    def wait_for_table(self, timeout):
        if not self._has_table.wait(timeout):
            raise TimeoutError(self.last_error or "timed out waiting for a ring table")

    def age(self):
        """The seconds since a member last sent or confirmed the table."""
        return time.monotonic() - self._confirmed_at

    def close(self):
        """Stops the background thread after its current request completes."""
        self._closed.set()

    def _run(self):
        """A member that is alone or in a minority may be partitioned. So its table is accepted only at the end of a round
        in which no member has responded with a majority table."""
        while not self._closed.is_set():
            next_round = time.monotonic() + 0.5
            self._has_seen_majority, self._best_minority = False, None
            for address in self._members:
                endpoints = self._resolve(address)
                for endpoint in endpoints:
                    self._follow(address, endpoint, MINORITY_RESPONSES / (len(self._members) * len(endpoints)))
            if self._best_minority and not self._has_seen_majority:
                self._accept(self._best_minority)
            self._closed.wait(next_round - time.monotonic())

    def _resolve(self, address):
        """Returns the family and the socket address of each IP address of the host name. Each may be another member."""
        host, _, port = address.rpartition(":")
        try:
            found = socket.getaddrinfo(host.strip("[]"), port, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            self.last_error = f"failed to fetch the ring table from {address}: {error}"
            return []
        return [(family, socket_address) for family, _, _, _, socket_address in found]

    def _follow(self, address, endpoint, minority_responses_max):
        """Keeps asking one address for as long as its tables come from a majority. A load balancer may hide many members
        behind the address, so after a table from a minority we ask it again, up to `minority_responses_max` times."""
        # A sidecar accepts connections for a dead member too, so long-poll only an address that has responded.
        minority_responses, has_responded = 0, False
        # The pause keeps a faulty server from causing a busy loop.
        while minority_responses < minority_responses_max and not self._closed.wait(0.02):
            best = self._best_minority
            is_current = self.table and self._latest is self.table and not best
            table, has_responded = self._ask(address, endpoint, self._heartbeat if is_current and has_responded else 0)
            if table and not table.minority:
                self._accept(table)
                self._has_seen_majority, self._best_minority, minority_responses = True, None, 0
                continue
            if not table and not (has_responded and minority_responses):
                return
            if table and not (best and table.is_smaller_than(best)):
                self._best_minority = table
            minority_responses += 1

    def _accept(self, table):
        # An address may later belong to another cluster. Send the cluster id, so that members of other clusters reject the request.
        self._query["cluster"] = self._query["cluster"] or table.cluster
        self.table = self._latest = table
        self._confirmed_at, self.last_error = time.monotonic(), None
        self._has_table.set()

    def _ask(self, address, endpoint, wait):
        """Returns the member's table, or None after an error; and whether the member responded at all."""
        status = None
        try:
            status, body, cluster = self._exchange(address, endpoint, wait)
            if status == 200:
                self._latest = Table(body, self._latest, cluster)
            elif status != 204 or not self._latest:
                raise ValueError(f"HTTP status {status} {body[:4096].decode(errors='replace')}")
            return self._latest, True
        except Exception as error:  # http.client raises many kinds for hostile bytes, and none may terminate this thread.
            message = ("the response is not HTTP" if type(error) is http.client.BadStatusLine else str(error)) or repr(error)
            # A server may echo the request, including the token, in its response.
            message = message.replace(self._token, "[token]") if self._token else message
            self.last_error = f"failed to fetch the ring table from {address}: " + re.sub(r"[^ -~]", "?", message[:300].strip())
            return None, status is not None

    def _exchange(self, address, endpoint, wait):
        after = self._latest.tag if self._latest else ""
        query = urllib.parse.urlencode({**self._query, "after": after, "timeout_ms": int(wait * 1000)})
        headers = {"Authorization": "Bearer " + self._token} if self._token else {}
        with contextlib.closing(http.client.HTTPConnection(address)) as connection:
            family, socket_address = endpoint
            connection.sock = socket.socket(family)
            connection.sock.settimeout(self._timeout)
            connection.sock.connect(socket_address)
            with time_limit(connection.sock, wait + self._timeout):
                connection.request("GET", "/ring/table?" + query, headers=headers)
                response, body = connection.getresponse(), bytearray()
                while part := response.read1(1 << 16):
                    body += part
                    if len(body) > BODY_BYTES_MAX:
                        raise ValueError("the response is larger than 16 MiB")
        cluster = re.search(r"; cluster=([\w.~%-]{1,192})", response.getheader("Content-Type", ""))
        return response.status, bytes(body), urllib.parse.unquote_to_bytes(cluster[1] if cluster else "")


def main():
    parser = argparse.ArgumentParser(description="Prints the owner of each key on the standard input.")
    parser.add_argument("members", nargs="+", metavar="HOST:PORT", help="control addresses of members")
    parser.add_argument("--ring", default="", help="a service ring instead of the members' default")
    parser.add_argument("--cluster", default="", help="the id of the cluster; by default that of the first table")
    given = parser.parse_args()
    try:
        client = RingClient(given.members, os.environ.get("LIFERING_READ_TOKEN", "").strip(), given.ring, given.cluster)
        client.wait_for_table(10)
    except (TimeoutError, ValueError) as error:
        sys.exit(str(error))
    if not client.table.members:
        print("The ring has no members. Check the ring name.", file=sys.stderr)
    for line in sys.stdin.buffer:
        owner = client.table.owner(line.rstrip(b"\n"))
        if owner is None:
            print("-", flush=True)
        else:
            print(owner.name, owner.services[given.ring] if given.ring else owner.service, flush=True)


if __name__ == "__main__":
    main()
