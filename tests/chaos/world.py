"""What Kubernetes gives a service: pods with networks of their own, a name server, a kubelet that restarts containers
and probes /ready, and a Service that follows those probes. PostgreSQL and the clients are on the pods' bridge.

It must run as root, in network and mount namespaces of its own.
"""
import contextlib
import ipaddress
import os
import pathlib
import secrets
import shutil
import signal
import socket
import struct
import subprocess
import sys
import threading
import time
from time import monotonic as now

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support"))
import servers

NODE = "10.9.0.254"  # The bridge's own address.
ADDRESSES = [f"10.9.0.{host}" for host in range(1, 41)]
GRACE_PERIOD = 30
PROBE_PERIOD, PROBE_FAILURES = 1, 3


def run(command, text=None):
    subprocess.run(command.split(), input=text, text=True, check=True)


def in_background(work, *arguments):
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


def ask(ip, line, timeout=20):
    """Sends a request to the service, and returns its answer."""
    try:
        with socket.create_connection((ip, 9000), 3) as connection:
            connection.settimeout(timeout)
            connection.sendall(line.encode())
            return connection.recv(2000).decode(errors="replace") or "error the connection was closed"
    except OSError as error:
        return f"error {error}"


class Pod:
    """Its container is restarted when it ends, until the pod is deleted."""

    def __init__(self, world, name, settings):
        self.world, self.name, self.settings = world, name, settings
        self.ip, self.number = world.lease_address()
        self.zone = "abc"[self.number % 3]
        self.folder = pathlib.Path(f"/run/pod{self.number}")
        self.folder.mkdir()
        shutil.copy(world.secret, self.folder / "key")
        mac = "02:00:00:00:00:%02x" % int(self.ip.split(".")[3])  # So no neighbour cache is stale when it is reused.
        run("ip -batch -", f"netns add pod{self.number}\nlink add p{self.number} up master hub type veth peer name eth0 "
                           f"address {mac} netns pod{self.number}\n")
        run(f"ip -n pod{self.number} -batch -", f"link set lo up\nlink set eth0 addrgenmode none\nlink set eth0 up\n"
                                                f"address add {self.ip}/24 dev eth0\n")
        self.is_ready = self.is_deleted = False
        self.crashes_after = settings.get("crashes_after")  # Seconds after each start.
        self.was_signalled = False
        self.start_container()
        world.pods.append(self)
        in_background(self.supervise)
        in_background(self.probe)

    def start_container(self):
        environment = {"NAME": self.name, "IP": self.ip, "ZONE": self.zone, "CONTROL": self.folder / "control",
                       "LIFERING_KEY_FILE": self.folder / "key", "DATABASE": self.world.database.address_in(NODE),
                       "PATH": os.environ["PATH"], **{name.upper(): value for name, value in self.settings.items()}}
        self.started_at, self.was_signalled = now(), False
        self.process = subprocess.Popen(["nsenter", f"--net=/run/netns/pod{self.number}", self.world.service],
                                        env={name: str(value) for name, value in environment.items()},
                                        stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace")
        self.world.note(self.name, f"starts at {self.ip}")
        in_background(lambda output: [self.world.note(self.name, line.rstrip()) for line in output], self.process.stdout)

    def supervise(self):
        while True:
            while self.process.poll() is None:
                if self.crashes_after is not None and now() > self.started_at + self.crashes_after:
                    self.signal(signal.SIGKILL)
                time.sleep(0.1)
            self.world.note(self.name, f"has ended with {self.process.returncode}")
            may_end = self.was_signalled or "has_namesake" in self.settings
            if self.process.returncode not in ((0, 1, -signal.SIGKILL, -signal.SIGTERM) if may_end else ()):
                self.world.crashes.append(f"{self.name} has ended by itself, with {self.process.returncode}")
            self.is_ready = False
            time.sleep(0.2 if self.is_deleted else 1)
            with self.world.lock:
                if self.is_deleted:
                    break
                self.start_container()
        run(f"ip link delete p{self.number}")
        run(f"ip netns delete pod{self.number}")
        self.world.pods.remove(self)
        self.world.free_addresses.append(self.ip)

    def probe(self):
        failures = 0
        while not self.is_deleted:
            failures = 0 if self.get("/ready").startswith("HTTP/1.1 200") else failures + 1
            self.is_ready = failures == 0 or self.is_ready and failures < PROBE_FAILURES
            time.sleep(PROBE_PERIOD)

    def get(self, path):
        try:
            with socket.socket(socket.AF_UNIX) as connection:
                connection.settimeout(1)
                connection.connect(str(self.folder / "control"))
                connection.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
                return connection.makefile(errors="replace").read()
        except OSError:
            return ""

    def command(self, words):
        """Runs `lifering` against this pod, and returns its exit code and its output."""
        done = subprocess.run([self.world.cli, *words.split(), "--at", self.folder / "control"], text=True,
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        return done.returncode, done.stdout.strip()

    def signal(self, number):
        self.was_signalled |= number in (signal.SIGKILL, signal.SIGTERM)
        self.process.send_signal(number)

    def delete(self, grace=GRACE_PERIOD):
        """Takes it out of the Service, sends SIGTERM, and SIGKILL after the grace period. Doesn't wait."""
        def end():
            time.sleep(0.3)
            self.signal(signal.SIGTERM)
            try:
                self.process.wait(grace)
            except subprocess.TimeoutExpired:
                self.signal(signal.SIGKILL)

        with self.world.lock:
            if not self.is_deleted:
                self.is_deleted = True
                in_background(end)

    def vanish(self):
        """Its host is gone, so nothing tells its peers, not even a closed port."""
        with self.world.lock:
            if not self.is_deleted:
                self.is_deleted = True
                run(f"ip link set p{self.number} down")
                self.signal(signal.SIGKILL)

    def in_network(self, command, text=None):
        """Returns the output of a command in this pod's network, or an empty text if that is gone."""
        done = subprocess.run(["nsenter", f"--net=/run/netns/pod{self.number}", *command.split()], input=text, text=True,
                              capture_output=True)
        assert done.returncode == 0 or self.is_deleted, done.stderr
        return done.stdout

    @contextlib.contextmanager
    def firewall(self, *rules):
        """Applies rules of nftables to the packets that this pod sends and receives."""
        table, body = f"inet t{secrets.token_hex(4)}", "\n".join(rules)
        chains = "".join(f"chain {hook} {{\ntype filter hook {hook} priority 0\n{body}\n}}\n" for hook in ("input", "output"))
        self.in_network("nft -f -", f"table {table} {{\n{chains}}}\n")
        yield
        self.in_network(f"nft delete table {table}")

    def resources(self):
        status = dict(line.split(":") for line in pathlib.Path(f"/proc/{self.process.pid}/status").read_text().splitlines())
        return {"threads": int(status["Threads"]), "MiB": int(status["RssAnon"].split()[0]) // 1024,
                "descriptors": len(os.listdir(f"/proc/{self.process.pid}/fd"))}


class World:
    def __init__(self, cleanup, service, cli, random):
        self.service, self.cli, self.random = service, cli, random
        self.lock, self.began = threading.RLock(), now()
        self.pods, self.timeline, self.crashes = [], [], []
        self.free_addresses, self.pods_made = list(ADDRESSES), 0
        self.cuts = {}  # Lists of (source, destination) by the step that has made them.
        self.stale_addresses, self.dns_delay = None, 0
        self.secret = pathlib.Path("/run/secret")
        self.secret.touch(0o600)
        self.secret.write_text(secrets.token_hex(32) + "\n")

        run("ip -batch -", f"link set lo up\nlink add hub address 02:00:00:00:00:fe up type bridge mcast_snooping 0\n"
                           f"address add {NODE}/24 dev hub\n")
        self.database = servers.Postgres(cleanup, "-h", NODE, "-N", "400", "-B", "2048")
        pathlib.Path(self.database.folder, "data/pg_hba.conf").write_text("local all all trust\nhost all all all trust\n")
        self.database.query("SELECT pg_reload_conf(); CREATE TABLE items (name text PRIMARY KEY, version bigint);"
                            "CREATE TABLE tenants (name text PRIMARY KEY, token bigint, count bigint)")
        pathlib.Path("/run/resolv.conf").write_text(f"nameserver {NODE}\n")
        run("mount --bind /run/resolv.conf /etc/resolv.conf")
        in_background(self.serve_names)
        cleanup.callback(self.end)

    def end(self):
        with self.lock:
            for pod in list(self.pods):
                pod.is_deleted = True
                pod.signal(signal.SIGKILL)

    def note(self, source, text):
        self.timeline.append((now(), source, text))

    def lease_address(self):
        """A pod never keeps its address, and may get one that another pod has just given up."""
        with self.lock:
            self.pods_made += 1
            return self.free_addresses.pop(-1 - self.random.randrange(min(4, len(self.free_addresses)))), self.pods_made

    def live(self):
        """The pods that have not been deleted, the oldest first."""
        return [pod for pod in list(self.pods) if not pod.is_deleted]

    def ready(self):
        return [pod for pod in self.live() if pod.is_ready]

    def cut(self, owner, pairs):
        """Drops all packets from the first to the second address of each pair, in place of the owner's earlier ones."""
        with self.lock:
            self.cuts[owner] = pairs
            rules = "".join(f"ip saddr {source} ip daddr {to} drop\n" for each in self.cuts.values() for source, to in each)
            run("nft -f -", "flush ruleset\ntable bridge faults {\nchain forward {\ntype filter hook forward priority 0\n"
                            + rules + "}\n}\n")

    def serve_names(self):
        """Answers as for a headless Service that publishes its pods before they are ready."""
        server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        server.bind((NODE, 53))
        while True:
            query, client = server.recvfrom(512)
            question = query[12:query.index(0, 12) + 5]
            found = self.stale_addresses if self.stale_addresses is not None else [pod.ip for pod in self.live()]
            rows = found[:25] if question[-4:-2] == b"\0\1" else []
            answer = query[:2] + struct.pack("!5H", 0x8180, 1, len(rows), 0, 0) + question + b"".join(
                struct.pack("!3HIH", 0xc00c, 1, 1, 5, 4) + ipaddress.ip_address(ip).packed for ip in rows)
            timer = threading.Timer(self.dns_delay, server.sendto, (answer, client))
            timer.daemon = True
            timer.start()
