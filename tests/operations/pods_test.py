"""Runs the pods of a manifest of examples/deploy as processes, and replaces one as a StatefulSet's rollout does.

Each has the manifest's command, arguments, environment and user, a separate network with the NetworkPolicy as its firewall, the key
behind a secret's symbolic links, and the kubelet's resolv.conf. It needs root.

With --image, the machine is taken to be quiet. Then all pods are replaced, each must exit successfully within its grace period, and what was
written before must have survived.
"""
import argparse
import contextlib
import itertools
import os
import pathlib
import re
import secrets
import shutil
import socket
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
import namespaces
import servers
from metrics_page import get
from namespaces import NODE, run  # The kubelet, the clients and Prometheus come from NODE.
from servers import PATIENCE, wait_until

NAMESPACE = "shop"
DATABASE = {"PGHOST": NODE, "PGDATABASE": "postgres", "PGUSER": "test", "PGPASSWORD": "a password"}


def ports_of(entries, field="port"):
    return {(entry.get("protocol", "TCP").lower(), entry[field]) for entry in entries}


class Workload:
    """What a manifest describes, and what Kubernetes would give its pods."""

    def __init__(self, cleanup, manifest, root):
        objects = servers.read_manifest(manifest)
        (controller,) = (each for each in objects if each["kind"] in ("StatefulSet", "Deployment"))
        (self.policy,) = (each["spec"] for each in objects if each["kind"] == "NetworkPolicy")
        self.services = {each["metadata"]["name"]: each["spec"] for each in objects if each["kind"] == "Service"}
        self.names = [f"{controller['metadata']['name']}-{number}" for number in range(controller["spec"]["replicas"])]
        template = controller["spec"]["template"]
        self.labels, self.spec = template["metadata"]["labels"], template["spec"]
        (self.container,) = self.spec["containers"]
        self.cleanup, self.root, self.pods, self.numbers = cleanup, root, {}, itertools.count(1)

        namespaces.make_bridge()
        self.mount_files()
        namespaces.serve_names(self.addresses_of)

    def mount_files(self):
        """Replaces /etc by a copy that has resolv.conf and the secret."""
        run(f"cp -a {self.root}/etc /run/etc")
        resolver = pathlib.Path("/run/etc/resolv.conf")
        resolver.unlink(missing_ok=True)
        resolver.write_text(f"search {NAMESPACE}.svc.cluster.local svc.cluster.local cluster.local\nnameserver {NODE}\noptions ndots:5\n")
        mount, volume = (next(each for each in all if each["name"] == "key")
                         for all in (self.container["volumeMounts"], self.spec["volumes"]))
        directory = pathlib.Path("/run" + mount["mountPath"])
        shutil.rmtree(directory, ignore_errors=True)
        (directory / "..1").mkdir(parents=True)
        (directory / "..data").symlink_to("..1")
        for name in "cluster.key", "control-token", "read-token":
            secret = directory / "..1" / name
            secret.write_text(secrets.token_hex(32) + "\n")
            secret.chmod(volume["secret"]["defaultMode"])
            os.chown(secret, 0, self.spec["securityContext"]["fsGroup"])
            (directory / name).symlink_to(f"..data/{name}")
        if self.root == "/":
            run("mount --bind /run/etc /etc")
        else:
            run(f"mount --bind {self.root} {self.root}")
            run(f"mount -o remount,bind,ro {self.root}")
            for source, target in ("/run/etc", "etc"), ("/dev", "dev"), ("/proc", "proc"):
                run(f"mount --rbind {source} {self.root}/{target}")
            for scratch in self.container["volumeMounts"]:
                if scratch is not mount:
                    run(f"mount -t tmpfs tmpfs {self.root}{scratch['mountPath']}")

    def addresses_of(self, full_name):
        """Knows only the full names of the Services that publish their pods before they are ready, and treats all as headless."""
        known = [f"{name}.{NAMESPACE}.svc.cluster.local" for name, spec in self.services.items() if spec.get("publishNotReadyAddresses")]
        return [pod.ip for pod in list(self.pods.values())] if full_name in known else None

    def firewall(self):
        """The NetworkPolicy for nftables. The node stands for all who are not the workload's own pods."""
        rules = ""
        for rule in self.policy["ingress"]:
            (source,) = rule["from"]
            is_for_peers = "podSelector" in source and source["podSelector"]["matchLabels"].items() <= self.labels.items()
            for protocol, port in ports_of(rule["ports"]):
                rules += f"ip saddr {'!=' if is_for_peers else '=='} {NODE} {protocol} dport {port} accept\n"
        return ("table inet pod {\nchain input {\ntype filter hook input priority 0; policy drop\n"
                "iif lo accept\nct state established,related accept\n" + rules + "}\n}\n")

    def client_port(self):
        (service,) = (spec for spec in self.services.values() if "publishNotReadyAddresses" not in spec)
        return service["ports"][0]["port"]


