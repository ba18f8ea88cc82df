"""Attacks the guarantees of lifering::tenants on three processes of on_libevent.cpp and a real PostgreSQL.

    attack_test.py PROGRAM [CHANGES [SEED]]       runs until each fault has been injected and that many changes are acknowledged

Processes are killed, frozen and restarted. The database crashes and stalls, and the leases are wiped. Messages between members pass
a proxy that loses, delays, duplicates, swaps, damages and invents frames in both directions. Each client adds its own product, so
it knows which quantity every response must have. Half of the clients retry a request that fails, with an idempotency key.
"""
import asyncio
import collections
import contextlib
import itertools
import os
import pathlib
import random
import secrets
import signal
import socket
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support"))
import servers

PROGRAM, CHANGES, SEED = sys.argv[1], *map(int, sys.argv[2:] + ["1000", "1"][len(sys.argv) - 2:])
HOSTS = [socket.inet_ntoa((127 << 24 | number << 22 | os.getpid()).to_bytes(4, "big")) for number in (1, 2, 3)]
TENANTS = [f"cart-{number}" for number in range(8)]
CLIENTS, PAUSE = (96, 0) if CHANGES > 10_000 else (12, 0.1)
BROKEN = OSError, EOFError, asyncio.LimitOverrunError
chance, counts, violations, tasks = random.Random(SEED), collections.Counter(), [], set()
idle = collections.defaultdict(list)


def in_background(work):
    tasks.add(task := asyncio.ensure_future(work))
    task.add_done_callback(tasks.discard)


async def read_message(reader):
    head = await reader.readuntil(b"\r\n\r\n")
    return head, await reader.readexactly(int(head.partition(b"Length: ")[2].partition(b"\r")[0] or 0))


async def http_request(host, line, body=b"", headers=""):
    """Returns the status and the body. The status is 0 if the request may have run, and None if it never left."""
    try:
        reader, writer = idle[host].pop() if idle[host] else await asyncio.open_connection(host, 8080)
    except OSError:
        return None, b""
    try:
        writer.write(f"{line} HTTP/1.1\r\n{headers}Content-Length: {len(body)}\r\n\r\n".encode() + body)
        head, response = await read_message(reader)
        idle[host].append((reader, writer))
        return int(head[9:12]), response
    except BROKEN:
        writer.close()
        return 0, b""


async def read_frame(reader):
    return await reader.readexactly(int.from_bytes(await reader.readexactly(8), "little"))


def write_frame(writer, message):
    if not writer.is_closing():
        writer.write(len(message).to_bytes(8, "little") + message)


class Proxy:
    """The address that a member publishes for its tenants. It harms about one message in twenty."""
    seen = collections.deque([b""], 50)

    def __init__(self, host):
        self.host = host

    async def deliver(self, message, delay):
        """On a separate connection, perhaps to another member or long after its request has ended."""
        await asyncio.sleep(delay)
        with contextlib.suppress(*BROKEN):
            reader, writer = await asyncio.open_connection(random.choice([self.host, random.choice(HOSTS)]), 9946)
            with contextlib.closing(writer):
                write_frame(writer, message)
                await read_frame(reader)

    async def forward(self, reader, writer):
        later = asyncio.get_running_loop().call_later
        with contextlib.suppress(*BROKEN, asyncio.CancelledError), contextlib.closing(writer):
            while True:
                message, harm = await read_frame(reader), random.randrange(200)
                counts["harmed"] += harm < 9
                other = random.choice(self.seen)
                self.seen.append(message)
                if harm in (0, 1, 2):
                    in_background(self.deliver(message, random.choice([0, 0.1, 3, random.uniform(0, 20)])))
                if harm in (3, 4):
                    later(random.uniform(0, 3), write_frame, writer, message)
                if harm == 5:
                    return
                damaged = message[:(place := random.randrange(len(message) + 1))] + os.urandom(1) + message[place + 1:]
                write_frame(writer, {2: b"", 4: b"", 6: other, 7: damaged, 8: os.urandom(80)}.get(harm, message))

    async def handle_connection(self, reader, writer):
        with contextlib.suppress(*BROKEN, asyncio.CancelledError), contextlib.closing(writer):
            far_reader, far_writer = await asyncio.open_connection(self.host, 9946)
            await asyncio.gather(self.forward(reader, far_writer), self.forward(far_reader, writer))


class Client:
    """For each tenant it knows the least and the greatest quantity that its product may have."""
    reads_are_checked = True

    def __init__(self, number):
        self.product, self.has_keys = f"p{number}".encode(), number % 2
        self.least, self.most = collections.Counter(), collections.Counter()

    def check_quantity(self, tenant, quantity, what):
        if not self.least[tenant] <= quantity <= self.most[tenant]:
            counts["lost" if quantity < self.least[tenant] else "doubled"] += 1
            violations.append(f"{what}: {self.product} of {tenant} is {quantity}, and not {self.least[tenant]} to {self.most[tenant]}")
            self.most[tenant] = quantity
        self.least[tenant] = quantity

    async def add(self, tenant):
        headers = f"Idempotency-Key: {secrets.token_hex(6)}\r\n" if self.has_keys else ""
        self.most[tenant] += 1
        while True:
            status, response = await http_request(random.choice(HOSTS), f"POST /{tenant}", self.product, headers)
            if status == 200:
                counts["acknowledged"] += 1
                self.least[tenant] += 1
                return self.check_quantity(tenant, int(response), "a change")
            counts["failed"] += status is not None
            if status is not None and not self.has_keys:  # It may still be applied, so the client continues with another product.
                self.product, self.least, self.most = self.retire()
                return
            await asyncio.sleep(0.05)

    def retire(self):
        former = Client(0)
        former.product, former.least, former.most = self.product, self.least, self.most
        clients.append(former)
        return self.product + b"+", collections.Counter(), collections.Counter()

    def check_cart(self, tenant, cart):
        quantities = dict(line.split() for line in cart.splitlines())
        if b"trouble" in quantities:
            violations.append(f"a rejected change is in {tenant}")
        self.check_quantity(tenant, int(quantities.get(self.product, 0)), "a read")

    async def run(self, is_over):
        while not is_over():
            tenant, kind = random.choice(TENANTS), random.randrange(100)
            if kind == 0:
                await http_request(random.choice(HOSTS), f"POST /{tenant}", b"trouble")
            elif kind < 10:
                was_checked = Client.reads_are_checked
                status, cart = await http_request(random.choice(HOSTS), f"GET /{tenant}")
                if status == 200 and was_checked and Client.reads_are_checked:
                    counts["reads"] += 1
                    self.check_cart(tenant, cart)
            else:
                await self.add(tenant)
            if PAUSE:
                await asyncio.sleep(PAUSE)


