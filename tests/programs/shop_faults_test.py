"""Takes the shop through a scale-out, a rolling restart, a crash, a pause and a partition, under constant load. It needs root.

    shop_faults_test.py SHOP [--quiet-machine]

It fails if a write is lost or applied twice, if a read is stale for longer than the expiry, or if a graceful change fails a
request. With --quiet-machine, the load is twice as high. It prints the table of measurements.md.

A write repairs a stale cart, so each customer writes only briefly, and is then only read for twice the expiry. A few customers of
one member write all the time, which gives the balancer something to move. One customer has several clients that never pause,
and slow queries. The rows of others are deleted behind their owners, and must not come back. Traders add ropes and move
them to each other, and none may be lost.
"""
import asyncio
import collections
import contextlib
import dataclasses
import itertools
import math
import random
import re
import sys
import time
from time import monotonic as now

from shops import PATIENCE, Shops, eventually
import namespaces
from servers import Relay, freeze

EXPIRY, CLOCK_RESOLUTION = 10, 0.01
IS_QUIET = "--quiet-machine" in sys.argv
CUSTOMERS = [f"customer-{number}" for number in range(200)]


@dataclasses.dataclass
class Request:
    is_write: bool
    customer: str
    began: float
    ended: float = math.inf
    version: int | None = None  # None after a failure.
    response: str = ""


class Clients:
    """They send each request to a random member, and never retry it. A slow response doesn't reduce the load."""

    def __init__(self, shops):
        self.shops, self.targets, self.history = shops, list(shops.running), []
        self.additions, self.moves = [], []  # The requests of the traders.
        self.hot = list(itertools.islice(shops.customers_of("shop-1"), 6))

    def all_requests(self):
        return self.history + self.additions + self.moves

    @contextlib.asynccontextmanager
    async def connect(self, line, customer):
        reader, writer = await asyncio.open_connection(self.shops.ips[random.choice(list(self.targets))], 8080)
        with contextlib.closing(writer):
            writer.write(f"{line} HTTP/1.0\r\nX-Tenant: {customer}\r\n\r\n".encode())
            yield reader

    async def send(self, is_write, customer, is_recorded=True):
        request = Request(is_write, customer, now())
        if is_recorded:
            self.history.append(request)
        return await self.complete(request, "POST /cart/anvil" if is_write else "GET /cart")

    async def complete(self, request, line):
        try:
            async with self.connect(line, request.customer) as reader:
                request.response = (await asyncio.wait_for(reader.read(), PATIENCE)).decode()
        except OSError as error:
            request.response = repr(error)
        if found := re.match(r"HTTP/1.[01] 200.*version (\d+)", request.response, re.S):
            request.version, request.ended = int(found[1]), now()
        return request.version

    async def write_without_pause(self, working):
        while not working.done():
            if not await self.send(True, "busy"):
                await asyncio.sleep(0.1)

    async def write_after_deletions(self, working):
        """The history has only the write after the deletion, so an anvil that comes back is one too many."""
        while not working.done():
            customer = f"deleted-{time.monotonic_ns()}"
            if await self.send(True, customer, is_recorded=False):
                await asyncio.to_thread(self.shops.delete_rows, customer)
                await self.send(True, customer)
            await asyncio.sleep(1)

    async def trade(self, working):
        while not working.done():
            giver, recipient = (f"trader-{number}" for number in random.sample(range(6), 2))
            self.additions.append(addition := Request(True, giver, now()))
            if await self.complete(addition, "POST /cart/rope"):
                self.moves.append(move := Request(True, giver, now()))
                await self.complete(move, f"POST /cart/rope/move/{recipient}")
            await asyncio.sleep(0.2)

    async def run_during(self, work):
        async with asyncio.TaskGroup() as tasks:
            working, readers = tasks.create_task(asyncio.to_thread(work)), itertools.cycle(CUSTOMERS)
            for client in [self.write_after_deletions] + 3 * [self.trade] + 32 * [self.write_without_pause]:
                tasks.create_task(client(working))
            while not working.done():
                writer = CUSTOMERS[int(now() / (2 * EXPIRY) % 1 * len(CUSTOMERS)) - random.randrange(4)]
                for request in (True, writer), (random.random() < 0.7, random.choice(self.hot)), (False, next(readers)), (False, next(readers)):
                    tasks.create_task(self.send(*request))
                await asyncio.sleep(0.006 if IS_QUIET else 0.012)


def wrong_carts(history, stored):
    """Each write adds one anvil and one version."""
    for customer in {each.customer for each in history}:
        versions = [each.version for each in history if each.is_write and each.customer == customer]
        acknowledged = [each for each in versions if each]
        if len(set(acknowledged)) < len(acknowledged) or not max(acknowledged, default=0) <= stored[customer] <= len(versions):
            yield f"{customer} has {stored[customer]} anvils after {len(versions)} writes, of which {len(acknowledged)} were acknowledged"


def first_times(observations):
    """For each version, when it or a later one was first observed. The observations are times and versions."""
    times = []
    for at, version in sorted(observations):
        times += [at] * (version + 1 - len(times))
    return collections.defaultdict(lambda: math.inf, enumerate(times))