class Pod:
    def __init__(self, workload, name):
        number = next(workload.numbers)
        self.workload, self.name, self.ip = workload, name, f"10.9.0.{number}"
        self.host = namespaces.Host(number, self.ip)
        self.host.run("nft -f -", workload.firewall())
        workload.pods[name] = self

        container = workload.container
        fields = {"metadata.name": name, "metadata.namespace": NAMESPACE, "status.podIP": self.ip,
                  "metadata.labels['topology.kubernetes.io/zone']": ""}
        self.environment = {"PATH": "/run/bin:/usr/sbin:/usr/bin:/sbin:/bin", **(DATABASE if "envFrom" in container else {})}
        expand = lambda text: re.sub(r"\$\((\w+)\)", lambda found: self.environment[found[1]], text)
        for each in container["env"]:
            self.environment[each["name"]] = expand(each["value"]) if "value" in each else fields[each["valueFrom"]["fieldRef"]["fieldPath"]]
        words = [expand(word) for word in container["command"] + container.get("args", [])]
        self.process = servers.start(workload.cleanup, self.inside(words), env=self.environment, stdin=subprocess.DEVNULL,
                                     stdout=subprocess.DEVNULL)

    def inside(self, words):
        user = "{runAsUser}:{runAsGroup}".format(**self.workload.spec["securityContext"])
        return self.host.inside("chroot", f"--userspec={user}", "--groups=", self.workload.root, *words)

    def execute(self, *words):
        """Returns the exit code of a command in the container."""
        return subprocess.call(self.inside(words), env=self.environment, stdout=subprocess.DEVNULL)

    def is_ready(self):
        assert self.process.poll() is None, f"{self.name} has ended with {self.process.returncode}"
        probe = self.workload.container["readinessProbe"]["httpGet"]
        (port,) = (each["containerPort"] for each in self.workload.container["ports"] if each["name"] == probe["port"])
        return get(f"http://{self.ip}:{port}{probe['path']}") != ""

    def open_ports(self):
        """Omits the server behind a router, which listens only on loopback."""
        listeners = self.host.run("ss -Hltun not src 127.0.0.1").splitlines()
        return {(line.split()[0], int(line.split()[4].rpartition(":")[2])) for line in listeners}

    def stop(self):
        """Returns the exit code, and how many seconds the pod has taken."""
        began = time.monotonic()
        if hooks := self.workload.container.get("lifecycle"):
            assert self.execute(*hooks["preStop"]["exec"]["command"]) == 0
        self.process.terminate()
        return self.process.wait(PATIENCE), time.monotonic() - began


class CacheClient:
    @staticmethod
    def send(pod, request):
        with contextlib.suppress(OSError), socket.create_connection((pod.ip, pod.workload.client_port()), 30) as connection:
            connection.sendall(request.encode() + b"\r\nquit\r\n")
            return connection.makefile().read()
        return ""

    def write(self, pod, key):
        return "STORED" in self.send(pod, f"set {key} 0 0 5\r\nanvil")

    def has(self, pod, key):
        return "anvil" in self.send(pod, f"get {key}")


