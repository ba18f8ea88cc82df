"""The example rate_limiter on hosts of its own, with the default options and with requests running.

    rate_limiter_test.py PROGRAM CASE
"""
import collections
import contextlib
import http.client
import json
import pathlib
import re
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "support/hosts"))
import namespaces
from servers import PATIENCE, eventually, freeze, start

LIMIT = 1_000_000
TOKEN = "the-token-of-this-test"
TENANTS = [f"tenant-{number}" for number in range(200)]


def request(ip, port, method, path, tenant="", body=b""):
    with contextlib.closing(http.client.HTTPConnection(ip, port, timeout=PATIENCE)) as connection:
        try:
            connection.request(method, path, None if method == "GET" else body,
                               {"X-Tenant": tenant, "X-Session": tenant, "Authorization": "Bearer " + TOKEN})
            response = connection.getresponse()
            return response.status, response.read().decode()
        except OSError as error:
            return 0, str(error)


class Member:
    def __init__(self, number):
        self.name, self.host = f"m{number}", namespaces.Host(number, f"10.9.0.{number}")
        self.log = pathlib.Path(f"/run/log{number}")

    def start(self, program=sys.argv[1], **variables):
        with self.log.open("a") as log:
            self.process = start(cleanup, self.host.inside(program), stderr=log, env={
                "PATH": "/usr/bin:/bin", "LIMIT": str(LIMIT), "WINDOW": str(10 ** 9), "INSTANCE_IP": self.host.ip,
                "LIFERING_NAME": self.name, "LIFERING_CLUSTER": "limits", "LIFERING_SEEDS": "10.9.0.1,10.9.0.2",
                "LIFERING_ALLOW": "10.9.0.0/24", **variables})
        return self

    def wait_until_ready(self):
        eventually(lambda: request(self.host.ip, 7947, "GET", "/ready")[0] == 200, self.log.read_text)

    def metrics(self):
        return request(self.host.ip, 7947, "GET", "/metrics")[1]

    def wait_for_ring(self, size):
        eventually(lambda: f"\nlifering_ring_nodes {size}\n" in self.metrics(), self.log.read_text)

    def take(self, tenant):
        """Returns the tenant's count, or None after an error."""
        status, text = request(self.host.ip, 8080, "POST", "/take", tenant)
        return LIMIT - int(text.split()[0]) if status == 200 else None


def start_cluster(size, **variables):
    members = [Member(number).start(**variables) for number in range(1, size + 1)]
    for each in members:
        each.wait_until_ready()
        each.wait_for_ring(size)
    return members


def rolling_restart():
    """No request fails and no count is lost, although the network loses packets."""
    members = start_cluster(3)
    counts, wrong, is_done, entry, in_use = collections.Counter(), [], threading.Event(), [members[0]], threading.Lock()

    def keep_taking():
        while not is_done.wait(0.005):
            tenant = TENANTS[counts.total() % len(TENANTS)]
            counts[tenant] += 1
            with in_use:
                if (found := entry[0].take(tenant)) != counts[tenant]:
                    wrong.append((tenant, found, counts[tenant]))

    for each in members:
        cleanup.enter_context(each.host.firewall("th dport 7946 numgen random mod 100 < 3 drop", hooks=["input"]))
    client = threading.Thread(target=keep_taking, daemon=True)
    client.start()
    eventually(lambda: len(counts) == len(TENANTS))
    for index, each in enumerate(members):
        with in_use:
            entry[0] = members[index - 1]
        each.process.terminate()
        assert each.process.wait(PATIENCE) == 0, each.log.read_text()
        each.start().wait_until_ready()
    is_done.set()
    client.join()
    assert not wrong, wrong[:5]
    assert all(members[0].take(tenant) == counts[tenant] + 1 for tenant in TENANTS)


def crash():
    """No tenant gets a request back when a member is killed, nor when the next one is as soon as the cluster is healthy again."""
    members = start_cluster(3)
    for count in 1, 2, 3:
        assert {members[0].take(tenant) for tenant in TENANTS} == {count}
        if len(members) > 1:
            eventually(lambda: all('handoff_segments_unprotected{map="usage"} 0' in each.metrics() for each in members))
            members.pop().process.kill()
            members[0].wait_for_ring(len(members))


def pause():
    """A member that was paused never serves its old counts, even for the requests that have waited at its port."""
    members = start_cluster(3)
    for tenant in TENANTS * 3:
        members[0].take(tenant)
    freeze(members[2].process, True)
    for each in members[:2]:
        each.wait_for_ring(2)
    assert {members[0].take(tenant) for tenant in TENANTS} == {4}
    found = {}
    clients = [threading.Thread(target=lambda of=tenant: found.update({of: members[2].take(of)})) for tenant in TENANTS[:30]]
    for each in clients:
        each.start()
    time.sleep(0.5)
    freeze(members[2].process, False)
    for each in clients:
        each.join()
    assert set(found.values()) == {5}, found