def start(host):
    members[host] = servers.start(cleanup, [PROGRAM, host, "8080", f"{host}:8081"], stderr=log, env={
        "LIFERING_NAME": host, "LIFERING_CLUSTER": "carts", "LIFERING_BIND": f"{host}:7946",
        "LIFERING_JOIN": ",".join(HOSTS), "LIFERING_KEY_FILE": str(key), "DATABASE": database.address})


def inject(fault):
    host = chance.choice(HOSTS)
    print(f"after {counts['acknowledged']} changes: {fault}", flush=True)
    if fault in ("kill", "rollout"):
        for each in HOSTS if fault == "rollout" else [host]:
            members[each].send_signal(signal.SIGKILL if fault == "kill" else signal.SIGTERM)
            assert members[each].wait(servers.PATIENCE) in (0, 1, -signal.SIGKILL), "a process has crashed"
            start(each)
            time.sleep(3)
    elif fault in ("freeze", "wipe"):
        members[host].send_signal(signal.SIGSTOP)
        if fault == "wipe":  # The paused member resumes as a second holder.
            Client.reads_are_checked = False
            database.query("DELETE FROM lifering_leases")
        time.sleep(chance.choice([1.2, 5]))
        members[host].send_signal(signal.SIGCONT)
        time.sleep(20 if fault == "wipe" else 0)
        Client.reads_are_checked = True
    elif fault == "crash of the database":
        database.process.send_signal(signal.SIGQUIT)
        database.process.wait()
        database.start()
    else:
        lock = "LOCK lifering_tenants" if fault == "locked table" else "SELECT FROM lifering_tenants WHERE key < 'cart-3' FOR UPDATE"
        database.query(f"{lock}; SELECT pg_sleep({chance.choice([3, 6])})")


async def progress(more):
    goal, deadline = counts["acknowledged"] + more, time.monotonic() + servers.PATIENCE
    while counts["acknowledged"] < goal:
        assert time.monotonic() < deadline, "the service has not recovered"
        await asyncio.sleep(0.1)


async def main():
    for host in HOSTS:
        await asyncio.start_server(Proxy(host).handle_connection, host, 8081)
        start(host)
    faults = ["kill", "freeze", "rollout", "crash of the database", "locked table", "locked rows", "wipe"]
    chance.shuffle(faults)
    is_over = False
    running = asyncio.gather(*[each.run(lambda: is_over) for each in clients])
    for injected, fault in enumerate(itertools.cycle(faults)):
        await progress(CHANGES // 30)
        if violations or injected >= len(faults) and counts["acknowledged"] >= CHANGES:
            break
        await asyncio.to_thread(inject, fault)
    is_over = True
    await running

    # From here on, state must survive only in the database.
    for host in HOSTS:
        assert members[host].poll() is None, "a process has exited unexpectedly"
        members[host].kill()
        members[host].wait()
    start(HOSTS[0])
    for tenant in TENANTS:
        deadline = time.monotonic() + servers.PATIENCE
        while (response := await http_request(HOSTS[0], f"GET /{tenant}"))[0] != 200:
            assert time.monotonic() < deadline, response
            await asyncio.sleep(0.05)
        for each in clients:
            each.check_cart(tenant, response[1])


def verify_the_checker():
    for quantity in 1, 3:
        probe = Client(0)
        probe.least["cart"] = probe.most["cart"] = 2
        probe.check_cart("cart", b"p0 %d\n" % quantity)
    assert len(violations) == 2 and counts["lost"] == counts["doubled"] == 1
    violations.clear()
    counts.clear()


verify_the_checker()
with contextlib.ExitStack() as cleanup:
    database, members, clients = servers.Postgres(cleanup), {}, [Client(number) for number in range(CLIENTS)]
    key = pathlib.Path(database.directory, "key")
    key.touch(0o600)
    key.write_text(secrets.token_hex(32))
    log = cleanup.enter_context(open(key.with_name("log"), "a+"))
    try:
        asyncio.run(main())
        assert not violations, violations[:10]
    except BaseException:
        log.seek(0)
        print(*log.readlines()[-60:], sep="")
        raise
    finally:
        print(f"{counts['acknowledged']} changes were acknowledged, of which {counts['lost']} are lost and {counts['doubled']} doubled; "
              f"{counts['failed']} requests failed, {counts['reads']} reads were checked, and the proxy harmed {counts['harmed']} messages")