class ShopClient:
    @staticmethod
    def call(pod, method, path, key):
        return subprocess.run(["curl", "-q", "-sf", "--noproxy", "*", "--max-time", "30", "-X", method, "-H", f"X-Tenant: {key}",
                               f"http://{pod.ip}:{pod.workload.client_port()}{path}"], stdout=subprocess.PIPE).stdout

    def write(self, pod, key):
        return b"version" in self.call(pod, "PUT", "/cart/anvil/1", key)

    def has(self, pod, key):
        return b"anvil" in self.call(pod, "GET", "/cart", key)


def start_database(cleanup):
    database = servers.Postgres(cleanup, "-h", NODE)
    pathlib.Path(database.directory, "data/pg_hba.conf").write_text("local all all trust\nhost all all all scram-sha-256\n")
    database.query(f"ALTER ROLE test PASSWORD '{DATABASE['PGPASSWORD']}'; SELECT pg_reload_conf();"
                   + (servers.OPERATIONS.parent / "services/shop/schema.sql").read_text())


def wait_until_healthy(workload):
    """Checks four times a second at most, since each check starts a process."""
    pods = list(workload.pods.values())
    wait_until(lambda: time.sleep(0.2) or all(pod.is_ready() for pod in pods), "all pods are ready")
    member_count = re.compile(rf"^lifering_members_alive {len(pods)}$", re.M)
    wait_until(lambda: time.sleep(0.2) or member_count.search(get(f"http://{pods[0].ip}:7947/metrics")), "they are one cluster")
    wait_until(lambda: time.sleep(0.2) or pods[0].execute("lifering", "status") == 0, "lifering status reports a healthy cluster")


def check(workload, client, is_quiet):
    for name in workload.names:
        Pod(workload, name)
    wait_until_healthy(workload)

    first = workload.pods[workload.names[0]]
    declared = ports_of(workload.container["ports"], "containerPort")
    wait_until(lambda: first.open_ports() == declared, f"the open ports are the declared ones, {declared}")
    assert ports_of(port for service in workload.services.values() for port in service["ports"]) == declared

    # Each key is read at every pod, so requests pass between the pods, through the firewall.
    keys = [f"key-{number}" for number in range(6)] if client else []
    for key in keys:
        wait_until(lambda: client.write(first, key) and all(client.has(pod, key) for pod in workload.pods.values()), f"all have {key}")

    for name in reversed(workload.names if is_quiet else workload.names[-1:]):
        code, seconds = workload.pods[name].stop()
        print(f"{name} has ended with {code} after {seconds:.1f} s", flush=True)
        assert code in (0, 1)  # On a busy machine, a handoff may miss its deadline.
        assert not is_quiet or code == 0 and seconds < workload.spec["terminationGracePeriodSeconds"]
        Pod(workload, name)
        wait_until_healthy(workload)
    assert not is_quiet or all(client.has(workload.pods[workload.names[0]], key) for key in keys), "the rollout has lost data"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("manifest", help="the name of a file in examples/deploy")
    source = parser.add_mutually_exclusive_group(required=True)
    source.add_argument("--image", metavar="DIRECTORY", help="the root directory of the image")
    source.add_argument("--programs", nargs="+", default=[], help="the programs that the image would have")
    arguments = parser.parse_args()
    namespaces.isolate("nft", "curl")
    tracks_connections = "add table inet t; add chain inet t c; add rule inet t c ct state established accept; delete table inet t"
    if not os.path.exists("/proc/net/if_inet6") or subprocess.call(["nft", tracks_connections]) != 0:
        sys.exit("SKIPPED: this test needs IPv6, and nftables with connection tracking")

    os.umask(0o022)
    os.mkdir("/run/bin")  # The pods' user may not be allowed into the build tree.
    for program in arguments.programs:
        os.chmod(shutil.copy(program, "/run/bin"), 0o755)
    with contextlib.ExitStack() as cleanup:
        workload = Workload(cleanup, arguments.manifest, arguments.image or "/")
        if "envFrom" in workload.container:
            start_database(cleanup)
        clients = {"lifering-agent": None, "lifering-cache": CacheClient(), "shop": ShopClient()}
        check(workload, clients[workload.container["command"][0]], is_quiet=bool(arguments.image))


main()
