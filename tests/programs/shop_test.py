"""examples/services/shop.cpp as three processes: how it forwards, and how it shuts down.

    shop_test.py SHOP [CASE...]

The lease is long, so that a busy machine doesn't make it expire unexpectedly.
"""
import http.client
import itertools
import os
import signal
import sys
import time
import unittest

from shops import HOSTS, PATIENCE, Shops, eventually
from proxies import skip_without
from servers import unread_bytes_at

skip_without("haproxy", "wrk")


class Shop(unittest.TestCase):
    def setUp(self):
        self.shops = self.enterContext(Shops(sys.argv[1], LEASE_MS="8000"))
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

    def exchange(self, connection, *request):
        self.send(connection, *request)
        return self.read_response(connection)

    def tenant_of(self, name):
        """A tenant that this member holds, once all three have their shares."""
        self.shops.wait_until_balanced()
        connection, tenants = self.connect(), (f"tenant-{number}" for number in range(1000))
        return next(tenant for tenant in tenants if self.exchange(connection, "GET", "/cart", tenant)[1].startswith(name))

    def test_rolling_restart_fails_no_request_and_neither_loses_nor_repeats_an_update(self):
        gently = "function delay() return 200 end"
        print(self.shops.add_anvils_through_a_rolling_restart(200, 60, gently, [("timeout server 30s", "timeout server 120s")]))

    def test_forwarded_requests_reuse_connections_and_retries_with_an_idempotency_key_are_applied_once(self):
        tenant, connection = self.tenant_of("shop-2"), self.connect()
        for _ in range(100):
            self.assertEqual(self.exchange(connection, "POST", "/cart/anvil", tenant), (200, "added\n"))
        self.assertIn(len(unread_bytes_at(f"{HOSTS['shop-2']}:9946")), range(1, 3))
        self.assertEqual(self.exchange(connection, "PUT", "/prices/anvil/7", tenant), (200, "ok\n"))
        self.assertEqual(self.exchange(connection, "GET", "/cart", tenant)[1], f"shop-2 holds the cart of {tenant}\n100 anvil at 7\n")

        for name in HOSTS:
            self.send(through := self.connect(name), "POST", "/cart/anvil", tenant, **{"Idempotency-Key": "once"})
            self.assertEqual(self.read_response(through), (200, "added\n"))
        self.send(connection, "POST", "/cart/rope", tenant, **{"Idempotency-Key": "once"})
        self.assertEqual(self.read_response(connection)[0], 400)
        self.assertIn("\n101 anvil", self.exchange(connection, "GET", "/cart", tenant)[1])

        for bad in "", "two words", "x" * 65:
            self.assertEqual(self.exchange(connection, "GET", "/cart", bad)[0], 400)
        for path in "/", "/cart/", "/cart//1", "/cart/a/b", "/cart/a/1234567", "/cart/a/{number}", "/cart/a/1/", "/cart/a%20/1":
            self.assertEqual(self.exchange(connection, "PUT", path, tenant)[0], 404, path)

    def test_requests_for_a_frozen_holder_block_no_thread_and_are_applied_once_even_if_it_resumes(self):
        frozen, local = self.tenant_of("shop-2"), self.tenant_of("shop-1")
        holder, posts, client = self.shops.running["shop-2"], [self.connect() for _ in range(20)], self.connect()
        self.assertEqual(self.exchange(client, "PUT", "/cart/rocket/0", frozen)[0], 200)
        holder.send_signal(signal.SIGSTOP)
        os.waitpid(holder.pid, os.WUNTRACED)
        self.send(client, "PUT", "/cart/rocket/1", frozen)
        for number, connection in enumerate(posts):
            self.send(connection, "POST", "/cart/anvil", frozen, **{"Idempotency-Key": str(number)})
        eventually(lambda: sum(unread_bytes_at(f"{HOSTS['shop-2']}:9946")) > 1000)  # More requests than shop-1 has threads.
        self.assertEqual(self.exchange(self.connect(), "GET", "/cart", local)[0], 200)

        # On a busy machine the takeover may exceed the timeout of a request.
        for number, connection in enumerate(posts):
            while self.read_response(connection)[0] != 200:
                self.send(connection, "POST", "/cart/anvil", frozen, **{"Idempotency-Key": str(number)})
        self.read_response(client)
        eventually(lambda: self.exchange(client, "PUT", "/cart/rocket/2", frozen)[0] == 200)
        holder.send_signal(signal.SIGCONT)
        eventually(lambda: not any(unread_bytes_at(f"{HOSTS['shop-2']}:9946")))
        self.shops.wait_until_balanced()
        self.assertIn("\n20 anvil\n2 rocket\n", self.exchange(client, "GET", "/cart", frozen)[1])

    def test_a_stopping_member_sends_connection_close_and_closes_idle_connections(self):
        tenant, busy, idle = self.tenant_of("shop-2"), self.connect(), self.connect()
        busy.auto_open = False
        self.shops.running["shop-1"].terminate()
        for added in itertools.count(1):
            self.assertEqual(self.exchange(busy, "POST", "/cart/anvil", tenant), (200, "added\n"))
            if busy.sock is None:  # The response had "Connection: close".
                break
            time.sleep(0.01)
        self.assertEqual(idle.sock.recv(1), b"")
        self.assertEqual(self.shops.running["shop-1"].wait(PATIENCE), 0)
        self.assertIn(f"\n{added} anvil\n", self.exchange(self.connect("shop-3"), "GET", "/cart", tenant)[1])


unittest.main(argv=[sys.argv[0], *sys.argv[2:]], verbosity=2, warnings="ignore")
