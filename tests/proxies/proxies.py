"""HAProxy and nginx with the configurations of examples/deploy, and the processes that stand behind them."""
import contextlib
import http.client
import os
import pathlib
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
from servers import HOST, PATIENCE, eventually

EXAMPLES = pathlib.Path(__file__).resolve().parents[2] / "examples"
TOKEN = "the-read-token.of+the-test"
os.environ["PATH"] += ":/usr/sbin"


def is_installed(program_or_file):
    return bool(shutil.which(program_or_file)) or os.path.isfile(program_or_file)


def skip_without(*needs):
    """Skips the test unless all these programs or files exist, and Python is recent enough."""
    if sys.version_info < (3, 11):
        print("SKIPPED: the test needs Python 3.11")
        raise SystemExit
    for need in needs:
        if not is_installed(need):
            print(f"SKIPPED: {need} is not installed")
            raise SystemExit


def fetch(address, target, method="GET", headers={}):
    """Returns the status and the body of the response, or 0 and nothing if there is none."""
    with contextlib.closing(http.client.HTTPConnection(address, timeout=PATIENCE)) as connection:
        try:
            connection.request(method, target, headers=headers)
            response = connection.getresponse()
            return response.status, response.read()
        except (OSError, http.client.HTTPException):
            return 0, b""