def stale_reads(history):
    """Returns the time of the write that each stale read has missed, and how many seconds later the read began."""
    writes = collections.defaultdict(list)
    for each in history:
        writes[each.customer] += [(each.ended, each.version)] if each.is_write and each.version else []
    written = {customer: first_times(seen) for customer, seen in writes.items()}
    missed = [(written[each.customer][each.version + 1], each.began) for each in history if not each.is_write and each.version is not None]
    return [(at, began - at) for at, began in missed if at < began]


def check_that_the_checks_can_fail():
    first, second = Request(True, "a", 0, 1, 1), Request(True, "a", 2, 3, 2)
    assert [any(wrong_carts([first, second], {"a": anvils})) for anvils in (1, 2, 3)] == [True, False, True]
    assert any(wrong_carts([first, first], {"a": 1}))
    assert stale_reads([first, second, Request(False, "a", 20, 21, 1)]) == [(3, 17)]


def main(shops, hosts):
    relay = Relay(shops, f"{shops.database.directory}/.s.PGSQL.5432", at=(namespaces.NODE, 0))
    relay.delays_at = b"busy"  # Without a round trip for each load, a former owner would win enough races.
    shops.variables["DATABASE"] = shops.database.address_in(namespaces.NODE, relay.port)
    shops.launch("shop-1", "shop-2", "shop-3")
    shops.before_each_update("IF NEW.customer = 'busy' THEN PERFORM pg_sleep(0.01); END IF")
    clients, periods = Clients(shops), []

    def launch(*names):
        shops.launch(*names)
        clients.targets += names

    def rolling_restart():
        for name in hosts:
            clients.targets.remove(name)
            shops.stop(name)
            launch(name)

    def crash():
        clients.targets.remove("shop-2")
        shops.running.pop("shop-2").kill()
        shops.wait_for_one_ring()
        time.sleep(5)
        launch("shop-2")

    def pause():
        freeze(shops.running["shop-3"], True)
        time.sleep(10)
        freeze(shops.running["shop-3"], False)

    def partition():
        """The clients and the database reach both sides."""
        others = "{" + ", ".join(shops.ips[f"shop-{number}"] for number in (1, 2, 3)) + "}"
        rules = f"ip saddr {others} drop", f"ip daddr {others} drop"
        with hosts["shop-4"].firewall(*rules), hosts["shop-5"].firewall(*rules):
            time.sleep(20)

    def operate():
        for title, step, is_graceful in [
                ("Only the balancer", lambda: time.sleep(15), True), ("Scale-out by two members", lambda: launch("shop-4", "shop-5"), True),
                ("Rolling restart", rolling_restart, True), ("Crash and restart", crash, False), ("Pause of 10 s", pause, False),
                ("Partition of 20 s", partition, False)]:
            began = now()
            step()
            shops.wait_for_one_ring()
            time.sleep(EXPIRY)
            # The next fault must not fail a request of this period.
            ended, begun = now(), clients.all_requests()
            eventually(lambda: not is_graceful or all(each.response for each in begun), lambda: "a request got no response")
            periods.append((title, is_graceful, began, ended, sum(shops.metric(name, "balancer_claims") for name in shops.running)))

    asyncio.run(clients.run_during(operate))
    violations = list(wrong_carts(clients.history, shops.anvils()))
    ropes = int(shops.database.query("SELECT sum(quantity) FROM cart_items WHERE product = 'rope'"))
    added = sum(bool(each.version) for each in clients.additions)
    if not added <= ropes <= len(clients.additions):
        violations.append(f"the traders have {ropes} ropes after {len(clients.additions)} additions, of which {added} were acknowledged")
    measured = stale_reads(clients.history)
    print("| Event | Requests | Failed | Longest stale read | Segments that the balancer has moved |")
    for title, is_graceful, began, ended, claims in periods:
        requests = [each for each in clients.all_requests() if began <= each.began < ended]
        failed = [each for each in requests if each.version is None]
        stale = max([0, *(seconds for at, seconds in measured if began <= at < ended)])
        print(f"| {title} | {len(requests):,} | {len(failed):,} | {stale:.1f} s | {claims:.0f} |")
        if is_graceful and failed:
            violations.append(f"{title}: requests failed, such as {failed[0]}")
        if stale > EXPIRY + CLOCK_RESOLUTION:
            violations.append(f"{title}: a read was stale for longer than the expiry")
    writes = [each for each in clients.history if each.is_write]
    print(f"{len(writes)} writes were sent, {sum(bool(each.version) for each in writes)} acknowledged and {shops.anvils().total()} stored.")
    return "\n".join(violations) or None


check_that_the_checks_can_fail()
namespaces.isolate("nft")
namespaces.make_bridge()
all_hosts = {f"shop-{number}": namespaces.Host(number, f"10.9.0.{number}") for number in range(1, 6)}
with Shops(sys.argv[1], all_hosts, ["--max_connections=200"], CART_EXPIRY_MS=str(1000 * EXPIRY)) as all_shops:
    sys.exit(main(all_shops, all_hosts))
