"""The shop and the cache on the cluster of cluster.sh: their pods, their clients, and the checks of their data."""
import collections
import contextlib
import ctypes
import http.client
import itertools
import json
import os
import pathlib
import re
import socket
import subprocess
import threading
import time

EXAMPLES = pathlib.Path(__file__).resolve().parents[2] / "examples"
STATE = pathlib.Path("/run/state")
PATIENCE = 300  # Seconds to wait for anything but a response.
REQUEST_TIMEOUT = 10
CLIENTS = 4
NETWORK_ERRORS = (OSError, http.client.HTTPException)

# What can go wrong during an operation.
FAILED, LOST, DUPLICATED, SPLIT = "failed requests", "lost writes or entries", "duplicated writes", "sightings of two clusters"


def sh(command, stdin="", check=True):
    done = subprocess.run(["bash", "-ec", command], input=stdin, text=True, capture_output=True, cwd=STATE, timeout=PATIENCE)
    assert not check or done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
    return (done.stdout if check else done.stdout + done.stderr).strip()


def note(text):
    with open(STATE / "logs/test.log", "a") as log:
        log.write(f"{time.strftime('%T', time.gmtime())} {text}\n")


def wait_until(condition, what):
    deadline = time.monotonic() + PATIENCE
    while not condition():
        assert time.monotonic() < deadline, f"gave up waiting until {what}"
        time.sleep(0.5)


def in_background(work, *arguments):
    """The work must never end. If it does, the test fails, since a check would otherwise be missing."""
    def run():
        try:
            work(*arguments)
        except Exception as error:
            print(f"{work.__name__} has failed: {error!r}", flush=True)
        os._exit(1)
    threading.Thread(target=run, daemon=True).start()


class Workload:
    """The name is that of the workload, its program, its Service and its Secret."""

    def __init__(self, kind, name, manifest):
        self.name, self.resource, self.manifest = name, f"{kind}/{name}", STATE / manifest
        self.manifest.write_text((EXAMPLES / "deploy" / manifest).read_text())
        self.pods = {}  # By UID. Other threads read it, so it is replaced instead of modified.
        self.rings, self.counts, self.successes_in_a_row = [], collections.Counter(), collections.Counter()
        in_background(self.watch_pods)
        in_background(self.compare_rings)

    def count(self, what, detail):
        self.counts[what] += 1
        note(f"{self.name}: {what}: {detail}")

    def watch_pods(self):
        path = f"/api/v1/pods?watch=1&timeoutSeconds=86400&labelSelector=app={self.name}"
        for event in map(json.loads, subprocess.Popen(["kubectl", "get", "--raw", path], stdout=subprocess.PIPE).stdout):
            pod = Pod(event["object"])
            others = {uid: each for uid, each in self.pods.items() if uid != pod.uid}
            self.pods = others if event["type"] == "DELETED" else others | {pod.uid: pod}
            note(f"{event['type']} {vars(pod)}")
            for log in STATE.glob(f"{pod.node}/log/pods/*_{pod.uid}/*/*.log"):  # The kubelet deletes these with the pod.
                with contextlib.suppress(OSError):
                    os.link(log, STATE / f"logs/{pod.name}-{pod.uid}-{log.name}")

    def ready(self):
        return [pod for pod in self.pods.values() if pod.is_ready]

    def wait_for_pods(self, count, without=()):
        wait_until(lambda: self.pods.keys().isdisjoint(without) and [pod.is_ready for pod in self.pods.values()] == [True] * count,
                   f"{self.name} has exactly {count} pods, and all are ready")

    def lifering(self, arguments, check=True):
        return sh(f"kubectl exec {self.ready()[0].name} -- lifering {arguments}", check=check)

    def processes(self):
        """The members' directories in /proc, which shows only this cluster. They include members that Kubernetes has lost."""
        for process in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (process / "comm").read_text().strip() == self.name:
                    yield process

    def compare_rings(self):
        """Two ready members whose rings have no owner in common belong to two clusters, unless both have only just begun to serve."""
        was_split = False
        while True:
            self.rings = [ring for process in self.processes() if (ring := ring_if_ready(process))]
            is_split = any(one.isdisjoint(other) for one, other in itertools.combinations(self.rings, 2))
            if is_split and was_split:
                self.count(SPLIT, self.rings)
            was_split = is_split
            time.sleep(0.5)

    def start_clients(self):
        self.address = sh(f"kubectl get service {self.name} -o jsonpath={{.spec.clusterIP}}")
        for client in range(CLIENTS):
            in_background(self.run_client, client)

    def run_client(self, client):
        """Sends up to ten requests a second to the Service, alternating between reads and writes, and never retries."""
        for turn in itertools.count():
            began = time.monotonic()
            try:
                self.send(client, key=f"client-{client}-{turn % 25}", is_write=turn % 2)
                self.successes_in_a_row[client] += 1
            except NETWORK_ERRORS as error:
                self.successes_in_a_row[client] = 0
                self.count(FAILED, f"{'write' if turn % 2 else 'read'} of client {client}, after {time.monotonic() - began:.2f} s: {error!r}")
            self.counts["requests"] += 1
            time.sleep(0.1)

    def wait_for_recovery(self):
        wait_until(lambda: self.rings.count({pod.name for pod in self.ready()}) >= len(self.pods), f"{self.name} is one cluster")
        self.successes_in_a_row.clear()
        wait_until(lambda: all(self.successes_in_a_row[client] >= 30 for client in range(CLIENTS)), f"{self.name} serves all clients")