class Processes(contextlib.ExitStack):
    """Owns a temporary directory, and processes that end with it."""

    def __init__(self):
        super().__init__()
        self.directory = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.directory.chmod(0o755)  # nginx's workers give up root's rights.

    def start(self, words, **how):
        process = self.enter_context(subprocess.Popen(words, cwd=self.directory, start_new_session=True, **how))
        self.callback(lambda: process.poll() is None and os.killpg(process.pid, signal.SIGKILL))
        return process

    def start_nginx(self, name, text, **how):
        # The directories for temporary files that nginx has by default belong to root.
        temp_paths = "".join(f" {kind}_temp_path {name}.{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        (self.directory / name).write_text(text.replace("\nhttp {", "\nhttp {" + temp_paths))
        return self.start(["nginx", "-e", "stderr", "-p", self.directory, "-c", name, "-g", "daemon off;"], **how)

    def start_services(self, addresses):
        """One process listens at all these addresses, and responds to every request with the port that it came to."""
        listeners = "".join(f"listen {address}; " for address in addresses)
        self.start_nginx("services.conf", "master_process off; pid services.pid; events {}\nhttp { access_log off; "
                         f'keepalive_requests 1000000; server {{ {listeners} return 200 "<$server_port>"; }} }}')
        eventually(lambda: fetch(addresses[-1], "/")[0] == 200)


class Proxy(Processes):
    """Runs the example's configuration with other addresses. `edits` are further pairs of old and new text."""

    address, metrics_address = f"{HOST}:8000", f"{HOST}:8001"

    def __init__(self, members, edits=(), token=TOKEN):
        super().__init__()
        shutil.copytree(EXAMPLES.parent / "lib/proxies/lifering", self.directory / "lifering")
        self.text = (EXAMPLES / "deploy" / self.file).read_text()
        self.text = re.sub(r"(?s)" + self.members_pattern, self.list_of(members), self.text)
        for old, new in [("/usr/local/share/lifering/proxies", str(self.directory)), ("127.0.0.1:8000", self.address),
                         ("127.0.0.1:8001", self.metrics_address),
                         ("500ms", "60s"),  # A busy machine must not make a connection seem to fail.
                         *edits]:
            assert old in self.text, f"{self.file} no longer has {old}"
            self.text = self.text.replace(old, new)
        # The killed worker of the previous proxy may still listen, and HAProxy would share the ports with it.
        self.metrics()  # This returns when that worker has closed its sockets.
        log = self.enter_context(open(self.directory / "log", "w"))
        self.process = self.run(env={**os.environ, "LIFERING_READ_TOKEN": token}, stderr=log, stdout=log)
        eventually(lambda: self.metrics() or self.process.poll() is not None)
        assert self.process.poll() is None, self.log()

    def log(self):
        return (self.directory / "log").read_text(errors="replace")

    def metrics(self):
        return fetch(self.metrics_address, "/metrics")[1].decode()

    def gauge(self, name):
        return float(re.search(rf'^lifering_table_{name}{{backend="tenants"}} (.*)', eventually(self.metrics), re.M)[1])

    def await_text(self, text):
        eventually(lambda: text in self.metrics(), lambda: f"{text!r} is not in:\n{self.metrics()}\n{self.log()}")

    def await_ring(self, fingerprint):
        self.await_text("ring " + fingerprint)
        time.sleep(0.02)  # Each worker of nginx looks for a new table every 10 ms.

    def ports_of(self, keys, request="GET / HTTP/1.1\r\nHost: x\r\nX-Tenant: %s\r\n\r\n"):
        """Sends a request for each key, and returns the port of the service that has responded, or 0."""
        ports = []
        for first in range(0, len(keys), 200):
            batch = keys[first:first + 200]
            requests = [request % key for key in batch]
            requests[-1] = requests[-1][:-2] + "Connection: close\r\n\r\n"
            with socket.create_connection((HOST, 8000), PATIENCE) as connection:
                connection.sendall("".join(requests).encode())
                responses = connection.makefile("rb").read().split(b"HTTP/1.1 ")[1:]
            found = [int(each[each.rindex(b"<") + 1:-1]) if each.startswith(b"200") else 0 for each in responses]
            ports += found + [0] * (len(batch) - len(found))
        return ports

    def workers(self):
        pid = self.process.pid
        return set(pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split())

    def reload(self):
        """Returns when new workers have started."""
        # HAProxy's master ignores the signal until it has re-executed itself, and its worker may serve long before that.
        status, bit = pathlib.Path(f"/proc/{self.process.pid}/status"), 1 << (self.reload_signal - 1)
        eventually(lambda: int(re.search(r"SigCgt:\s*(\w+)", status.read_text())[1], 16) & bit)
        before = self.workers()
        self.process.send_signal(self.reload_signal)
        eventually(lambda: self.workers() - before)


class Haproxy(Proxy):
    needs, file, reload_signal = ["haproxy", "nginx"], "haproxy.cfg", signal.SIGUSR2
    members_pattern = r"  server a .*?127.0.0.3:7947\n"
    key_of_header, key_of_cookie, key_of_path = "req.fhdr(x-tenant,1)", "req.cook(tenant)", "path,field(3,/),url_dec"
    named_ring = ("global\n", "global\n  setenv LIFERING_RING_tenants history\n")
    keep_alive = [("  option http-server-close\n", "")]
    max_connections = 400  # By default HAProxy reserves memory for as many connections as the system allows.

    def list_of(self, members):
        return "".join(f"  server m{number} {address}\n" for number, address in enumerate(members))

    def run(self, **how):
        (self.directory / self.file).write_text(self.text.replace("global\n", f"global\n  maxconn {self.max_connections}\n"))
        return self.start(["haproxy", "-W", "-db", "-f", self.file], **how)


class Nginx(Proxy):
    needs, file, reload_signal = ["nginx", "/usr/lib/nginx/modules/ngx_http_lua_module.so"], "nginx.conf", signal.SIGHUP
    members_pattern = r"members = {.*?}"
    key_of_header, key_of_cookie = "ngx.var.http_x_tenant", "ngx.var.cookie_tenant"
    key_of_path = 'ngx.var.uri:match("^/[^/]*/([^/]*)")'
    named_ring = ("members = {", 'ring = "history", members = {')
    keep_alive = [("# keepalive", "keepalive"), ("Connection close", 'Connection ""')]

    def list_of(self, members):
        return "members = {" + ", ".join(f'"{address}"' for address in members) + "}"

    def run(self, **how):
        return self.start_nginx(self.file, self.text.replace("worker_processes auto", "worker_processes 2"), **how)


PROXIES = {"haproxy": Haproxy, "nginx": Nginx}
