"""examples/services/tenant_service as three processes, with a dedicated PostgreSQL server.

    python3 tenant_service_test.py PROGRAM DIRECTORY_OF_GENERATED_MODULES [CASE...]

The lease is long, so that a busy machine doesn't make it expire unexpectedly.
"""
import concurrent.futures
import contextlib
import fcntl
import itertools
import os
import pathlib
import queue
import secrets
import socket
import subprocess
import sys
import tempfile
import threading
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
from servers import HOST, PATIENCE, Postgres, freeze, start, unread_bytes_at, wait_until

PROGRAM, MODULES = sys.argv[1:3]
SOURCES = pathlib.Path(__file__).resolve().parents[2] / "examples/services/tenant_service"
TENANTS = [f"tenant-{number}" for number in range(60)]

sys.path.insert(0, MODULES)
os.environ["GRPC_ENABLE_FORK_SUPPORT"] = "0"  # Child processes don't inherit our channels.
os.environ["no_grpc_proxy"] = f"127.0.0.1,{HOST}"
try:
    import grpc
    from tenant_pb2 import AddRequest, ListRequest, TakeRequest
    from tenant_pb2_grpc import TenantsStub
except ImportError as error:
    sys.exit(f"SKIPPED: {error}; install python3-grpcio and python3-protobuf")


def in_background(function, *arguments):
    """Returns a future. Its thread doesn't keep a failed test from ending."""
    future = concurrent.futures.Future()

    def run():
        try:
            future.set_result(function(*arguments))
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def is_healthy(channel, **options):
    """Calls gRPC's health service. The request is empty, and the response's only field is 1 for SERVING."""
    return channel.unary_unary("/grpc.health.v1.Health/Check")(b"", timeout=PATIENCE, **options) == b"\x08\x01"


class Database(Postgres):
    def __init__(self, cleanup):
        super().__init__(cleanup)
        self.query((SOURCES / "schema.sql").read_text())

    def items(self, tenant):
        return set(self.query(f"SELECT items FROM tenants WHERE name = '{tenant}'").split())


class DelayingProxy:
    """Stands between one member and PostgreSQL, and holds back the first statement that contains `marker`.

    To the database that looks as if the member had stalled after its last check of the lease."""

    def __init__(self, database, cleanup):
        self.marker = None
        self.is_holding, self.may_pass, self.response = threading.Event(), threading.Event(), queue.Queue()
        directory = cleanup.enter_context(tempfile.TemporaryDirectory(dir="/tmp"))
        self.address = database.address_in(directory)
        listener = cleanup.enter_context(socket.socket(socket.AF_UNIX))
        listener.bind(f"{directory}/.s.PGSQL.5432")
        listener.listen()
        in_background(self.accept, listener, f"{database.directory}/.s.PGSQL.5432")

    def accept(self, listener, path):
        while True:
            client, server, was_held = listener.accept()[0], socket.socket(socket.AF_UNIX), threading.Event()
            server.connect(path)
            in_background(self.forward_statements, client, server, was_held)
            in_background(self.forward_responses, server, client, was_held)

    def forward_statements(self, client, server, was_held):
        while data := client.recv(65536):
            if self.marker and self.marker in data and not self.is_holding.is_set():
                self.is_holding.set()
                self.may_pass.wait()
                was_held.set()
            server.sendall(data)

    def forward_responses(self, server, client, was_held):
        while data := server.recv(65536):
            if was_held.is_set():
                self.response.put(data)
            client.sendall(data)

    def let_pass(self):
        """Delivers the statement, and returns PostgreSQL's response up to its message ReadyForQuery."""
        self.may_pass.set()
        response = b""
        while not response.endswith(b"Z\0\0\0\5I"):
            response += self.response.get(timeout=PATIENCE)
        return response


class Member:
    def __init__(self, name, database_address, arguments, key_file):
        self.name, self.lines = name, queue.Queue()
        self.process = subprocess.Popen([PROGRAM, name, "127.0.0.1:0", "127.0.0.1:0", database_address, *arguments],
                                        stdout=subprocess.PIPE, text=True, env={**os.environ, "LIFERING_KEY_FILE": key_file})
        in_background(lambda: [self.lines.put(line) for line in self.process.stdout])

    def connect(self):
        _, self.gossip, _, self.address = self.lines.get(timeout=PATIENCE).split()
        self.channel = grpc.insecure_channel(self.address)
        self.service = TenantsStub(self.channel)

    def is_healthy(self):
        return is_healthy(self.channel)

    def wait_until_ready(self):
        assert self.lines.get(timeout=PATIENCE) == "ready\n"

    def add(self, tenant, item, durable=True):
        return self.service.Add(AddRequest(tenant=tenant, item=item, durable=durable), timeout=PATIENCE).holder

    def list(self, tenant, **options):
        return self.service.List(ListRequest(tenant=tenant), timeout=PATIENCE, **options)

    def take(self, tenant, **options):
        return self.service.Take.future(TakeRequest(tenant=tenant), timeout=PATIENCE, **options)

    def threads(self):
        return len(os.listdir(f"/proc/{self.process.pid}/task"))


