"""How long requests wait while a handoff map moves its objects over a link with delay.

    moving_objects.py SESSIONS OBJECTS BYTES ROUND_TRIP_MS

Two encrypted members of the example `sessions` hold the objects. Clients begin 300 reads a second at the first member, whether or not
the earlier ones have ended. The second member drains and returns three times, so that half of the objects move each time.
"""
import concurrent.futures
import contextlib
import http.client
import pathlib
import queue
import socket
import statistics
import sys
import tempfile
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "support/hosts"))
import namespaces
from servers import eventually, start

PROGRAM, OBJECTS, BYTES, ROUND_TRIP = sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), float(sys.argv[4]) / 1000
RATE, TOKEN = 300, "the-token-of-this-benchmark"


def connect_with_delay(hosts):
    """The bridge no longer carries packets between the two hosts. Threads do."""
    def port_of(host):
        namespaces.run(f"ip link set {host.link} type bridge_slave isolated on")
        port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
        port.setsockopt(263, 15, 1)  # PACKET_VNET_HDR: ten more bytes keep each frame's offloads.
        port.setsockopt(263, 23, 1)  # PACKET_IGNORE_OUTGOING
        port.setsockopt(socket.SOL_SOCKET, 33, 64 << 20)  # SO_RCVBUFFORCE
        port.bind((host.link, 0))
        return port

    def receive(port, destinations, frames):
        while frame := port.recv(70_000):
            if frame[10:16] in destinations:
                frames.put((time.monotonic() + ROUND_TRIP / 2, frame))

    def deliver(port, frames):
        for due, frame in iter(frames.get, None):
            time.sleep(max(0, due - time.monotonic()))
            port.send(frame)

    ports = [port_of(each) for each in hosts]
    for source, sink in (0, 1), (1, 0):
        frames, destinations = queue.SimpleQueue(), {bytes.fromhex(hosts[sink].mac.replace(":", "")), b"\xff" * 6}
        threading.Thread(target=receive, args=(ports[source], destinations, frames), daemon=True).start()
        threading.Thread(target=deliver, args=(ports[sink], frames), daemon=True).start()


def request(host, port, method, path="/", key=0, body=None):
    with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection(host.ip, port, timeout=60)) as connection:
        connection.request(method, path, body, {"X-Session": str(key), "Authorization": "Bearer " + TOKEN})
        response = connection.getresponse()
        return response.read() if response.status == 200 else None


def read(host, key, due):
    assert len(request(host, 8080, "GET", key=key)) == BYTES
    return time.monotonic() - due


def waits_during(action, pool, host):
    acting, reads, began = pool.submit(action), [], time.monotonic()
    while not acting.done():
        due = began + len(reads) / RATE
        time.sleep(max(0, due - time.monotonic()))
        reads.append(pool.submit(read, host, len(reads) * 7919 % OBJECTS, due))
    acting.result()
    return sorted(each.result() for each in reads)


namespaces.isolate()
namespaces.make_bridge()
with contextlib.ExitStack() as cleanup, concurrent.futures.ThreadPoolExecutor(500) as pool:
    first, second = hosts = [namespaces.Host(number, f"10.9.0.{number}") for number in (1, 2)]
    connect_with_delay(hosts)
    key_file = cleanup.enter_context(tempfile.NamedTemporaryFile(buffering=0))
    key_file.write(b"7" * 64)
    for each in hosts:
        start(cleanup, each.inside(PROGRAM), env={
            "PATH": "/usr/bin:/bin", "LIFERING_NAME": each.ip, "LIFERING_CLUSTER": "moves", "LIFERING_SEEDS": first.ip,
            "LIFERING_BIND": f"{each.ip}:7946", "LIFERING_SERVICE": f"{each.ip}:8080", "LIFERING_CONTROL": f"{each.ip}:7947",
            "LIFERING_LOG": "error", "LIFERING_KEY_FILE": key_file.name, "LIFERING_CONTROL_TOKEN": TOKEN})
    eventually(lambda: all(request(each, 7947, "GET", "/ready") for each in hosts))
    with concurrent.futures.ThreadPoolExecutor(100) as writers:
        assert all(writers.map(lambda key: request(first, 8080, "PUT", key=key, body=bytes(BYTES)), range(OBJECTS)))

    def move():
        for path in ("/drain?wait", "/uncordon?wait") * 3:
            assert request(second, 7947, "POST", path), path
            time.sleep(0.5)

    for name, action in ("At rest", lambda: time.sleep(3)), ("Moving", move):
        waits = waits_during(action, pool, first)
        print(f"{name}: median {statistics.median(waits) * 1000:.0f} ms, 99th percentile {waits[len(waits) * 99 // 100] * 1000:.0f} ms, "
              f"longest {waits[-1] * 1000:.0f} ms, of {len(waits)} reads")