class Pod:
    def __init__(self, description):
        metadata, status = description["metadata"], description["status"]
        self.name, self.uid, self.node = metadata["name"], metadata["uid"], description["spec"].get("nodeName")
        containers = status.get("containerStatuses", [])
        self.has_started = any("containerID" in each for each in containers)
        self.restarts = sum(each["restartCount"] for each in containers)
        conditions = {each["type"]: each["status"] for each in status.get("conditions", [])}
        self.is_ready = conditions.get("Ready") == "True" and "deletionTimestamp" not in metadata


def ring_if_ready(process):
    """The owners in a member's ring. Moves this thread into the member's network, since the control address rejects remote clients."""
    with contextlib.suppress(*NETWORK_ERRORS), open(process / "ns/net") as network:
        assert ctypes.CDLL(None).setns(network.fileno(), 0) == 0
        headers = {"Authorization": f"Bearer {file.read_text().strip()}" for file in process.glob("root/etc/lifering/read-token")}
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", 7947, timeout=1)) as control:
            def get(path):
                control.request("GET", path, headers=headers)
                return json.load(control.getresponse())
            return get("/ready")["ready"] and {name for name, (share, _) in get("/ring")["shares"].items() if share}


class Shop(Workload):
    def __init__(self):
        super().__init__("statefulset", "shop", "kubernetes-shop.yaml")
        self.attempted, self.acknowledged = collections.Counter(), collections.Counter()
        self.connections = collections.defaultdict(lambda: http.client.HTTPConnection(self.address, 8080, REQUEST_TIMEOUT))
        self.sql("CREATE ROLE shop LOGIN PASSWORD 'secret'; CREATE DATABASE shop OWNER shop", user="postgres")
        self.sql((EXAMPLES / "services/shop/schema.sql").read_text())
        (STATE / "database.env").write_text("PGHOST=10.10.0.1\nPGDATABASE=shop\nPGUSER=shop\nPGPASSWORD=secret\n")

    @staticmethod
    def sql(statements, user="shop"):
        return sh(f"psql -At -v ON_ERROR_STOP=1 -h /run/postgresql -U {user}", statements)

    def send(self, client, key, is_write):
        """Each write adds one anvil to a cart. Every other client keeps its connection open."""
        connection = self.connections[client]
        self.attempted[key] += is_write
        try:
            connection.request(*(("POST", "/cart/anvil") if is_write else ("GET", "/cart")),
                               headers={"X-Tenant": key, "Connection": "keep-alive" if client % 2 else "close"})
            response = connection.getresponse()
            body = response.read()
        except NETWORK_ERRORS:
            connection.close()
            raise
        if response.status != 200:
            raise OSError(f"{response.status} {body}")
        self.acknowledged[key] += is_write

    def check_data(self):
        acknowledged = self.acknowledged.copy()
        stored = collections.Counter(json.loads(self.sql("SELECT json_object_agg(customer, quantity) FROM cart_items")))
        self.counts[LOST] += (acknowledged - stored).total()
        self.counts[DUPLICATED] += (stored - self.attempted.copy()).total()


class Cache(Workload):
    MEMORY_MIB = 32  # An eighth of the manifest's memory, so that the cache fills quickly.
    VALUE = "x" * 10_000

    def __init__(self):
        super().__init__("deployment", "lifering-cache", "kubernetes-cache.yaml")
        self.manifest.write_text(re.sub(r"- --memory=\d+", f"- --memory={self.MEMORY_MIB}", self.manifest.read_text()))
        self.keys = []

    def call(self, requests):
        """Returns the responses to memcached's meta commands: HD for an entry that was stored or found, and EN for a miss."""
        responses = []
        with socket.create_connection((self.address, 11211), REQUEST_TIMEOUT) as connection, connection.makefile() as lines:
            for request in requests:
                connection.sendall(f"{request}\r\n".encode())
                responses.append(lines.readline().strip())
                if responses[-1] not in ("HD", "EN"):
                    raise OSError(responses[-1] or "the connection was closed")
        return responses

    def send(self, client, key, is_write):
        self.call([f"ms {key} 5\r\nanvil" if is_write else f"mg {key}"])

    def store(self, keys):
        self.call(f"ms {key} {len(self.VALUE)}\r\n{self.VALUE}" for key in keys)

    def fill(self, percent):
        capacity = 3 * (self.MEMORY_MIB << 20) // 2  # Three pods store two replicas.
        self.keys = [f"entry-{number}" for number in range(capacity * percent // 100 // len(self.VALUE))]
        self.store(self.keys)

    def check_data(self):
        lost = self.keys
        for _ in range(2):  # The server also reports a miss if a peer is too slow, so each miss is confirmed.
            time.sleep(1 if lost else 0)
            lost = [key for key, response in zip(lost, self.call(f"mg {key}" for key in lost)) if response == "EN"]
        self.counts[LOST] += len(lost)
        self.store(lost)
