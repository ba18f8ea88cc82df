"""Follows the tutorial: starts its three processes, kills and restarts one, and compares the answers with the page.

    tutorial_test.py GREETER

The tutorial has fixed ports, so this script moves into a network namespace of its own.
"""

import concurrent.futures
import contextlib
import http.client
import pathlib
import re
import subprocess
import sys
import tempfile
import urllib.request

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/support"))
import namespaces
from servers import eventually, wait_until

TUTORIAL = ROOT / "examples/guide/tutorial.md"


def get(address):
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}", timeout=20) as reply:
            return reply.read().decode().strip()
    except OSError as error:
        return str(error)


def expect_answers(session, ports):
    """Waits until each of these ports gives the answers of a `console` block."""
    exchanges = re.findall(r"^\$ curl -L (\S+)\n(.*)$", session, re.M)
    assert exchanges
    for address, answer in exchanges:
        for port in ports:
            asked = address.replace(":8001/", f":{port}/")
            eventually(lambda: get(asked) == answer, lambda: f"{asked}: expected {answer!r}, but got {get(asked)!r}")


def expect_answers_for_many_clients():
    """Instances that waited for each other, or for idle connections, would run out of threads here."""

    def client(number):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", 8001 + number % 3, timeout=60)) as kept:
            for user in (f"user{number}_{request}" for request in range(10)):
                kept.request("GET", f"/hello/{user}")
                reply = kept.getresponse()
                text = reply.read().decode()
                if reply.status == 307:
                    text = get(reply.headers["Location"].removeprefix("http://"))
                assert text.startswith(f"Hello {user},"), f"{user} got {reply.status} {text!r}"

    with concurrent.futures.ThreadPoolExecutor(60) as pool:
        list(pool.map(client, range(60)))


def follow(greeter):
    with_three, after_crash, after_restart = re.findall(r"^```console\n(.*?)^```", TUTORIAL.read_text(), re.M | re.S)
    with contextlib.ExitStack() as stack:
        events = stack.enter_context(tempfile.NamedTemporaryFile("a"))

        def start(number):
            process = stack.enter_context(subprocess.Popen([greeter, str(number)], stdout=events))
            stack.callback(process.kill)
            return process

        def expect_event(line):
            wait_until(lambda: line in pathlib.Path(events.name).read_text(), line)

        third = [start(number) for number in (1, 2, 3)][-1]
        expect_answers(with_three, (8001, 8002, 8003))
        wait_until(lambda: "<title>" in get("127.0.0.1:9001/"), "the status page is served")
        expect_answers_for_many_clients()

        third.kill()
        expect_event("greeter-3 failed")
        expect_answers(after_crash, (8001, 8002))

        third = start(3)
        expect_answers(after_restart, (8001, 8002, 8003))
        third.terminate()
        assert third.wait(60) == 0
        expect_event("greeter-3 left")


if __name__ == "__main__":
    namespaces.isolate(needs_root=False)
    follow(sys.argv[1])
