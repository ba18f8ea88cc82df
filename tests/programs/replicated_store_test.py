"""The example replicated_store under traffic: no read misses an acknowledged write.

    replicated_store_test.py DIRECTORY_OF_THE_PROGRAMS CASE
"""
import collections
import contextlib
import http.client
import itertools
import json
import pathlib
import random
import re
import secrets
import signal
import socket
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
import namespaces
from servers import PATIENCE, eventually, freeze, start

PROGRAMS = pathlib.Path(sys.argv[1]).resolve()
SIX = ["a-0", "a-1", "b-0", "b-1", "c-0", "c-1"]


class Store:
    def __init__(self, roster, program="replicated_store", ips=None, **variables):
        self.program, self.roster, self.next_roster, self.processes, self.ready = program, roster, [], {}, []
        self.variables = variables
        self.ips = ips or {f"{zone}-{n}": f"127.0.{ord(zone)}.{n + 1}" for zone in "abc" for n in range(3)}
        self.acknowledged, self.missed, self.key = {}, [], secrets.token_hex(32)
        self.start(*roster)

    def call(self, name, port, method, path, body=None, headers={}):
        with contextlib.closing(http.client.HTTPConnection(self.ips[name], port, timeout=20)) as connection:
            try:
                connection.request(method, path, body, headers)
                response = connection.getresponse()
                return response.status, response.read().decode()
            except (OSError, http.client.HTTPException):
                return None, ""

    def log(self, name):
        return pathlib.Path(f"/run/{name}.log").read_text()

    def spawn(self, name, **variables):
        key_file = pathlib.Path(f"/run/{name}.key")
        key_file.write_text(self.key)
        key_file.chmod(0o600)
        with open(f"/run/{name}.log", "a") as log:
            return start(cleanup, [PROGRAMS / self.program], stderr=log, env={
                "LIFERING_NAME": name, "LIFERING_CLUSTER": "store", "INSTANCE_IP": self.ips[name], "DATA": f"/run/{name}.db",
                "LIFERING_SEEDS": "127.0.97.1,127.0.98.1,127.0.99.1", "LIFERING_KEY_FILE": key_file,
                "ROSTER": " ".join(self.roster), "NEXT_ROSTER": ",".join(self.next_roster), **self.variables, **variables})

    def start(self, *names):
        self.processes.update({name: self.spawn(name) for name in names})
        for name in names:
            eventually(lambda: self.call(name, 7947, "GET", "/ready")[0] == 200, lambda: self.log(name))
        self.ready = [*self.ready, *names]

    def stop(self, *names, how=signal.SIGTERM):
        self.ready = [name for name in self.ready if name not in names]
        for name in names:
            self.processes[name].send_signal(how)
        for name in names:
            assert self.processes.pop(name).wait(PATIENCE) == (0 if how == signal.SIGTERM else -how), self.log(name)

    def wipe(self, name):
        for path in pathlib.Path("/run").glob(f"{name}.db*"):
            path.unlink()

    def restart_each(self, names):
        for name in names:
            self.stop(name)
            self.start(name)

    def sync_all(self):
        for name in self.processes:
            eventually(lambda: self.call(name, 8081, "POST", "/sync", "")[0] == 204)

    def write(self, key, number):
        is_acknowledged = self.call(random.choice(self.ready), 8080, "PUT", f"/kv/{key}", str(number))[0] == 204
        if is_acknowledged:
            self.acknowledged[key] = number
        return is_acknowledged

    def read(self, key):
        expected = self.acknowledged[key]
        status, text = self.call(random.choice(self.ready), 8080, "GET", f"/kv/{key}")
        if status == 404 or status == 200 and int(text) < expected:
            self.missed.append(key)
        return status in (200, 404)

    def serves(self):
        """Waits until twenty writes in a row have succeeded."""
        eventually(lambda: all(self.write(secrets.token_hex(4), 1) for _ in range(20)))

    @contextlib.contextmanager
    def traffic(self):
        def run():
            for number in itertools.takewhile(lambda _: not is_done.wait(0.01), itertools.count(1)):
                self.write(f"key{random.randrange(300)}", number)
                self.read(random.choice(list(self.acknowledged)))

        self.serves()
        is_done, client = threading.Event(), threading.Thread(target=run, daemon=True)
        client.start()
        yield
        is_done.set()
        client.join()
        for key in self.acknowledged:
            eventually(lambda: self.read(key))
        assert not self.missed, self.missed

    def acknowledges_with_one_zone(self):
        self.stop(*(name for name in self.roster if name[0] != "a"))
        return any([self.write(f"lonely{number}", 1) for number in range(50)])

    def lifering(self, *words):
        ended = subprocess.run([PROGRAMS / "lifering", "--at", "127.0.97.1:7947", *words], capture_output=True, text=True)
        return ended.returncode, ended.stdout + ended.stderr


