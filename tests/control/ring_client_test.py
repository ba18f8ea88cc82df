"""The Python client against servers that misbehave: ring_client_test.py EXAMPLES"""
import contextlib
import socket
import sys
import threading
import time
import unittest
import zlib

sys.path.insert(0, sys.argv.pop(1))
from ring_client import RingClient, Table

HEADER = b"HTTP/1.0 200 OK\r\n\r\n"


def table(names=(b"a", b"b"), tag=1, flags=0, owners=b"\1\2"):
    data = b"LRT1" + tag.to_bytes(8, "big") + bytes(8) + bytes([flags, 1, 0, len(names)])
    data += b"".join(bytes([len(name)]) + name + bytes(3) for name in names) + bytes(4) + owners
    return data + zlib.crc32(data).to_bytes(4, "big")


def serve(answer, trickles):
    """Returns the address of a server that sends `answer`, and then perhaps single bytes without end."""
    listener = socket.create_server(("127.0.0.1", 0))

    def run():
        while True:
            with listener.accept()[0] as client, contextlib.suppress(OSError):
                client.recv(4096)
                client.sendall(answer)
                while trickles:
                    time.sleep(0.02)
                    client.sendall(b"x")

    threading.Thread(target=run, daemon=True).start()
    return f"127.0.0.1:{listener.getsockname()[1]}"


class Client(unittest.TestCase):
    def test_a_member_whose_answer_trickles_is_left(self):
        for beginning in (b"HTTP/1.0 200 OK\r\nX: ", HEADER):
            client = RingClient([serve(beginning, True), serve(HEADER + table(), False)], heartbeat=0.1, timeout=0.3)
            client.wait_for_table(60)
            client.close()

    def test_a_malformed_address_is_refused_at_once(self):
        for address in ("127.0.0.1:79x47", "host", "host:0", "host:65536", "a b:1", "http://host:1", "::1:80"):
            self.assertRaisesRegex(ValueError, "is no control address", RingClient, [address])

    def test_a_table_that_breaks_the_specification_is_refused(self):
        self.assertEqual([member.name for member in Table(table()).members], ["a", "b"])
        wrong = [table(tag=0), table(flags=4), table(owners=b"\1\3"), table(owners=b"\1"), table(owners=b"\1\1\1")]
        wrong += [table(names) for names in ((b"b", b"a"), (b"a", b"a"), (b"", b"a"))]
        for data in wrong + [table()[:size] for size in range(len(table()))]:
            self.assertRaises(ValueError, Table, data)


unittest.main()
