"""The longest time that any request takes while one of five encrypted members crashes.

    crash_waits.py DIRECTORY_OF_THE_PROGRAMS [KILLS [SERVICE...]]

The services are router, handoff_map, cache, grpc, haproxy and nginx. Eight clients send requests for 1,000 keys to the survivors, or to
the proxy, and repeat one that fails. Each member is killed in turn. It needs root, for a network namespace.
"""
import concurrent.futures
import contextlib
import itertools
import pathlib
import socket
import statistics
import subprocess
import sys
import tempfile
import time

sys.path += [str(pathlib.Path(__file__).resolve().parents[2] / each) for each in ("support/hosts", "proxies")]
import namespaces
from proxies import PROXIES, TOKEN, fetch
from servers import eventually, import_grpc, start

PROGRAMS, KILLS = pathlib.Path(sys.argv[1]).resolve(), int((sys.argv[2:] or [7])[0])
IPS = [f"127.0.0.{number}" for number in range(11, 16)]
CLIENTS = 8


def connect(ip, port, request, is_success):
    """Returns a function that sends one key's request, and says whether it has succeeded."""
    links = []

    def call(key):
        with contextlib.suppress(OSError):
            links[:] = links or [socket.create_connection((ip, port), timeout=10)]
            links[0].sendall(request % key)
            if is_success(links[0].makefile("rb")):
                return True
        links.clear()
    return call


def http_client(ip, line, port=8080):
    def is_success(response):
        head = list(itertools.takewhile(bytes.strip, response))
        response.read(sum(int(each[15:]) for each in head if each.lower().startswith(b"content-length:")))
        return head and b" 200 " in head[0]
    return connect(ip, port, line + b" HTTP/1.1\r\nHost: a\r\nX-Tenant: %d\r\nContent-Length: 0\r\n\r\n", is_success)


def cache_client(ip):
    return connect(ip, 11211, b"set %d 0 0 1\r\nx\r\n", lambda response: response.readline() == b"STORED\r\n")


def grpc_client(ip):
    greet = import_grpc().insecure_channel(f"{ip}:50051", [("grpc.enable_http_proxy", 0)]).unary_unary("/hello.Greeter/Greet")
    return lambda key: not greet.future(b"\n\3%03d" % key, timeout=10).exception()


def proxy_client(_):
    ip, port = PROXIES["nginx"].address.split(":")
    return http_client(ip, b"GET /", int(port))


# Each member's command, and the clients.
SERVICES = {"router": ("route_http {ip} {ip} {ip}", lambda ip: http_client(ip, b"GET /")),
            "handoff_map": ("rate_limiter", lambda ip: http_client(ip, b"POST /take")),
            "cache": ("lifering-cache --threads 1 --clients {ip}:11211", cache_client),
            "grpc": ("grpc_greeter {ip} {ip} {ip}", grpc_client),
            **{name: ("route_http {ip} {ip} {ip}", proxy_client) for name in PROXIES}}


def longest_wait(call, number, end):
    longest = 0
    while (began := time.monotonic()) < end:
        number = (number + 7919 * CLIENTS) % 1000
        while not call(number):
            assert time.monotonic() < end + 30, "the service has not recovered"
            time.sleep(0.002)
        longest = max(longest, time.monotonic() - began)
        time.sleep(0.005)
    return longest


def waits_of(service, key_file, cleanup):
    command, client = SERVICES[service]

    def member(ip):
        return start(cleanup, f"{PROGRAMS}/{command.format(ip=ip)}".split(), stdout=subprocess.DEVNULL, env={
            "LIFERING_NAME": ip, "LIFERING_CLUSTER": "waits", "LIFERING_BIND": f"{ip}:7946", "LIFERING_SEEDS": ",".join(IPS),
            "LIFERING_CONTROL": f"{ip}:7947", "LIFERING_CONTROL_READ_TOKEN": TOKEN, "LIFERING_KEY_FILE": key_file, "LIFERING_LOG": "off",
            "INSTANCE_IP": ip, "LIMIT": "1000000"})

    def load(calls, seconds):
        return pool.map(longest_wait, calls, range(CLIENTS), [time.monotonic() + seconds] * CLIENTS)

    members = {ip: member(ip) for ip in IPS}
    if service in PROXIES:
        cleanup.enter_context(PROXIES[service]([f"{ip}:7947" for ip in IPS]))
    pool = cleanup.enter_context(concurrent.futures.ThreadPoolExecutor(CLIENTS))
    for victim in itertools.islice(itertools.cycle(IPS), KILLS):
        eventually(lambda: all(fetch(f"{ip}:7947", "/ready")[0] == 200 for ip in IPS))
        time.sleep(1.5)  # The keys move back meanwhile.
        calls = [client(ip) for ip in itertools.islice(itertools.cycle(set(IPS) - {victim}), CLIENTS)]
        max(load(calls, 0.5))  # Opens the connections.
        waits = load(calls, 0.7)
        time.sleep(0.2)
        members[victim].kill()
        yield max(waits)
        members[victim].wait()
        members[victim] = member(victim)


namespaces.isolate()
with tempfile.NamedTemporaryFile(buffering=0) as key:
    key.write(b"7" * 64)
    for name in sys.argv[3:] or SERVICES:
        with contextlib.ExitStack() as stack:
            found = [1000 * each for each in waits_of(name, key.name, stack)]
        print(f"{name}: median {statistics.median(found):.0f} ms, worst {max(found):.0f} ms, of {KILLS} crashes", flush=True)
