"""examples/services/shop/shop.cpp as three processes: how it writes, reports its health and shuts down.

    shop_test.py SHOP [CASE...]

The expiry is long, so that it can't hide a missing reload. shop_faults_test.py tests the shop under load, and components/http
tests the router itself.
"""
import contextlib
import functools
import http.client
import http.server
import itertools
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

    def version_of(self, tenant):
        return int(self.exchange(self.connect(), "GET", "/cart", tenant)[1].split()[3])

    def make_stale(self, tenant):
        """Adds anvils in SQL until the owner has an outdated cart in memory. Returns the latest version."""
        return eventually(lambda: (version := self.add_behind_the_owner(tenant)) != self.version_of(tenant) and version)

    def add_behind_the_owner(self, tenant):
        return int(self.shops.database.query(
            f"INSERT INTO carts VALUES ('{tenant}', 1) ON CONFLICT (customer) DO UPDATE SET version = carts.version + 1;"
            f"INSERT INTO cart_items VALUES ('{tenant}', 'anvil', 1) "
            "ON CONFLICT (customer, product) DO UPDATE SET quantity = cart_items.quantity + 1;"
            f"SELECT version FROM carts WHERE customer = '{tenant}'").split()[-1])

    def relay_the_queries_of(self, name):
        database = self.shops.database
        relay = Relay(self.shops, f"{database.directory}/.s.PGSQL.5432")
        self.restart(name, DATABASE=database.address_in("127.0.0.1", relay.port))
        self.shops.wait_for_one_ring()
        return relay

    @contextlib.contextmanager
    def write_held_back(self, relay, tenant, path):
        """The statement of a POST reaches the database only after the block."""
        relay.freezes_at = b"INSERT INTO cart_items"
        self.send(connection := self.connect(), "POST", path, tenant)
        eventually(lambda: not relay.is_thawed.is_set())
        yield
        relay.freezes_at = None
        relay.freeze(False)
        self.assertEqual(self.read_response(connection)[0], 200)

    def drain(self, name):
        fetch(f"{HOSTS[name]}:7947", "/drain", "POST")
        eventually(lambda: all(self.shops.metric(each, "ring_nodes") == 2 for each in HOSTS))

    def replace_with_a_fake(self, name, respond):
        """An agent takes the member's place. respond(request) returns its server's status, or None to close the connection."""
        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                if status := respond(self):
                    self.send_response_only(status)
                    self.end_headers()
            do_PUT = do_GET

        self.shops.stop(name)
        server = self.enterContext(http.server.ThreadingHTTPServer((HOSTS[name], 8080), Handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        self.shops.running[name] = self.shops.start(
            [pathlib.Path(self.shops.program).with_name("lifering-agent"), "--name", name, "--cluster", "shop", "--seeds", HOSTS["shop-1"],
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

        for bad in "", "two words", "%61cme", "x" * 65:
            self.assertEqual(self.exchange(connection, "GET", "/cart", bad)[0], 400)
        for path in "/", "/cart/", "/cart//1", "/cart/a/b", "/cart/a/1234567", "/cart/a/{number}", "/cart/a/1/", "/cart/a%20/1":
            self.assertEqual(self.exchange(connection, "PUT", path, tenant)[0], 404, path)
        connection.request("POST", "/cart/anvil", "x" * 100_000, {"X-Tenant": tenant})
        self.assertEqual(self.read_response(connection)[0], 413)

    def test_a_request_that_is_hidden_in_the_body_of_a_rejected_one_is_not_executed(self):
        tenant = self.tenant_of("shop-1")
        hidden = f"POST /cart/anvil HTTP/1.1\r\nX-Tenant: {tenant}\r\nContent-Length: 0\r\n\r\n"
        for padding in range(len(hidden)):  # cpp-httplib resumes at a multiple of its buffer's size.
            connection = self.connect()
            connection.request("PURGE", "/", "x" * padding + hidden * 100)
            self.assertIn(self.read_response(connection)[0], (400, 502))
        self.assertEqual(self.exchange(self.connect(), "POST", "/cart/anvil", tenant), (200, "version 1\n"))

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

    def test_a_write_that_has_a_conflict_and_those_that_wait_for_it_follow_the_cart_to_its_new_owner(self):
        query, relay, tenant = self.shops.database.query, self.relay_the_queries_of("shop-2"), self.tenant_of("shop-2")
        query("ALTER TABLE cart_items ADD writer text DEFAULT current_setting('application_name')")
        waiting = [self.connect("shop-2") for _ in range(4)]
        with self.write_held_back(relay, tenant, "/cart/rope"):
            for number, connection in enumerate(waiting):
                self.send(connection, "POST", f"/cart/rope-{number}", tenant)
            self.exchange(self.connect("shop-2"), "GET", "/", tenant)  # The workers take a key's requests in order.
            self.add_behind_the_owner(tenant)
            self.drain("shop-2")
        self.assertEqual([self.read_response(connection)[0] for connection in waiting], [200] * 4)
        self.assertEqual(query("SELECT sum(quantity) FROM cart_items WHERE product LIKE 'rope%'"), "5")
        self.assertEqual(query("SELECT product FROM cart_items WHERE writer = 'shop-2'"), "")

    def test_the_new_owner_shows_a_write_that_has_ended_after_the_cart_moved(self):
        relay, tenant = self.relay_the_queries_of("shop-2"), self.tenant_of("shop-2")
        with self.write_held_back(relay, tenant, "/cart/anvil"):
            self.drain("shop-2")
            self.assertEqual(self.version_of(tenant), 0)
        self.assertEqual(self.version_of(tenant), 1)

    def test_a_move_is_visible_in_both_carts_immediately_and_a_rejected_one_changes_nothing(self):
        (giver, neighbor), remote = itertools.islice(self.shops.customers_of("shop-2"), 2), self.tenant_of("shop-3")
        call = functools.partial(self.exchange, self.connect())
        call("PUT", "/cart/anvil/6", giver)
        self.shops.database.query("INSERT INTO carts VALUES ('full', 1);"
                                  "INSERT INTO cart_items SELECT 'full', n, 1 FROM generate_series(1, 1000) n")
        self.assertEqual(call("POST", "/cart/anvil", "full"), (409, "the cart is full\n"))
        self.assertEqual(call("POST", "/cart/anvil/move/full", giver), (409, "the recipient's cart is full\n"))
        self.assertEqual(call("POST", f"/cart/anvil/move/{giver}", giver)[0], 400)
        self.assertEqual(call("POST", f"/cart/anvil/move/{remote}", giver, **{"X-If-Version": 0})[0], 412)
        for count, recipient in itertools.product((1, 2, 3), (neighbor, remote)):
            self.assertEqual(call("POST", f"/cart/anvil/move/{recipient}", giver)[0], 200)
            self.assertRegex(call("GET", "/cart", recipient)[1], f"version {count} .*\n{count} anvil\n$")
        for product in "anvil", "rope":
            self.assertEqual(call("POST", f"/cart/{product}/move/{remote}", giver), (409, f"the cart has no {product}\n"))
            self.assertRegex(call("GET", "/cart", giver)[1], "version 7 .*\n0 anvil\n$")

        version = self.make_stale(remote)
        self.assertEqual(call("POST", f"/cart/anvil/move/{giver}", remote), (200, f"version {version + 1}\n"))
        self.assertEqual(self.shops.anvils(), {giver: 1, neighbor: 3, remote: version - 1})

    def test_opposite_moves_neither_deadlock_nor_lose_an_item(self):
        pair = self.tenant_of("shop-2"), self.tenant_of("shop-3")
        self.shops.before_each_update("PERFORM pg_sleep(0.01)")
        for _ in range(10):
            for tenant in pair:
                self.assertEqual(self.exchange(self.connect(), "POST", "/cart/anvil", tenant)[0], 200)
            connections = self.connect(), self.connect()
            for connection, giver, recipient in zip(connections, pair, reversed(pair)):
                self.send(connection, "POST", f"/cart/anvil/move/{recipient}", giver)
            self.assertEqual([self.read_response(connection)[0] for connection in connections], [200, 200])
        self.assertEqual(self.shops.anvils(), dict.fromkeys(pair, 10))
        self.assertEqual([self.version_of(tenant) for tenant in pair], [30, 30])

    def test_a_timeout_is_not_retried_and_is_no_fault_of_an_owner_that_responds(self):
        tenant = self.tenant_of("shop-2")
        self.restart("shop-2", FORWARD_TIMEOUT_MS="1000")
        self.shops.wait_for_one_ring()
        self.shops.before_each_update("PERFORM pg_sleep(4)")
        self.assertEqual(self.exchange(self.connect(), "POST", "/cart/anvil", tenant)[0], 504)
        self.assertNotIn('calls to member "shop-2"', self.shops.log("shop-1"))
        self.shops.stop("shop-2")  # Waits for its handlers.
        self.assertEqual(self.shops.anvils()[tenant], 1)

    def test_the_proxies_do_not_retry_a_write(self):
        tenant, writes = self.tenant_of("shop-2"), []
        self.replace_with_a_fake("shop-2", lambda request: 204 if request.command == "GET" else writes.append(request.path))
        write = "/cart/anvil/1", "PUT", {"X-Tenant": tenant}
        for kind in (Haproxy, Nginx) if all(map(is_installed, Nginx.needs)) else (Haproxy,):
            with kind([f"{HOSTS['shop-1']}:7947"], token="") as proxy:
                eventually(lambda: fetch(proxy.address, "/cart", headers={"X-Tenant": tenant})[0] == 204, proxy.log)
                # A worker of nginx that has no table yet responds with 502 too, but sends nothing.
                eventually(lambda: self.assertEqual(fetch(proxy.address, *write)[0], 502) or writes)
            self.assertEqual(writes, ["/cart/anvil/1"])
            writes.clear()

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
        shops, tenant, relay = self.shops, self.tenant_of("shop-2"), self.relay_the_queries_of("shop-2")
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
        relay = self.relay_the_queries_of("shop-2")
        tenant, recipient, connection = self.tenant_of("shop-2"), self.tenant_of("shop-3"), self.connect()
        self.exchange(connection, "PUT", "/cart/anvil/1", tenant)
        relay.disconnects_at = b"INSERT 0 1"  # The response to a write that has been committed.
        self.assertEqual(self.exchange(connection, "POST", "/cart/anvil", tenant)[0], 503)
        self.assertRegex(self.exchange(connection, "GET", "/cart", tenant)[1], "version 2 .*\n2 anvil\n")
        self.assertEqual(self.exchange(connection, "POST", f"/cart/anvil/move/{recipient}", tenant)[0], 503)
        self.assertEqual(self.version_of(recipient), 1)

        self.shops.database.query("ALTER TABLE cart_items ADD CHECK (quantity < 2)")
        self.assertEqual(self.exchange(connection, "POST", "/cart/anvil", tenant), (503, "the database request failed\n"))
        self.assertRegex(self.exchange(connection, "GET", "/cart", tenant)[1], "version 3 .*\n1 anvil\n")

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

    def test_if_the_owner_is_paused_reads_are_retried_but_writes_are_not(self):
        tenant, owner, posts = self.tenant_of("shop-2"), self.shops.running["shop-2"], [self.connect() for _ in range(5)]
        freeze(owner, True)
        for connection in posts:
            self.send(connection, "POST", "/cart/anvil", tenant)
        self.assertEqual(self.exchange(self.connect(), "GET", "/cart", tenant)[0], 200)
        owner.kill()
        statuses = [self.read_response(connection)[0] for connection in posts]
        self.assertEqual(statuses[0], 502)
        eventually(lambda: self.shops.metric("shop-1", 'routed_calls_total{outcome="failed"}') == statuses.count(502))
        self.assertEqual(self.shops.anvils()[tenant], statuses.count(200))

    def test_a_read_shows_another_members_write_after_a_pause_and_after_the_expiry(self):
        tenant = self.tenant_of("shop-2")
        freeze(self.shops.running["shop-2"], True)
        eventually(lambda: self.shops.metric("shop-3", "ring_nodes") == 2)
        self.exchange(self.connect("shop-3"), "POST", "/cart/anvil", tenant)
        freeze(self.shops.running["shop-2"], False)
        eventually(lambda: "shop-2 has version 1 " in self.exchange(self.connect(), "GET", "/cart", tenant)[1])

        self.restart("shop-2", CART_EXPIRY_MS="500")
        self.shops.wait_for_one_ring()
        for _ in range(3):  # The token's settling explains at most one reload.
            version = self.add_behind_the_owner(tenant)
            eventually(lambda: self.version_of(tenant) == version)

    def test_a_stopping_member_sends_connection_close_and_closes_idle_connections(self):
        tenant, busy, idle = self.tenant_of("shop-2"), self.connect(), self.connect()
        busy.auto_open = False
        self.shops.running["shop-1"].terminate()
        for added in itertools.count(1):
            self.assertEqual(self.exchange(busy, "POST", "/cart/anvil", tenant), (200, f"version {added}\n"))
            if busy.sock is None:  # The response had "Connection: close".
                break
            time.sleep(0.01)
        self.assertEqual(idle.sock.recv(1), b"")
        self.assertEqual(self.shops.running["shop-1"].wait(PATIENCE), 0)
        self.assertIn(f"\n{added} anvil\n", self.exchange(self.connect("shop-3"), "GET", "/cart", tenant)[1])


unittest.main(argv=[sys.argv[0], *sys.argv[2:]], verbosity=2, warnings="ignore")
