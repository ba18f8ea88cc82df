"""examples/services/shop.cpp as three processes: how it writes, forwards, streams and shuts down.

    shop_test.py SHOP [CASE...]

The expiry is long, so that it can't hide a missing reload. shop_faults_test.py tests the shop under load.
"""
import http.client
import http.server
import itertools
import json
import pathlib
import subprocess
import sys
import threading
import time
import unittest

from shops import HOSTS, PATIENCE, Shops, eventually
from proxies import Haproxy, Nginx, fetch, is_installed, skip_without
from servers import Relay, freeze, unread_bytes_at

skip_without("haproxy", "wrk")


class Shop(unittest.TestCase):
    def setUp(self):
        self.shops = self.enterContext(Shops(sys.argv[1], CART_EXPIRY_MS="3600000"))
        self.shops.launch(*HOSTS)

    def connect(self, name="shop-1"):
        connection = http.client.HTTPConnection(HOSTS[name], 8080, timeout=PATIENCE)
        self.addCleanup(connection.close)
        connection.connect()
        return connection

    def send(self, connection, method, path, tenant, **headers):
        connection.request(method, path, headers={"X-Tenant": tenant, **headers})

    def read_response(self, connection):
        response = connection.getresponse()
        return response.status, response.read().decode()

    def exchange(self, connection, *request, **headers):
        self.send(connection, *request, **headers)
        return self.read_response(connection)

    def tenant_of(self, name):
        return next(self.shops.customers_of(name))

    def restart(self, name, **variables):
        self.shops.stop(name)
        self.shops.launch(name, **variables)

    def stream(self, name, tenant):
        """Yields the carts that a stream sends, until it closes."""
        self.send(connection := self.connect(name), "GET", "/cart/events", tenant)
        deadline = time.monotonic() + PATIENCE
        for line in connection.getresponse():
            self.assertLess(time.monotonic(), deadline)
            if line.startswith(b"data:"):
                yield json.loads(line[5:])

    def make_stale(self, tenant):
        """Adds anvils through shop-3 until the owner, shop-2, has an outdated cart in memory. Returns the latest version."""
        def attempt():
            version = self.add_behind_the_owner(tenant)
            return f"version {version} " not in self.exchange(self.connect(), "GET", "/cart", tenant)[1] and version
        return eventually(attempt)

    def add_behind_the_owner(self, tenant):
        return int(self.exchange(self.connect("shop-3"), "POST", "/cart/anvil", tenant, **{"X-Forwarded-To-Owner": "1"})[1].split()[1])

    def replace_with_a_fake(self, name, respond):
        """An agent takes the member's place. respond(request) returns its server's status, or None to close the connection."""
        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                if status := respond(self):
                    self.send_response_only(status)
                    self.end_headers()
            do_PUT = do_OPTIONS = do_GET

        self.shops.stop(name)
        server = self.enterContext(http.server.ThreadingHTTPServer((HOSTS[name], 8080), Handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        self.shops.running[name] = self.shops.start(
            [pathlib.Path(self.shops.program).with_name("lifering-agent"), "--name", name, "--cluster", "shop", "--join", HOSTS["shop-1"],
             "--bind", f"{HOSTS[name]}:7946", "--control", f"{HOSTS[name]}:7947", "--service", f"{HOSTS[name]}:8080"],
            stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.shops.wait_for_one_ring()

    def test_rolling_restart_fails_no_request_and_neither_loses_nor_repeats_an_update(self):
        gently = "function delay() return 200 end"
        print(self.shops.add_anvils_through_a_rolling_restart(200, 60, gently, [("timeout server 30s", "timeout server 120s")]))

    def test_requests_are_validated_forwarded_and_counted_and_reuse_connections(self):
        tenant, connection = self.tenant_of("shop-2"), self.connect()
        for version in range(1, 101):
            self.assertEqual(self.exchange(connection, "POST", "/cart/anvil", tenant), (200, f"version {version}\n"))
        self.assertEqual(len(unread_bytes_at(f"{HOSTS['shop-2']}:8080")), 1)
        eventually(lambda: self.shops.metric("shop-1", 'routed_calls_total{outcome="forwarded"}') > 50)
        self.assertEqual(self.exchange(connection, "PUT", "/prices/anvil/7", tenant), (200, "ok\n"))
        self.assertEqual(self.exchange(connection, "GET", "/cart", tenant)[1], f"shop-2 has version 100 of the cart of {tenant}\n100 anvil at 7\n")

        for bad in "", "two words", "x" * 65:
            self.assertEqual(self.exchange(connection, "GET", "/cart", bad)[0], 400)
        for path in "/", "/cart/", "/cart//1", "/cart/a/b", "/cart/a/1234567", "/cart/a/{number}", "/cart/a/1/", "/cart/a%20/1":
            self.assertEqual(self.exchange(connection, "PUT", path, tenant)[0], 404, path)

    def test_a_stale_cart_neither_overwrites_a_write_nor_rejects_one(self):
        tenant, connection = self.tenant_of("shop-2"), self.connect()
        version = self.make_stale(tenant)
        self.assertEqual(self.exchange(connection, "POST", "/cart/anvil", tenant), (200, f"version {version + 1}\n"))
        for age, status in (0, 200), (1, 412):
            version = self.make_stale(tenant)
            self.assertEqual(self.exchange(connection, "POST", "/cart/anvil", tenant, **{"X-If-Version": version - age})[0], status)
        self.assertEqual(self.shops.anvils()[tenant], version)

    def test_a_write_does_not_restore_a_cart_whose_rows_were_deleted(self):
        tenant, connection = self.tenant_of("shop-2"), self.connect()
        self.exchange(connection, "PUT", "/cart/anvil/5", tenant)
        self.make_stale(tenant)
        self.shops.delete_rows(tenant)
        self.assertEqual(self.exchange(connection, "POST", "/cart/anvil", tenant), (200, "version 1\n"))
        self.assertEqual(self.shops.anvils()[tenant], 1)

    def test_after_a_conflict_a_non_owner_passes_the_write_to_the_owner_unless_it_has_made_too_many_hops(self):
        tenant, query = self.tenant_of("shop-2"), self.shops.database.query
        self.add_behind_the_owner(tenant)
        query("CREATE SEQUENCE attempts; ALTER TABLE carts ADD writer text")
        self.shops.before_each_update("IF nextval('attempts') % 2 = 1 THEN RETURN NULL; END IF; NEW.writer = current_setting('application_name')")
        for hops, version, writer in (1, 2, "shop-2"), (8, 3, "shop-3"):
            self.exchange(self.connect("shop-3"), "POST", "/cart/anvil", tenant, **{"X-Forwarded-To-Owner": hops})
            self.assertEqual(query("SELECT version, writer FROM carts"), f"{version}|{writer}")

    def test_writes_that_wait_for_a_cart_follow_it_to_its_new_owner(self):
        database = self.shops.database
        relay = Relay(self.shops, f"{database.directory}/.s.PGSQL.5432")
        self.restart("shop-2", DATABASE=database.address_in("127.0.0.1", relay.port))
        tenant, (first, *waiting) = self.tenant_of("shop-2"), [self.connect("shop-2") for _ in range(10)]
        database.query("ALTER TABLE cart_items ADD writer text DEFAULT current_setting('application_name')")
        relay.freezes_at = b"WITH checked"
        self.send(first, "POST", "/cart/anvil", tenant)
        eventually(lambda: not relay.is_thawed.is_set())
        for number, connection in enumerate(waiting):
            self.send(connection, "POST", f"/cart/rope-{number}", tenant)
        fetch(f"{HOSTS['shop-2']}:7947", "/drain", "POST")
        eventually(lambda: all(self.shops.metric(name, "ring_nodes") == 2 for name in HOSTS))
        relay.freezes_at = None
        relay.freeze(False)
        self.assertEqual([self.read_response(connection)[0] for connection in waiting], [200] * 9)
        self.assertEqual(database.query("SELECT count(*) FROM cart_items WHERE writer <> 'shop-2'"), "9")

    def test_more_streams_than_may_wait_for_a_cart_fail_no_request_and_stay_open(self):
        tenant, connection = self.tenant_of("shop-2"), self.connect()
        self.shops.before_each_update("PERFORM pg_sleep(0.1)")
        streams = [self.stream("shop-2", tenant) for _ in range(1200)]
        for stream in streams:
            next(stream)
        for version in range(1, 11):
            self.assertEqual(self.exchange(connection, "POST", "/cart/anvil", tenant), (200, f"version {version}\n"))
        for stream in streams:
            self.assertIn(10, (cart["version"] for cart in stream))

    def test_after_a_proxys_error_a_read_is_retried_but_a_write_is_not(self):
        tenant, statuses = self.tenant_of("shop-2"), {"GET": [502, 503, 504, 200], "PUT": [503, 200], "OPTIONS": [503]}
        self.replace_with_a_fake("shop-2", lambda request: statuses[request.command].pop(0))
        self.assertEqual(self.exchange(self.connect(), "GET", "/cart", tenant)[0], 200)
        self.assertEqual(self.exchange(self.connect(), "PUT", "/cart/anvil/1", tenant)[0], 503)
        eventually(lambda: "a proxy responded with 503" in self.shops.log("shop-1"))

    def test_a_timeout_is_not_retried_and_reports_the_owner_only_if_it_responds_to_nothing(self):
        self.restart("shop-1", FORWARD_TIMEOUT_MS="500")
        slow, hung, received = self.tenant_of("shop-2"), self.tenant_of("shop-3"), []
        self.replace_with_a_fake("shop-2", lambda request: received.append(request.command) or (
            404 if request.command == "OPTIONS" else time.sleep(PATIENCE)))
        self.replace_with_a_fake("shop-3", lambda request: time.sleep(PATIENCE))
        for tenant in slow, hung:
            self.assertEqual(self.exchange(self.connect(), "GET", "/cart", tenant)[0], 503)
        eventually(lambda: 'calls to member "shop-3"' in self.shops.log("shop-1"), lambda: self.shops.log("shop-1"))
        self.assertNotIn('calls to member "shop-2"', self.shops.log("shop-1"))
        self.assertCountEqual(received, ["GET", "OPTIONS"])

    def test_a_read_that_has_waited_longer_than_the_retry_time_follows_its_key(self):
        self.restart("shop-1", FORWARD_TIMEOUT_MS="3600000")
        tenant = self.tenant_of("shop-2")

        def hold(request):
            time.sleep(10.5)
            self.shops.running["shop-2"].terminate()
            time.sleep(PATIENCE)

        self.replace_with_a_fake("shop-2", hold)
        self.assertEqual(self.exchange(self.connect(), "GET", "/cart", tenant)[0], 200)

    def test_the_proxies_remove_the_forwarding_header_and_do_not_retry_a_write(self):
        tenant, headers = self.tenant_of("shop-2"), []
        self.replace_with_a_fake("shop-2", lambda request: 204 if request.command == "GET" else headers.append(request.headers["X-Forwarded-To-Owner"]))
        write = "/cart/anvil/1", "PUT", {"X-Tenant": tenant, "X-Forwarded-To-Owner": "1"}
        for kind in (Haproxy, Nginx) if all(map(is_installed, Nginx.needs)) else (Haproxy,):
            with kind([f"{HOSTS['shop-1']}:7947"], token="") as proxy:
                eventually(lambda: fetch(proxy.address, "/cart", headers={"X-Tenant": tenant})[0] == 204, proxy.log)
                # A worker of nginx that has no table yet responds with 502 too, but sends nothing.
                eventually(lambda: self.assertEqual(fetch(proxy.address, *write)[0], 502) or headers)
            self.assertEqual(headers, [None])
            headers.clear()

    def test_a_member_serves_only_while_it_can_use_its_tables(self):
        shops, database, tenant = self.shops, self.shops.database, self.tenant_of("shop-2")
        for cause, remedy in ('role "clerk" does not exist', "CREATE USER clerk"), ("not accessible", "GRANT ALL ON carts, cart_items, prices TO clerk"):
            shops.stop("shop-2")  # The second time, it is still waiting for its tables.
            shops.spawn("shop-2", DATABASE=database.address_in(database.directory, user="clerk"))
            eventually(lambda: shops.log("shop-2").count(cause) >= 3, lambda: shops.log("shop-2"))
            self.assertFalse(shops.is_ready("shop-2"))
            database.query(remedy)
        shops.wait_for_one_ring()

        database.query("ALTER USER clerk SET default_transaction_read_only = on")
        database.query("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'clerk'")
        eventually(lambda: shops.metric("shop-1", "ring_nodes") == 2)
        self.assertEqual(self.exchange(self.connect(), "POST", "/cart/anvil", tenant), (200, "version 1\n"))
        database.query("ALTER USER clerk RESET ALL")
        shops.wait_for_one_ring()

    def test_a_member_drains_while_only_its_health_check_has_a_connection(self):
        shops, database, tenant = self.shops, self.shops.database, self.tenant_of("shop-2")
        add_anvil = lambda: fetch(f"{HOSTS['shop-1']}:8080", "/cart/anvil", "POST", {"X-Tenant": tenant})[0]
        database.query("CREATE USER clerk SUPERUSER")
        self.restart("shop-2", DATABASE=database.address_in(database.directory, user="clerk"))
        shops.wait_for_one_ring()
        database.query("ALTER USER clerk NOLOGIN")
        database.query("SELECT pg_terminate_backend(pid) FROM "  # The oldest connection is that of the health check.
                       "(SELECT pid FROM pg_stat_activity WHERE usename = 'clerk' ORDER BY backend_start OFFSET 1) pool")
        eventually(lambda: add_anvil() == 200 and shops.metric("shop-1", "ring_nodes") == 2)
        database.query("ALTER USER clerk LOGIN")
        shops.wait_for_one_ring()

    def test_a_member_drains_while_its_database_proxy_is_frozen(self):
        shops, tenant = self.shops, self.tenant_of("shop-2")
        relay = Relay(shops, f"{shops.database.directory}/.s.PGSQL.5432")
        self.restart("shop-2", DATABASE=shops.database.address_in("127.0.0.1", relay.port))
        shops.wait_for_one_ring()
        relay.freeze(True)
        eventually(lambda: shops.metric("shop-1", "ring_nodes") == 2)
        self.assertEqual(self.exchange(self.connect(), "POST", "/cart/anvil", tenant), (200, "version 1\n"))
        relay.freeze(False)
        shops.wait_for_one_ring()

    def test_a_busy_connection_pool_is_no_fault_and_a_database_outage_leaves_an_owner(self):
        shops, tenants = self.shops, list(itertools.islice(self.shops.customers_of("shop-2"), 16))
        busy = threading.Thread(target=shops.database.query, args=["LOCK carts; SELECT pg_sleep(8)"])
        busy.start()
        while busy.is_alive():
            for tenant in tenants:
                self.send(self.connect(), "POST", "/cart/anvil", tenant)
            self.assertEqual(shops.metric("shop-2", "unhealthy"), 0)
            busy.join(0.5)
        shops.database.stop()
        eventually(lambda: all(shops.metric(name, "unhealthy") for name in HOSTS))
        time.sleep(3)  # A member with a fault of its own would have drained by now.
        shops.wait_for_one_ring()

    def test_a_write_whose_outcome_is_unknown_is_not_retried_and_a_failed_write_leaves_nothing_in_memory(self):
        database = self.shops.database
        relay = Relay(self.shops, f"{database.directory}/.s.PGSQL.5432")
        self.restart("shop-2", DATABASE=database.address_in("127.0.0.1", relay.port))
        tenant, connection = self.tenant_of("shop-2"), self.connect()
        relay.freezes_at = b"WITH checked"
        self.send(connection, "POST", "/cart/anvil", tenant)
        eventually(lambda: not relay.is_thawed.is_set())
        relay.freezes_at, relay.drops_next_response = None, True
        relay.freeze(False)
        self.assertEqual(self.read_response(connection)[0], 503)
        self.assertRegex(self.exchange(connection, "GET", "/cart", tenant)[1], "version 1 .*\n1 anvil\n")

        database.query("ALTER TABLE cart_items ADD CHECK (quantity < 2)")
        self.assertEqual(self.exchange(connection, "POST", "/cart/anvil", tenant), (503, "the database request failed\n"))
        self.assertRegex(self.exchange(connection, "GET", "/cart", tenant)[1], "version 1 .*\n1 anvil\n")

    def test_a_request_fails_if_its_commit_waits_for_a_standby_that_is_gone(self):
        tenant = self.tenant_of("shop-1")
        for statement in "ALTER SYSTEM SET synchronous_standby_names = 'gone'", "ALTER SYSTEM SET synchronous_commit = on", "SELECT pg_reload_conf()":
            self.shops.database.query(statement)
        timeout = 503, "timed out waiting for the database\n"
        eventually(lambda: self.exchange(self.connect(), "POST", "/cart/anvil", tenant) == timeout)

    def test_a_write_succeeds_after_the_database_has_restarted_and_after_its_owner_has_crashed(self):
        tenant, connection = self.tenant_of("shop-2"), self.connect()
        self.shops.database.stop()
        self.shops.database.start()
        self.assertEqual(self.exchange(connection, "POST", "/cart/anvil", tenant), (200, "version 1\n"))
        self.shops.running["shop-2"].kill()
        self.shops.running["shop-2"].wait()
        self.assertEqual(self.exchange(connection, "POST", "/cart/anvil", tenant), (200, "version 2\n"))

    def test_if_the_owner_hangs_its_streams_close_and_reads_are_retried_but_writes_are_not(self):
        tenant, owner, posts = self.tenant_of("shop-2"), self.shops.running["shop-2"], [self.connect() for _ in range(5)]
        next(forwarded := self.stream("shop-1", tenant))
        freeze(owner, True)
        for connection in posts:  # More requests than shop-1 has threads.
            self.send(connection, "POST", "/cart/anvil", tenant)
        self.assertEqual(self.exchange(self.connect(), "GET", "/cart", tenant)[0], 200)
        moved_at = time.monotonic()
        list(forwarded)
        self.assertLess(time.monotonic() - moved_at, 8, "only the forwarder's timeout has closed the stream")
        owner.kill()
        statuses = [self.read_response(connection)[0] for connection in posts]
        self.assertEqual(statuses[0], 503)
        eventually(lambda: self.shops.metric("shop-1", 'routed_calls_total{outcome="failed"}') == statuses.count(503))
        self.assertEqual(self.shops.anvils()[tenant], statuses.count(200))

    def test_a_stream_sends_a_write_before_the_next_heartbeat_and_closes_when_its_key_moves(self):
        tenant, connection = self.tenant_of("shop-2"), self.connect()
        streams, quantities = [self.stream(name, tenant) for name in ("shop-1", "shop-2")], itertools.count(1)

        def is_prompt():
            began, quantity = time.monotonic(), next(quantities)
            self.exchange(connection, "PUT", f"/cart/anvil/{quantity}", tenant)
            for stream in streams:
                self.assertIn({"version": quantity, "items": {"anvil": quantity}}, stream)
            return time.monotonic() < began + 1

        eventually(lambda: all(is_prompt() for _ in range(4)))
        self.assertEqual(fetch(f"{HOSTS['shop-2']}:7947", "/drain", "POST")[0], 200)
        for stream in streams:
            list(stream)
        self.assertEqual(self.exchange(self.connect("shop-2"), "GET", "/cart/events", tenant, **{"X-Forwarded-To-Owner": "1"}), (200, ""))

    def test_an_open_stream_sends_another_members_write_after_a_pause_and_after_the_expiry(self):
        tenant = self.tenant_of("shop-2")
        next(stream := self.stream("shop-2", tenant))
        freeze(self.shops.running["shop-2"], True)
        eventually(lambda: self.shops.metric("shop-3", "ring_nodes") == 2)
        self.add_behind_the_owner(tenant)
        freeze(self.shops.running["shop-2"], False)
        self.assertIn(1, (cart["version"] for cart in stream))

        self.restart("shop-2", CART_EXPIRY_MS="500")
        self.shops.wait_for_one_ring()
        next(stream := self.stream("shop-2", tenant))
        for _ in range(3):  # The token's settling explains at most one reload.
            self.assertIn(self.add_behind_the_owner(tenant), (cart["version"] for cart in stream))

    def test_a_stopping_member_sends_connection_close_and_closes_idle_connections_and_streams(self):
        tenant, busy, idle = self.tenant_of("shop-2"), self.connect(), self.connect()
        next(stream := self.stream("shop-1", tenant))
        busy.auto_open = False
        self.shops.running["shop-1"].terminate()
        for added in itertools.count(1):
            self.assertEqual(self.exchange(busy, "POST", "/cart/anvil", tenant), (200, f"version {added}\n"))
            if busy.sock is None:  # The response had "Connection: close".
                break
            time.sleep(0.01)
        list(stream)
        self.assertEqual(idle.sock.recv(1), b"")
        self.assertEqual(self.shops.running["shop-1"].wait(PATIENCE), 0)
        self.assertIn(f"\n{added} anvil\n", self.exchange(self.connect("shop-3"), "GET", "/cart", tenant)[1])


unittest.main(argv=[sys.argv[0], *sys.argv[2:]], verbosity=2, warnings="ignore")
