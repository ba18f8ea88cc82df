"""Takes the shop through a scale-out, a rolling restart, a crash, a pause and a partition, under constant load. It needs root.

    shop_faults_test.py SHOP [--quiet-machine]

It fails if a write is lost or applied twice, if a read is stale for longer than the expiry, if a stream misses the latest version,
or if a graceful change fails a request. With --quiet-machine, the load is twice as high, and each stream must also be up to
date within the expiry, plus half a second for the reload. It prints the table of measurements.md.

A write repairs a stale cart, so each customer writes only briefly, and is then only read for twice the expiry. A few customers of
one member write all the time, which gives the balancer something to move. One customer has several clients that never pause,
and slow queries. The rows of others are deleted behind their owners, and must not come back.
"""
import asyncio
import collections
import contextlib
import dataclasses
import itertools
import json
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
        self.hot = list(itertools.islice(shops.customers_of("shop-1"), 6))
        self.events = {customer: [] for customer in self.hot + CUSTOMERS[::4]}  # Times and versions.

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
        try:
            async with self.connect("POST /cart/anvil" if is_write else "GET /cart", customer) as reader:
                request.response = (await asyncio.wait_for(reader.read(), PATIENCE)).decode()
        except OSError as error:
            request.response = repr(error)
        if found := re.match(r"HTTP/1.0 200.*version (\d+)", request.response, re.S):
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

    async def follow(self, customer):
        """Reconnects when the stream closes, or has missed two heartbeats."""
        while True:
            with contextlib.suppress(OSError):
                async with self.connect("GET /cart/events", customer) as reader, asyncio.timeout(5) as timeout:
                    while (line := await reader.readline()).endswith(b"\n"):
                        timeout.reschedule(now() + 5)
                        if line.startswith(b"data:"):
                            self.events[customer].append((now(), json.loads(line[5:])["version"]))
            await asyncio.sleep(0.05)

    async def run_during(self, work):
        streams = [asyncio.create_task(self.follow(customer)) for customer in self.events]
        async with asyncio.TaskGroup() as tasks:
            working, readers = tasks.create_task(asyncio.to_thread(work)), itertools.cycle(CUSTOMERS)
            for client in [self.write_after_deletions] + 32 * [self.write_without_pause]:
                tasks.create_task(client(working))
            while not working.done():
                writer = CUSTOMERS[int(now() / (2 * EXPIRY) % 1 * len(CUSTOMERS)) - random.randrange(4)]
                for request in (True, writer), (random.random() < 0.7, random.choice(self.hot)), (False, next(readers)), (False, next(readers)):
                    tasks.create_task(self.send(*request))
                await asyncio.sleep(0.006 if IS_QUIET else 0.012)
        stored = self.shops.anvils()
        behind = lambda: [customer for customer, seen in self.events.items() if not seen or seen[-1][1] < stored[customer]]
        await asyncio.to_thread(eventually, lambda: not behind(), lambda: f"these streams lack the latest version: {behind()}")
        for stream in streams:
            stream.cancel()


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


def delays(history, events):
    """Returns how stale each read was, and how long each write took to reach its stream, as pairs of the write's time and seconds."""
    writes = collections.defaultdict(list)
    for each in history:
        writes[each.customer] += [(each.ended, each.version)] if each.is_write and each.version else []
    written, streamed = ({customer: first_times(seen) for customer, seen in source.items()} for source in (writes, events))
    missed = [(written[each.customer][each.version + 1], each.began) for each in history if not each.is_write and each.version is not None]
    return ([(at, began - at) for at, began in missed if at < began],
            [(at, streamed[customer][version] - at) for customer in events for at, version in writes[customer]])


def check_that_the_checks_can_fail():
    first, second = Request(True, "a", 0, 1, 1), Request(True, "a", 2, 3, 2)
    assert [any(wrong_carts([first, second], {"a": anvils})) for anvils in (1, 2, 3)] == [True, False, True]
    assert any(wrong_carts([first, first], {"a": 1}))
    assert delays([first, second, Request(False, "a", 20, 21, 1)], {"a": [(5, 1)]}) == ([(3, 17)], [(1, 4), (3, math.inf)])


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
            ended, begun = now(), list(clients.history)
            eventually(lambda: not is_graceful or all(each.response for each in begun), lambda: "a request got no response")
            periods.append((title, is_graceful, began, ended, sum(shops.metric(name, "balancer_claims") for name in shops.running)))

    asyncio.run(clients.run_during(operate))
    violations = list(wrong_carts(clients.history, shops.anvils()))
    measured = delays(clients.history, clients.events)
    print("| Event | Requests | Failed | Longest stale read | Longest stream delay | Segments that the balancer has moved |")
    for title, is_graceful, began, ended, claims in periods:
        requests = [each for each in clients.history if began <= each.began < ended]
        failed = [each for each in requests if each.version is None]
        stale, delay = (max([0, *(seconds for at, seconds in pairs if began <= at < ended)]) for pairs in measured)
        print(f"| {title} | {len(requests):,} | {len(failed):,} | {stale:.1f} s | {delay:.1f} s | {claims:.0f} |")
        if is_graceful and failed:
            violations.append(f"{title}: requests failed, such as {failed[0]}")
        if stale > EXPIRY + CLOCK_RESOLUTION or IS_QUIET and delay > EXPIRY + 0.5:
            violations.append(f"{title}: a read or a stream was stale for longer than the expiry")
    writes = [each for each in clients.history if each.is_write]
    print(f"{len(writes)} writes were sent, {sum(bool(each.version) for each in writes)} acknowledged and {shops.anvils().total()} stored.")
    return "\n".join(violations) or None


check_that_the_checks_can_fail()
namespaces.isolate("nft")
namespaces.make_bridge()
all_hosts = {f"shop-{number}": namespaces.Host(number, f"10.9.0.{number}") for number in range(1, 6)}
with Shops(sys.argv[1], all_hosts, CART_EXPIRY_MS=str(1000 * EXPIRY)) as all_shops:
    sys.exit(main(all_shops, all_hosts))
