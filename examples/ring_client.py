#!/usr/bin/env python3
"""Finds the owner of a key from outside a lifering cluster, with Python's standard library alone.

    client = RingClient(["10.0.0.1:7947", "10.0.0.2:7947"], token=read_token)
    client.wait_for_table(10)
    owner = client.table.owner(b"tenant-42")    # A Member, or None.

As a program, it prints the owner and its service address for each key on its standard input:

    echo tenant-42 | LIFERING_CONTROL_TOKEN=... ring_client.py 10.0.0.1:7947 10.0.0.2:7947

guide/ring-table.md specifies the protocol and the format. The option `changes` is not used here.
"""
import argparse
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


def token_of(key):
    x = zlib.crc32(key)
    x = (x ^ x >> 16) * 0x85EBCA6B & 0xFFFFFFFF
    x = (x ^ x >> 13) * 0xC2B2AE35 & 0xFFFFFFFF
    return x ^ x >> 16


class Table:
    """One immutable table. Raises ValueError if the bytes are malformed or truncated."""

    def __init__(self, data):
        if len(data) < 8 or data[:4] != b"LRT1" or data[-4:] != struct.pack(">I", zlib.crc32(data[:-4])):
            raise ValueError("the table is truncated, damaged or of another format")
        source = io.BytesIO(data[4:-4])

        def take(size):
            part = source.read(size)
            if len(part) != size:
                raise ValueError("the table ends too early")
            return part

        def number(size):
            return int.from_bytes(take(size), "big")

        def text():
            return take(number(1)).decode(errors="surrogateescape")

        def member():
            return Member(text(), text(), text(), dict((text(), text()) for _ in range(number(1))))

        self.tag, self.fingerprint, flags, self.bits = take(8).hex(), take(8).hex(), number(1), number(1)
        if int(self.tag, 16) == 0 or flags > 1 or not 1 <= self.bits <= 22:
            raise ValueError("the table's tag, its flags or its number of segments are out of range")
        self.alone = flags == 1
        self.members = [member() for _ in range(number(2))]
        names = [each.name.encode(errors="surrogateescape") for each in self.members]
        if any(first >= second for first, second in zip([b""] + names, names)):
            raise ValueError("the table's members are not sorted by name")
        self._shared = dict((number(4), [number(2) for _ in range(number(2))]) for _ in range(number(4)))
        count = 1 << self.bits
        self._owners = struct.unpack(f">{count}H", take(2 * count)) if len(self.members) > 255 else take(count)
        if source.read(1):
            raise ValueError("the table has bytes after its end")
        if max(self._owners) > len(self.members) or any(
                segment >= count or len(numbers) < 2 or min(numbers) < 1 or max(numbers) > len(self.members)
                for segment, numbers in self._shared.items()):
            raise ValueError("the table names a segment or a member that does not exist")

    def owner(self, key):
        """The owner of a key (bytes), or None."""
        return self.route(key, 0)

    def route(self, key, request_number):
        """As owner(), but if several members share the key, `request_number` selects one in turn."""
        segment = token_of(key) >> (32 - self.bits)
        sharers = self._shared.get(segment)
        number = sharers[request_number % len(sharers)] if sharers else self._owners[segment]
        return self.members[number - 1] if key and number else None


@contextlib.contextmanager
def time_limit(connection, seconds):
    """Limits a whole exchange. A socket's own timeout starts anew with every byte that arrives."""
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
            raise TimeoutError(f"the answer was not complete after {seconds} s")


class RingClient:
    """Keeps `table` current on a background thread. It is None until the first table has come.

    `members` are control addresses, as HOST:PORT. The other arguments mean what they do in
    <lifering/ring_client.hpp>; times are in seconds. Raises ValueError for a malformed address.
    """

    def __init__(self, members, token="", ring="", cluster="", heartbeat=5, timeout=2):
        self.table = None
        self.last_error = None
        self._members = list(members)
        for address in self._members:
            if not re.fullmatch(r"([\w.-]+|\[[\w:.%]+\]):\d{1,5}", address) or not 0 < int(address.rpartition(":")[2]) < 65536:
                raise ValueError(f"{address!r} is no control address; write HOST:PORT")
        self._headers = {"Authorization": "Bearer " + token} if token else {}
        self._query = {"format": 1, "ring": ring, "cluster": cluster, "timeout_ms": int(heartbeat * 1000)}
        self._heartbeat, self._timeout = heartbeat, timeout
        self._confirmed_at = -math.inf
        self._has_table, self._closed = threading.Event(), threading.Event()
        threading.Thread(target=self._run, daemon=True).start()

    def wait_for_table(self, timeout):
        if not self._has_table.wait(timeout):
            raise TimeoutError(self.last_error or "no member has sent a table")

    def age(self):
        """The seconds since a member last sent or confirmed the table."""
        return time.monotonic() - self._confirmed_at

    def close(self):
        """Ends the thread when its current request has ended."""
        self._closed.set()

    def _run(self):
        while not self._closed.is_set():
            has_followed, from_lone_member = False, None
            for address in self._members:
                while (table := self._ask(address)) and not table.alone:
                    self._accept(table)
                    has_followed = True
                from_lone_member = from_lone_member or table
            # A member that is alone may be cut off, so it is believed only if no other one answers.
            if not has_followed and from_lone_member:
                self._accept(from_lone_member)
            elif not has_followed:
                self._closed.wait(0.5)

    def _accept(self, table):
        self.table, self._confirmed_at, self.last_error = table, time.monotonic(), None
        self._has_table.set()

    def _ask(self, address):
        """Waits for the member's next table, or its confirmation of ours. Returns None on an error."""
        if self._closed.wait(0.02):  # The pause keeps a faulty server from making us spin.
            return None
        query = urllib.parse.urlencode({**self._query, "after": self.table.tag if self.table else ""})
        connection = http.client.HTTPConnection(address, timeout=self._timeout)
        try:
            connection.connect()
            with time_limit(connection.sock, self._heartbeat + self._timeout):
                connection.request("GET", "/ring/table?" + query, headers=self._headers)
                response = connection.getresponse()
                body = response.read(64 << 20)
            if response.status == 204 and self.table:
                return self.table
            if response.status != 200:
                raise ValueError(f"status {response.status} {body[:300].decode(errors='replace').strip()}")
            return Table(body)
        except (OSError, ValueError, http.client.HTTPException) as error:
            self.last_error = f"no table from {address}: {error}"
            return None
        finally:
            connection.close()


def main():
    parser = argparse.ArgumentParser(description="Prints the owner of each key on the standard input.")
    parser.add_argument("members", nargs="+", metavar="HOST:PORT", help="control addresses of members")
    parser.add_argument("--ring", default="", help="a named ring instead of the members' default")
    given = parser.parse_args()
    try:
        client = RingClient(given.members, os.environ.get("LIFERING_CONTROL_TOKEN", ""), given.ring)
        client.wait_for_table(10)
    except (TimeoutError, ValueError) as error:
        sys.exit(str(error))
    if not client.table.members:
        print("The ring has no members at the moment. Is its name right?", file=sys.stderr)
    for line in sys.stdin.buffer:
        owner = client.table.owner(line.rstrip(b"\n"))
        if owner is None:
            print("-", flush=True)
        else:
            print(owner.name, owner.services[given.ring] if given.ring else owner.service, flush=True)


if __name__ == "__main__":
    main()
