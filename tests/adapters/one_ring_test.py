"""The guarantee "One ring", on real processes with every component and the default placement.

    one_ring_test.py ONE_RING_MEMBER LIFERING

The members are named 0, 1 and so on. After each change, everything that can name a key's owner must name the same member.
"""
import concurrent.futures
import contextlib
import itertools
import os
import pathlib
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "proxies"))
from proxies import HOST, PATIENCE, Haproxy, Processes, eventually, fetch, skip_without
from servers import import_grpc

grpc = import_grpc()

skip_without(*Haproxy.needs)
MEMBER, LIFERING = map(os.path.abspath, sys.argv[1:])
KEYS = ["vip", "acme", *(f"tenant-{number}" for number in range(80))]
GOSSIP, CONTROL, GRPC, HTTP = (f"{HOST}:{tens}" for tens in (501, 502, 503, 504))  # A member's name is the last digit of its ports.
TOKEN = "the-control-token-of-the-test"
running, with_components = {}, set()


def start(name, mode, **more):
    settings = {"NAME": name, "CLUSTER": "one-ring", "BIND": GOSSIP + name, "CONTROL": CONTROL + name, "CONTROL_TOKEN": TOKEN,
                "SERVICE": HTTP + name, "NAMED_SERVICE": f"grpc={GRPC}{name}", "LOG": "error", "TOLERATED_OUTAGE": "10000", **more}
    if name != "0":
        settings["SEEDS"] = GOSSIP + "0"
    running[name] = processes.start([MEMBER, mode], env={f"LIFERING_{key}": value for key, value in settings.items()})
    if mode == "all":
        with_components.add(name)
    eventually(lambda: fetch(CONTROL + name, "/ready")[0] == 200)


def lifering(*words):
    return subprocess.check_output([LIFERING, "--at", CONTROL + "0", f"--timeout={PATIENCE}", *words], text=True,
                                   env={"LIFERING_CONTROL_TOKEN": TOKEN}).strip()


def call(name, method, key, cost=0):
    """Returns the two fields of the response. Both messages consist of two short strings."""
    request = b"".join(bytes([tag, len(text)]) + text.encode() for tag, text in ((0x0a, key), (0x12, str(cost))))
    response = channels[name].unary_unary(f"/echo.Echo/{method}")(request, timeout=2 * PATIENCE)
    end = 2 + response[1]
    return response[2:end].decode(), response[end + 2:].decode()


def owner_of(key):
    return call("1", "Read", key)[0]


def disagreements():
    for key, port in zip(KEYS, proxy.ports_of(KEYS)):
        owner, text = call("1", "Read", key)
        found = dict(pair.split("=") for pair in text.split())
        found["haproxy"] = str(port)[-1]
        found["router"], found["further hops"] = call("0", "Write", key)
        if key in KEYS[:5]:
            found["command"] = lifering("owner", key)
        first_with_components = next(name for name in found.pop("ranking") if name in with_components)
        expected = {**dict.fromkeys(found, owner), **dict.fromkeys(["users", "orders", "jobs"], first_with_components),
                    "further hops": ""}
        if found != expected:
            yield f"{key}: expected {expected}, found {found}"


def check(after, has_changed):
    eventually(has_changed, lambda: f"the ring doesn't show {after}")
    eventually(lambda: not any(disagreements()), lambda: f"after {after}:\n" + "\n".join(disagreements()))
    print("one owner after", after, flush=True)


def all_own_keys():
    return set(map(owner_of, KEYS)) == set(running)


@contextlib.contextmanager
def load(keys, cost=0):
    """Sends requests through member 0. A failed request fails the test."""
    must_end = threading.Event()

    def send():
        for key in itertools.cycle(keys):
            call("0", "Write", key, cost)
            if must_end.wait(0.005):
                return

    with concurrent.futures.ThreadPoolExecutor() as pool:
        sender = pool.submit(send)
        try:
            yield
        finally:
            must_end.set()
        sender.result()


with contextlib.ExitStack() as stack:
    processes = stack.enter_context(Processes())
    processes.start_services([HTTP + name for name in "01234"])
    channels = {name: stack.enter_context(grpc.insecure_channel(GRPC + name)) for name in "01"}
    for name in "0123":
        start(name, "core")
    proxy = stack.enter_context(Haproxy([CONTROL + "0"], token=TOKEN))

    with load(KEYS):
        for name in "123":  # Member 0 stays without components.
            running[name].terminate()
            assert running[name].wait() == 0
            start(name, "all")
    check("a rolling restart that adds the components", all_own_keys)

    # As a control, the check must notice that the keys of member 0 are cached and held elsewhere.
    with_components.add("0")
    assert any(disagreements())
    with_components.remove("0")

    start("4", "all", PIN="vip", WEIGHT="2")
    check("a join with a pin and a weight", lambda: all_own_keys() and owner_of("vip") == "4")
    target = "2" if owner_of("acme") == "3" else "3"
    lifering("pin", "acme", target)
    lifering("dedicate", target)
    check("a pin to a dedicated member", lambda: [key for key in KEYS if owner_of(key) == target] == ["acme"])
    running.pop(target).kill()
    check("a crash", all_own_keys)

    hot = [key for key in KEYS[2:] if owner_of(key) == "4"]
    has_moved = lambda: any(owner_of(key) in with_components - {"4"} for key in hot)
    with load(hot, cost=100):
        eventually(has_moved)
        lifering("balancer", "pause")
    check("moves by the balancer", has_moved)