def faults():
    store = Store(SIX)
    with store.traffic():
        store.restart_each(["a-0", "b-1"])

        for name in "c-0", "c-1":
            freeze(store.processes[name], True)
        store.ready = SIX[:4]
        store.serves()
        store.stop("c-0", "c-1", how=signal.SIGKILL)
        store.ips["c-0"], store.ips["c-1"] = store.ips["c-1"], store.ips["c-0"]
        store.start("c-0", "c-1")

        store.stop("a-0", how=signal.SIGKILL)
        store.wipe("a-0")
        store.start("a-0")
        store.stop("b-0", "b-1", how=signal.SIGKILL)
        store.serves()
        store.start("b-0", "b-1")
    assert not store.acknowledges_with_one_zone()
    store.stop("a-0", "a-1", how=signal.SIGKILL)
    with Store(SIX).traffic():
        assert all(store.call("a-0", 8080, "GET", f"/kv/{key}")[0] == 200 for key in store.acknowledged)


def control():
    assert Store(SIX, "store_on_live_ring").acknowledges_with_one_zone()


def roster_change():
    """Each step is first tried too early."""
    before, after = ["a-0", "b-0", "c-0"], ["a-0", "a-1", "b-0", "c-1"]
    store = Store(before)

    def refuses_to_start(name, reason, **variables):
        assert store.spawn(name, **variables).wait(PATIENCE) == 2 and reason in store.log(name).splitlines()[-1], store.log(name)

    with store.traffic():
        newcomer = store.spawn("a-1", ROSTER=" ".join(after))
        eventually(lambda: "another roster" in store.log("a-1"), lambda: store.log("a-1"))
        newcomer.terminate()
        newcomer.wait()

        store.next_roster = after
        store.start("a-1", "c-1")
        status, text = store.call("a-1", 8081, "POST", "/sync", "")
        assert status == 503 and "finish that step first" in text, text
        store.restart_each(before[1:])
        store.stop("a-0")
        refuses_to_start("a-0", "POST /sync", ROSTER=" ".join(after))
        refuses_to_start("a-0", "belongs to b-0", DATA="/run/b-0.db")
        store.start("a-0")
        store.sync_all()
        store.stop("b-0")
        store.wipe("b-0")
        store.start("b-0")

        store.stop("a-0")
        refuses_to_start("a-0", "another roster", NEXT_ROSTER="")
        store.roster, store.next_roster = after, []
        store.start("a-0")
        assert store.call("a-0", 8081, "POST", "/sync", "")[0] == 503
        store.restart_each(after[1:])
        store.stop("c-0")
        store.sync_all()
    records = "".join(store.call(name, 8081, "GET", f"/{name}/records")[1] for name in after)
    assert max(collections.Counter(re.findall(r'^"(\w+)"', records, re.M)).values()) == 3


def replacement():
    """All members are replaced. Neither a skipped step nor an empty disk yields an empty store."""
    before, after = ["a-0", "b-0", "c-0"], ["a-1", "b-1", "c-1"]
    store = Store(before)
    strangers = [store.spawn(name, ROSTER=" ".join(after)) for name in after]
    eventually(lambda: all(f'"{name}"' in store.log("a-0") for name in after))
    time.sleep(4)
    assert all(store.call(name, 7947, "GET", "/ready")[0] != 200 for name in after)
    for each in strangers:
        each.terminate()
        each.wait()

    store.next_roster = after
    store.start(*after)
    store.restart_each(before)
    store.stop("b-0", "c-0")
    store.wipe("b-0")
    store.processes["b-0"] = store.spawn("b-0")
    eventually(lambda: "b-0: it has a new disk" in store.call("c-1", 8081, "POST", "/sync", "")[1])