class Load:
    """Adds items through all members in turn, and never retries a call. As a load balancer would, it stops calling a member before that is stopped."""

    def __init__(self, members):
        self.added = {tenant: set() for tenant in TENANTS}
        self.holders, self.numbers, self.callers = set(), itertools.count(), {}
        for member in members:
            self.begin(member)

    def begin(self, member):
        must_end = threading.Event()
        self.callers[member] = must_end, [in_background(self.call, member, must_end) for _ in range(3)]

    def end(self, member):
        """Raises the error of a failed call."""
        must_end, callers = self.callers.pop(member)
        must_end.set()
        for caller in callers:
            caller.result(PATIENCE)

    def call(self, member, must_end):
        while not must_end.wait(0.01):
            number = next(self.numbers)
            tenant, item = TENANTS[number % len(TENANTS)], f"item-{number}"
            self.holders.add(member.add(tenant, item, durable=False))
            self.added[tenant].add(item)

    def wait_for_calls(self, count):
        total = lambda: sum(map(len, self.added.values()))
        goal = total() + count
        wait_until(lambda: total() >= goal, f"{count} more calls have succeeded")


class TenantService(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cleanup = contextlib.ExitStack()
        cls.addClassCleanup(cleanup.close)
        cls.database = Database(cleanup)
        cls.key_file = cleanup.enter_context(tempfile.NamedTemporaryFile("w"))
        print(secrets.token_hex(32), file=cls.key_file, flush=True)

    def setUp(self):
        self.cleanup = contextlib.ExitStack()
        self.addCleanup(self.cleanup.close)
        if self.database.process.poll() is not None:  # A test has failed during its outage.
            self.database.start()
        self.database.query("TRUNCATE tenants; DROP TABLE IF EXISTS lifering_leases")
        self.control = self.cleanup.enter_context(tempfile.TemporaryDirectory(dir="/tmp")) + "/control"

    def control_request(self, request):
        with socket.socket(socket.AF_UNIX) as connection:
            connection.connect(self.control)
            connection.sendall(f"{request} HTTP/1.0\r\nContent-Length: 0\r\n\r\n".encode())
            return connection.makefile().read()

    def start(self, name, *arguments, database=None):
        member = Member(name, (database or self.database).address, [*arguments, "--lease", "8000"], self.key_file.name)
        self.cleanup.callback(member.process.wait)
        self.cleanup.callback(member.process.kill)
        member.connect()
        return member

    def start_three(self, *options_of_a, database_of_c=None):
        a = self.start("a", *options_of_a)
        b = self.start("b", a.gossip)
        c = self.start("c", a.gossip, database=database_of_c)
        for member in a, b, c:
            member.wait_until_ready()
        return [a, b, c]

    def stop(self, member):
        member.process.terminate()
        self.assertEqual(member.process.wait(PATIENCE), 0)

    def test_member_with_a_duplicate_name_waits_for_that_name(self):
        first = self.start("a")
        first.wait_until_ready()
        peer = self.start("b", first.gossip)
        peer.wait_until_ready()
        second = self.start("a", first.gossip, peer.gossip)
        self.assertRaises(queue.Empty, second.lines.get, timeout=2)
        self.assertEqual((first.is_healthy(), second.is_healthy()), (True, False))
        self.stop(first)
        second.wait_until_ready()

    def test_rolling_restart_fails_no_call_and_loses_no_update(self):
        members = self.start_three()
        load = Load(members)
        for _ in range(3):
            load.wait_for_calls(2 * len(TENANTS))
            old = members.pop(0)
            load.end(old)
            self.stop(old)
            load.wait_for_calls(len(TENANTS))
            members.append(self.start(old.name, members[0].gossip))
            members[-1].wait_until_ready()
            load.begin(members[-1])
        load.wait_for_calls(len(TENANTS))
        for member in members:
            load.end(member)

        self.assertEqual(load.holders, {"a", "b", "c"})
        for tenant in TENANTS:
            self.assertEqual(set(members[0].list(tenant).items), load.added[tenant])
        for member in members:
            self.stop(member)
        self.assertEqual(set(self.database.query("SELECT items FROM tenants").split()), set().union(*load.added.values()))

    def test_grpc_health_check_fails_before_the_member_runs(self):
        """gRPC's health service starts with SERVING. A full pipe holds the program where it prints its addresses."""
        reader, writer = os.pipe()
        for end in reader, writer:
            self.cleanup.callback(os.close, end)
        os.write(writer, bytes(fcntl.fcntl(writer, fcntl.F_GETPIPE_SZ)))
        start(self.cleanup, [PROGRAM, "a", "127.0.0.1:0", f"{HOST}:50051", self.database.address], stdout=writer)
        channel = self.cleanup.enter_context(grpc.insecure_channel(f"{HOST}:50051"))
        wait_until(lambda: not is_healthy(channel, wait_for_ready=True), "a reports NOT_SERVING")

    def test_grpc_health_check_fails_while_the_member_has_no_lease_or_is_draining(self):
        self.database.stop()
        a = self.start("a", "--control", self.control)
        self.assertFalse(a.is_healthy())
        self.database.start()
        wait_until(a.is_healthy, "a has its lease")
        self.control_request("POST /drain")
        wait_until(lambda: not a.is_healthy(), "a is draining")
        self.control_request("POST /leave")
        self.assertEqual(a.process.wait(PATIENCE), 0)

    def test_calls_to_a_hung_holder_block_no_thread_and_writes_are_not_retried_after_it_crashes(self):
        a, _, c = self.start_three()
        tenant = next(tenant for tenant in TENANTS if a.add(tenant, "first") == "c")
        a.add(tenant, "second")
        self.assertEqual(a.take(tenant).result().item, "first")
        a.add(tenant, "third")
        threads = a.threads()

        freeze(c.process, True)
        take = a.take(tenant)
        add = a.service.Add.future(AddRequest(tenant=tenant, item="in doubt"), timeout=PATIENCE)
        # On a busy machine, a may declare c failed and close the connection before we have looked at it.
        wait_until(lambda: add.done() or any(unread_bytes_at(c.address)), "the call has reached c")
        lists = [a.service.List.future(ListRequest(tenant=tenant), timeout=PATIENCE) for _ in range(200)]
        self.assertRaises(grpc.RpcError, a.list, "")  # This comes after the 200 on one connection.
        self.assertLess(a.threads(), threads + 50)
        c.process.kill()

        for change in take, add:
            self.assertEqual(change.code(), grpc.StatusCode.UNAVAILABLE)
            self.assertIn("the call to member c was interrupted", change.details())
            self.assertNotIn("lifering-not-executed", dict(change.trailing_metadata()))
        for each in lists:  # On a busy machine the takeover may exceed the 15 s for which a retries a call.
            self.assertTrue(each.exception() or each.result().items == ["second", "third"])
        self.assertEqual(a.list(tenant).items, ["second", "third"])

    def test_items_in_memory_survive_an_outage_of_the_database(self):
        get = lambda path: self.control_request(f"GET {path}")
        members = self.start_three("--control", self.control)
        holders = {tenant: members[0].add(tenant, "anvil", durable=False) for tenant in TENANTS}
        for tenant in TENANTS[:10]:
            wait_until(lambda: f'"owner":"{holders[tenant]}"' in get(f"/owner?key={tenant}"), "/owner reports the holder")
        self.database.stop()
        wait_until(lambda: '"stage":"paused"' in get("/held"), "the lease has expired")
        self.assertIn('"ready":true', get("/ready"))
        self.database.start()
        for member in members:
            self.stop(member)
        self.assertEqual(self.database.query("SELECT count(*) FROM tenants WHERE items = E'anvil\\n'"), str(len(TENANTS)))

    def test_durable_items_survive_a_kill(self):
        a, b, c = self.start_three()
        wait_until(lambda: "c" in {a.add(tenant, "before") for tenant in TENANTS}, "c holds a tenant")
        c.process.kill()
        c.process.wait()
        for tenant in TENANTS:
            a.list(tenant)  # A change that is sent before a has seen the connection break would be in doubt.
            self.assertIn(a.add(tenant, "after"), ("a", "b"))
            self.assertEqual(b.list(tenant).items, ["after", "before"])

    def stall_c(self, marker):
        """Freezes c while its statement with this marker is on the way, and lets a successor write the tenant's row.
        Returns the database's response to the late statement."""
        proxy = DelayingProxy(self.database, self.cleanup)
        a, _, c = self.start_three(database_of_c=proxy)
        proxy.marker = marker
        for number in itertools.count():  # Only the calls for c's tenants reach the proxy.
            tenant = f"tenant-{number}"
            late_call = in_background(c.add, tenant, "late")
            wait_until(lambda: late_call.done() or proxy.is_holding.is_set(), "the call has reached the database")
            if proxy.is_holding.is_set():
                break
            late_call.result()
        freeze(c.process, True)
        wait_until(lambda: not a.service.List.future(ListRequest(tenant=tenant)).exception(), "c has a successor")
        self.assertIn(a.add(tenant, "successor"), ("a", "b"))
        response = proxy.let_pass()
        self.assertIn("successor", self.database.items(tenant))

        # When c wakes, its call fails, unless it was still waiting for the tenant and can be retried.
        freeze(c.process, False)
        if late_call.exception(PATIENCE):
            c.add(tenant, "late")
        self.assertEqual(self.database.items(tenant), {"late", "successor"})
        return response

    def test_database_rejects_the_write_of_a_stalled_holder(self):
        self.assertIn(b"INSERT 0 0\0", self.stall_c(b"UPDATE SET items"))

    def test_database_ignores_a_stalled_members_late_acquire_after_a_new_holder_took_over(self):
        self.assertIn(b"INSERT 0 0\0", self.stall_c(b"INSERT INTO tenants"))

    def test_holder_reloads_the_tenant_after_a_rejected_write(self):
        a = self.start("a")
        a.add("acme", "first")
        self.database.query("UPDATE tenants SET token = token + 1, items = items || E'foreign\\n'")
        self.assertRaises(grpc.RpcError, a.add, "acme", "refused")
        a.add("acme", "second")
        self.assertEqual(self.database.items("acme"), {"first", "foreign", "second"})

    def test_releasing_a_tenant_rewrites_its_row_if_the_database_lost_it_or_rolled_it_back(self):
        a = self.start("a")
        for tenant in "missing", "old":
            a.add(tenant, "before")
        self.database.query("DELETE FROM tenants WHERE name = 'missing'; UPDATE tenants SET token = 1, version = 0, items = ''")
        for tenant in "missing", "old":
            a.add(tenant, "after", durable=False)
        self.stop(a)
        for tenant in "missing", "old":
            self.assertEqual(self.database.items(tenant), {"before", "after"})

    def test_stream_delivers_updates_from_the_holder_and_ends_when_the_tenant_moves(self):
        a, _, c = self.start_three()
        tenant = next(tenant for tenant in TENANTS if a.add(tenant, "first") == "c")
        watch_at_a = lambda: a.service.Watch(ListRequest(tenant=tenant), timeout=PATIENCE)
        self.assertEqual(watch_at_a().code(), grpc.StatusCode.FAILED_PRECONDITION)
        wait_until(lambda: watch_at_a().details() == c.address, "a knows the holder")
        self.assertEqual(a.service.Watch(ListRequest(), timeout=PATIENCE).code(), grpc.StatusCode.INVALID_ARGUMENT)
        stream = c.service.Watch(ListRequest(tenant=tenant), timeout=PATIENCE)
        self.assertEqual(next(stream).items, ["first"])
        a.add(tenant, "second", durable=False)
        self.assertEqual(next(stream).items, ["first", "second"])
        self.stop(c)
        self.assertIn("the tenant is moving", stream.details())
        self.assertEqual(a.list(tenant).items, ["first", "second"])

    def test_invalid_names_and_forwarding_loops_are_rejected_and_the_example_client_works(self):
        a, _, _ = self.start_three()

        def error_of(call, *arguments, **options):
            try:
                call(*arguments, **options)
            except grpc.RpcError as error:
                return error.details()
            return ""

        for name in "", "two\nlines", "null\0character", "x" * 257:
            self.assertIn("1 to 256 bytes", error_of(a.add, name, "item"))
            self.assertIn("1 to 256 bytes", error_of(a.add, "acme", name))
        calls = [a.take(tenant, metadata=[("lifering-forwarded", "1")] * 16) for tenant in TENANTS]
        rejected = next(call for call in calls if call.exception())
        self.assertIn("too many times", rejected.details())
        self.assertIn("lifering-not-executed", dict(rejected.trailing_metadata()))
        printed = subprocess.check_output([sys.executable, "-B", f"{MODULES}/client.py", a.address, "acme", "anvil"], text=True)
        self.assertRegex(printed, "^acme is held by [abc]: anvil\n$")


unittest.main(argv=[sys.argv[0], *sys.argv[3:]], verbosity=2, warnings="ignore")
