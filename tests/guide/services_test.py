"""Follows a page of the guide with real processes: runs the commands of its `console` blocks, and compares what they print.

    services_test.py PAGE BIN_DIRECTORY

A block is retried until it prints what the page shows, so its commands must be repeatable. The pages have fixed ports and leave
processes running, so this script runs itself in separate network and PID namespaces.
"""

import concurrent.futures
import contextlib
import http.client
import itertools
import os
import pathlib
import re
import shutil
import socket
import subprocess
import sys
import tempfile
import threading
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/support/hosts"))
import namespaces
from servers import PATIENCE, Postgres, wait_until

PAGE, PROGRAMS = ROOT / "examples/guide" / sys.argv[1], pathlib.Path(sys.argv[2]).resolve()

# A busy machine must not keep the page's requests below the balancer's threshold.
FOR_A_BUSY_MACHINE = {"MIN_LOAD": "1"}


def shell(command):
    """Returns the exit code and the output. That goes through a file, since daemons would keep a pipe open."""
    with tempfile.TemporaryFile("w+") as output:
        code = subprocess.call(["bash", "-c", command], stdout=output)
        output.seek(0)
        return code, output.read()


def follow(block):
    steps = re.findall(r"^\$ (.*)\n((?:(?!\$ ).*\n)*)", block, re.M)
    assert steps, block

    def first_difference():
        for command, shown in steps:
            if (got := shell(command)) != (0, shown):
                return f"`{command}` should print {shown!r}, but its exit code and output are {got}"
        return None

    deadline = time.monotonic() + 2 * PATIENCE
    while difference := first_difference():
        print(difference, flush=True)
        assert time.monotonic() < deadline, difference
        time.sleep(0.5)


def request_via_proxy(method, path, tenant):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", 8000, timeout=PATIENCE)) as connection:
        connection.request(method, path, headers={"X-Tenant": tenant})
        response = connection.getresponse()
        text = response.read().decode()
    assert response.status == 200, f"{method} {path} for {tenant} got {response.status}: {text}"
    return text


@contextlib.contextmanager
def carts_are_filled():
    """Replaces the page's wrk command, at a low request rate. No request may fail, and no item may be missing afterwards."""
    must_stop = threading.Event()

    def fill(client):
        added = {}
        for number in itertools.count():
            tenant = f"tenant-{client}-{number % 15}"
            request_via_proxy("PUT", f"/cart/item{number}/1", tenant)
            added.setdefault(tenant, set()).add(f"1 item{number}")
            if must_stop.wait(0.2):
                return added

    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        clients = [pool.submit(fill, client) for client in range(4)]
        try:
            yield
        finally:
            must_stop.set()
    for client in clients:
        for tenant, items in client.result().items():
            assert set(request_via_proxy("GET", "/cart", tenant).splitlines()[1:]) == items, f"the cart of {tenant} has lost items"


def check_values_of_other_versions():
    """The example tolerates an unknown and a missing field, and treats a value that it can't decode as a miss."""
    follow("""\
$ build/user_cache_writer newer '{"name": "Newer", "loaded_by": "v3", "age": 36}' older '{"name": "Older"}' changed '{"name": 7}' garbled '{"na'
$ for id in newer older changed garbled; do curl 127.0.0.2:8080/users/$id; done
the profile of Newer, loaded by v3
the profile of Older, loaded by unknown
the profile of changed, loaded by shop-2
the profile of garbled, loaded by shop-2
""")


def check_cache_page():
    for port, option in (7946, "options.bind"), (7947, "options.control"), (8946, "cache_node_options::bind"), (8080, "options::service"):
        with socket.create_server(("127.0.0.9", port)):
            code, text = shell("LIFERING_CONTROL= LIFERING_NAME=a LIFERING_CLUSTER=b LIFERING_SEEDS=127.0.0.9 INSTANCE_IP=127.0.0.9 "
                               f"timeout {PATIENCE} build/user_cache 2>&1")
        assert code == 2 and f"127.0.0.9:{port}" in text and option in text, f"the port {port} is in use, but the program printed: {text}"


def follow_page():
    blocks = re.findall(r"^```console\n(.*?)^```", PAGE.read_text(), re.M | re.S)
    assert blocks
    for block in blocks:
        with carts_are_filled() if "lifering rolling" in block else contextlib.nullcontext():
            follow(block)
    if PAGE.name == "cache.md":
        check_values_of_other_versions()
        follow("$ services/run stop shop-1 shop-2 shop-3\n")
        check_cache_page()


def follow_in_readers_directory():
    os.chdir(os.environ["CURL_HOME"])
    pathlib.Path(".curlrc").write_text(f'silent\nnoproxy = "*"\nmax-time = {PATIENCE}\n')
    for name, target in ("lifering", ROOT), ("services", ROOT / "examples/services"), ("build", PROGRAMS):
        os.symlink(target, name)
    try:
        follow_page()
    except BaseException:
        subprocess.call("tail -n 40 *.log", shell=True)
        raise


def main():
    for program in "curl", "/usr/sbin/haproxy":
        if program in PAGE.read_text() and not shutil.which(program):
            sys.exit(f"SKIPPED: {program} is not installed")

    with contextlib.ExitStack() as cleanup:
        environment = {name: value for name, value in os.environ.items() if not name.startswith("LIFERING_")}
        environment |= {**FOR_A_BUSY_MACHINE, "PATH": f"{PROGRAMS}:{os.environ['PATH']}", "LIFERING_CONTROL": "127.0.0.1:7947",
                        "CURL_HOME": cleanup.enter_context(tempfile.TemporaryDirectory())}
        if PAGE.name == "grpc.md":  # Its members share a host, and the page doesn't use the command.
            del environment["LIFERING_CONTROL"]
        if "build/shop" in PAGE.read_text():
            database = Postgres(cleanup)
            database.query((ROOT / "examples/services/shop/schema.sql").read_text())
            environment["DATABASE"] = database.address
        namespaces.isolate(needs_root=False)
        return subprocess.call(["unshare", "--pid", "--kill-child", sys.executable, "-B", __file__, PAGE.name, PROGRAMS, "--inside"],
                               env=environment)


if __name__ == "__main__":
    sys.exit(follow_in_readers_directory() if sys.argv[-1] == "--inside" else main())