def values():
    store = Store(["a-0", "b-0", "c-0"])
    store.serves()

    def put(*words):
        return subprocess.check_output(["curl", "-so/dev/null", "-w%{http_code}", "-XPUT", *words, f"{store.ips['a-0']}:8080/kv/k"])

    assert put("-d", "x" * 60000) == b"204"
    assert put("-F", "field=y") == put("-HTransfer-Encoding: chunked", "-d", "y" * 70000) == b"400"
    assert store.call("b-0", 8080, "GET", "/kv/k", headers={"Range": "bytes=1-3"}) == (206, "xxx")

    recorded = b"PUT /kv/k HTTP/1.1\r\nHost: h\r\nContent-Length: 1\r\n\r\nz"
    for head in b"PUT /kv/other HTTP/1.1\r\nContent-Type: multipart/form-data; boundary=b", b"GET /kv/k HTTP/1.1":
        with socket.create_connection((store.ips["a-0"], 8080), PATIENCE) as client, contextlib.suppress(ConnectionError):
            client.sendall(head + b"\r\nHost: h\r\nContent-Length: %d\r\n\r\n" % len(recorded))
            time.sleep(0.5)
            client.sendall(recorded)
            client.makefile("rb").read()
    assert store.call("b-0", 8080, "GET", "/kv/k") == (200, "x" * 60000)


def absent_member():
    store = Store(SIX)
    eventually(lambda: store.lifering("status")[0] == 0)
    store.stop("b-1")
    absence = '"b-1" is expected, but absent'
    eventually(lambda: absence in store.lifering("status")[1])
    assert absence in json.loads(store.call("a-0", 7947, "GET", "/overview")[1])["summary"]
    assert "\nlifering_members_absent 1\n" in store.call("a-0", 7947, "GET", "/metrics")[1]
    for command in ("rolling", "c-0", "--", "true"), ("keys", "rotate"):
        status, text = store.lifering(*command)
        assert status == 75 and "b-1" in text, text
    store.start("b-1")
    eventually(lambda: store.lifering("status")[0] == 0)


def missing_newcomer():
    """The rollout of a new roster stops at its first member until all new members run."""
    store = Store(SIX)
    store.next_roster = [*SIX, "a-2", "c-2"]
    store.processes["a-2"] = store.spawn("a-2")
    store.stop("b-0")
    store.processes["b-0"] = store.spawn("b-0")
    eventually(lambda: "all new members must be ready first" in store.log("b-0"), lambda: store.log("b-0"))
    assert store.call("b-0", 7947, "GET", "/ready")[0] == 503
    store.serves()
    store.start("c-2")
    eventually(lambda: store.call("b-0", 7947, "GET", "/ready")[0] == 200)


def cut_off_zone():
    """Zone a is the largest, so no quorum of members could tell that it is the one that is cut off."""
    store = Store(["a-0", "a-1", "a-2", "b-0", "c-0"])

    def ready():
        return [name for name in store.roster if store.call(name, 7947, "GET", "/ready")[0] == 200]

    for action, expected in ("add", ["b-0", "c-0"]), ("del", store.roster):
        for inside, outside in itertools.product(["127.0.97.0/24"], ["127.0.98.0/24", "127.0.99.0/24"]):
            for source, target in (inside, outside), (outside, inside):
                namespaces.run(f"ip rule {action} priority 1 from {source} to {target} blackhole")
        if action == "add":  # The rule for local addresses would come first.
            namespaces.run("ip -batch -", "rule add priority 2 lookup local\nrule del priority 0\n")
        eventually(lambda: ready() == expected, ready)
        store.ready = expected
        store.serves()


def off_loopback():
    """At IPv6 addresses with letters, the replica port requires the token, and a member must be in its roster's zone."""
    ips, token = {f"{zone}-0": f"fd00::{zone}" for zone in "abc"}, secrets.token_hex(16)
    for ip in ips.values():
        namespaces.run(f"ip address add {ip}/128 dev lo nodad")
    store = Store(list(ips), ips=ips, LIFERING_SEEDS="[fd00::a]", LIFERING_CONTROL_TOKEN=token)
    store.serves()
    for given, status in ("", 401), (token[:-1], 401), (token, 200):
        assert store.call("a-0", 8081, "GET", "/a-0/records", headers={"Authorization": f"Bearer {given}"})[0] == status
    assert store.call("a-0", 8081, "POST", "/sync", "")[0] == 401
    store.stop("c-0")
    for reason, variables in ("requires a token", {"LIFERING_CONTROL_TOKEN": ""}), ("in the zone c", {"LIFERING_ZONE": "b"}):
        assert store.spawn("c-0", **variables).wait(PATIENCE) == 2 and reason in store.log("c-0"), store.log("c-0")


namespaces.isolate(needs_root=False)
with contextlib.ExitStack() as cleanup:
    globals()[sys.argv[2]]()
