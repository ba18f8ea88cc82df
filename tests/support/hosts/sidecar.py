"""The sidecar of a service mesh, for a Host of namespaces.py.

Like Istio's, it takes the TCP connections that enter or leave its host. It accepts them before it tries the other side, acknowledges
whatever it is sent, has no timeout for an established connection, and passes incoming ones on from 127.0.0.6. UDP doesn't go through it.
"""
import contextlib
import socket
import struct
import subprocess
import sys
import threading

PORT, OWN_MARK, SO_ORIGINAL_DST, CONNECT_TIMEOUT = 15001, 1, 80, 10


class Sidecar:
    def __init__(self, host, ports):
        """Takes the connections to these ports from now on."""
        self.host, self.process = host, None
        taken = f"tcp dport {{ {', '.join(map(str, ports))} }} meta mark != {OWN_MARK} redirect to :{PORT}"
        chains = "".join(f"chain {hook} {{\ntype nat hook {hook} priority -100\n{taken}\n}}\n" for hook in ("prerouting", "output"))
        host.run("nft -f -", f"table ip sidecar {{\n{chains}}}\n")
        self.start()

    def start(self):
        self.process = subprocess.Popen(self.host.inside(sys.executable, "-BS", __file__, self.host.ip),
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.process.stdout.readline(), "the sidecar has not started"

    def stop(self):
        """The redirection stays, so the host now refuses these connections in both directions."""
        self.process.kill()
        self.process.communicate()


def reset(*ends):
    for each in ends:
        with contextlib.suppress(OSError):
            each.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            each.shutdown(socket.SHUT_RD)  # This wakes the thread that reads it.


def copy(source, target):
    try:
        while data := source.recv(1 << 16):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
    except OSError:
        reset(source, target)


def relay(client, own_ip):
    with client, socket.socket() as server:
        try:
            original = client.getsockopt(socket.SOL_IP, SO_ORIGINAL_DST, 16)
            ip, port = socket.inet_ntoa(original[4:8]), int.from_bytes(original[2:4], "big")
            server.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, OWN_MARK)
            if ip == own_ip:
                server.bind(("127.0.0.6", 0))
            server.settimeout(CONNECT_TIMEOUT)
            server.connect((ip, port))
            server.settimeout(None)
            for each in client, server:
                each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        except OSError:
            return reset(client)
        responses = threading.Thread(target=copy, args=(server, client), daemon=True)
        responses.start()
        copy(client, server)
        responses.join()


def accept(listener):
    while True:
        threading.Thread(target=relay, args=(listener.accept()[0], sys.argv[1]), daemon=True).start()


if __name__ == "__main__":
    threading.Thread(target=accept, args=(socket.create_server(("", PORT), backlog=1000),), daemon=True).start()
    print("listening", flush=True)
    sys.stdin.read()  # It ends with the test.
