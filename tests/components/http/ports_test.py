"""The router's connections to its server, on a host that has few ephemeral ports. See routers.py."""
import pathlib

from routers import Cluster, crlf, eventually, main
from namespaces import isolate


class Ports(Cluster):
    def test_more_responses_than_ports_neither_exhaust_the_ports_nor_make_a_read_of_the_server_fail(self):
        def script(request):
            request.send("HTTP/1.1 304 Not Modified||")
            ends.append(request.await_close())

        self.start(1)
        self.script, ends = script, []
        client = self.connect()
        for _ in range(600):
            client.sendall(crlf(self.head("GET /", key="k")))
            self.assertEqual(client.response()[0], 304)
        eventually(lambda: len(ends) == 600)
        self.assertNotIn("failed read", ends)


isolate(needs_root=False)
pathlib.Path("/proc/sys/net/ipv4/ip_local_port_range").write_text("40000 40399")
pathlib.Path("/proc/sys/net/ipv4/tcp_tw_reuse").write_text("0")
main()
