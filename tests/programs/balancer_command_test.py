"""`lifering balancer` and `lifering status` on balanced backends: balancer_command_test.py ROUTE_TENANTS LIFERING EXAMPLES"""
import contextlib
import http.client
import os
import pathlib
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
from servers import HOST, eventually

ROUTE_TENANTS, LIFERING, EXAMPLES = sys.argv[1:]
sys.path.insert(0, EXAMPLES)
from ring_client import RingClient


def lifering(*words):
    return subprocess.run([LIFERING, "--at", f"{HOST}:7100", *words], capture_output=True, text=True)


def status():
    return lifering("status").stdout


def start(number):
    backend = stack.enter_context(subprocess.Popen([ROUTE_TENANTS], cwd=directory, stderr=subprocess.DEVNULL, env=os.environ | {
        "INSTANCE_IP": HOST, "LIFERING_NAME": f"n{number}", "LIFERING_CLUSTER": "shop", "LIFERING_BIND": f"{HOST}:{7000 + number}",
        "LIFERING_SEEDS": f"{HOST}:7000", "LIFERING_SERVICE": f"{HOST}:{8000 + number}", "LIFERING_CONTROL": f"{HOST}:{7100 + number}",
        "MIN_LOAD": "1", "INTERVAL_MS": "500"}))
    stack.callback(backend.kill)


def serve_without(blocked):
    """Sends a request of each of 60 tenants to its owner, unless that is the member whose port is blocked."""
    for tenant in (f"tenant-{number}" for number in range(60)):
        if (owner := client.table.owner(tenant.encode())).name != blocked:
            with contextlib.closing(http.client.HTTPConnection(owner.service)) as connection:
                connection.request("GET", "/", headers={"X-Tenant": tenant})
                connection.getresponse().read()


with contextlib.ExitStack() as stack:
    directory = stack.enter_context(tempfile.TemporaryDirectory())
    start(0)
    start(1)
    eventually(lambda: "Paused load balancing on all 2 members" in lifering("balancer", "pause").stdout, status)
    assert lifering("balancer", "stop").returncode == 2
    start(2)
    eventually(lambda: 'The balancer of "n0", "n1" and "n2" is paused' in lifering("status").stdout, status)
    eventually(lambda: "Resumed load balancing on all 3 members" in lifering("balancer", "resume").stdout, status)
    eventually(lambda: "balancer" not in lifering("status").stdout, status)

    client = RingClient([f"{HOST}:7100"])
    client.wait_for_table(120)

    def status_names_the_blocked_member():
        for _ in range(3):
            serve_without("n2")
        return 'The balancer of "n2" will not accept new tenants for' in lifering("status").stdout

    eventually(status_names_the_blocked_member)