def blocked_tcp():
    """If the objects can't reach their new owner, it serves their keys from the backups within 25 s."""
    members = start_cluster(2)
    assert {members[0].take(tenant) for tenant in TENANTS} == {1}
    newcomer = Member(3)
    cleanup.enter_context(newcomer.host.firewall(f"ip saddr {members[0].host.ip} tcp dport 7946 drop", hooks=["input"]))
    newcomer.start().wait_until_ready()
    began = time.monotonic()
    for each in members:  # Until then, the old owner still responds with a count that it is about to lose.
        each.wait_for_ring(3)
    counts = [eventually(lambda of=tenant: members[1].take(of)) for tenant in TENANTS]
    assert time.monotonic() - began < 25
    assert set(counts) == {2}, counts


def changed_window():
    """A tenant that keeps calling gets its requests through again after its count has moved to a member with another window."""
    previous = Member(1).start(LIMIT="1", WINDOW="2", LIFERING_SEEDS="10.9.0.1", LIFERING_QUORUM="1")
    previous.wait_until_ready()
    for number, window in (2, "3"), (3, "1"):
        member = Member(number).start(LIMIT="1", WINDOW=window, LIFERING_SEEDS=previous.host.ip, LIFERING_QUORUM="1")
        eventually(lambda: request(previous.host.ip, 8080, "POST", "/take", "acme")[0] == 429)
        member.wait_for_ring(2)
        previous.process.terminate()
        for status in 429, 200, 429, 200:
            eventually(lambda: request(member.host.ip, 8080, "POST", "/take", "acme")[0] == status)
        assert previous.process.wait(PATIENCE) == 0, previous.log.read_text()
        previous = member


def status():
    """A graceful restart raises no alarm, and after a crash without backups, the status says where state may have been lost."""
    members = start_cluster(3, BACKUPS="0", LIFERING_CONTROL_TOKEN=TOKEN)
    for tenant in TENANTS:
        members[0].take(tenant)

    def summary(path="/status"):
        return json.loads(request(members[0].host.ip, 7947, "GET", path)[1])["summary"]

    def watch():
        while not is_done.wait(0.05):
            seen.update((summary(), summary("/overview?wait=0")))

    eventually(lambda: summary("/overview").startswith("Healthy: all 3"), summary)
    seen, is_done, watcher = set(), threading.Event(), threading.Thread(target=watch, daemon=True)
    watcher.start()
    for each in members[1:]:
        each.process.terminate()
        assert each.process.wait(PATIENCE) == 0, each.log.read_text()
        each.start(BACKUPS="0").wait_until_ready()
        eventually(lambda: summary("/overview").startswith("Healthy: all 3"), summary)
    is_done.set()
    watcher.join()
    assert seen and not [text for text in seen if text.startswith(("Unhealthy", "Warning"))], seen
    eventually(lambda: "Moving" not in summary() and 'entries{map="usage"} 0' not in members[2].metrics(), summary)
    members[2].process.kill()
    members[2].process.wait(PATIENCE)  # Its peers can notice the crash before all its ports are closed.
    members[0].wait_for_ring(2)
    members[2].start(BACKUPS="0")
    eventually(lambda: re.match(r'Warning .*: state may have been lost on "m1" \(\d+ s ago\) and "m2"', summary()), summary)


def sessions():
    """The guide's session service loses no acknowledged write in a crash."""
    members = start_cluster(3, program=pathlib.Path(sys.argv[1]).with_name("sessions"), LIFERING_BIND="0.0.0.0:7946",
                            LIFERING_SERVICE="0.0.0.0:8080", LIFERING_CONTROL="0.0.0.0:7947", LIFERING_CONTROL_TOKEN=TOKEN)
    assert request(members[0].host.ip, 8080, "GET", "/", "nobody") == (404, "")
    assert all(request(members[0].host.ip, 8080, "PUT", "/", each, each.encode()) == (200, each) for each in TENANTS)
    members.pop().process.kill()
    assert all(request(members[1].host.ip, 8080, "GET", "/", each) == (200, each) for each in TENANTS)


def lossy_drain():
    """The next owner lacks the map. The commands that wait for the drain report the loss, and not a timeout."""
    programs = pathlib.Path(sys.argv[1]).parent

    def lifering(*words):
        done = subprocess.run([programs / "lifering", "--at", "/run/m2.sock", *words], capture_output=True, text=True, check=False)
        return done.returncode, done.stderr

    limiter = Member(1).start()
    Member(2).start(programs / "lifering-agent", LIFERING_CONTROL="/run/m2.sock")
    limiter.wait_for_ring(2)
    for words, message in [(["drain", "m1", "--wait"], "has drained, but data was lost"),
                           (["rolling", "m1", "--", "false"], "--force would continue"),
                           (["rolling", "m1", "--force", "--", "false"], "false exited with status 1")]:
        assert lifering("uncordon", "m1", "--wait")[0] == 0
        owned = [tenant for tenant in TENANTS if "m1" in subprocess.check_output(
            [programs / "lifering", "--at", "/run/m2.sock", "owner", tenant], text=True)]
        assert all(limiter.take(tenant) == 1 for tenant in owned)
        code, text = lifering(*words)
        assert code == 1 and message in text and f"lost {len(owned)} objects" in text, (code, text)


namespaces.isolate("nft")
namespaces.make_bridge()
with contextlib.ExitStack() as cleanup:
    globals()[sys.argv[2]]()
