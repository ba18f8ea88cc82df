"""Follows the tutorial: pastes its blocks into a shell, and compares the output with the page.

    tutorial_test.py GREETER

Each block is pasted whole and only once, so a block that uses a server before it is ready fails this test.
The tutorial has fixed ports, so this script moves into a separate network namespace.
"""

import concurrent.futures
import contextlib
import http.client
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import threading
import urllib.request

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/support/hosts"))
import namespaces
from servers import PATIENCE, eventually, wait_until

TUTORIAL = ROOT / "examples/guide/tutorial.md"


def get(address):
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}", timeout=20) as reply:
            return reply.read().decode().strip()
    except OSError as error:
        return str(error)


def expect_greetings(shown, ports):
    """Waits until each of these ports returns the greetings that the page shows."""
    greetings = re.findall(r"^(Hello (\w+),.*)$", shown, re.M)
    assert greetings
    for greeting, user in greetings:
        for port in ports:
            address = f"127.0.0.1:{port}/hello/{user}"
            eventually(lambda: get(address) == greeting, lambda: f"{address}: expected {greeting!r}, but got {get(address)!r}")


def expect_greetings_for_many_clients():
    """Instances that waited for each other, or for idle connections, would run out of threads here."""

    def client(number):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", 8001 + number % 3, timeout=60)) as kept:
            for user in (f"user{number}_{request}" for request in range(10)):
                kept.request("GET", f"/hello/{user}")
                reply = kept.getresponse()
                text = reply.read().decode()
                assert text.startswith(f"Hello {user},"), f"{user} got {reply.status} {text!r}"

    with concurrent.futures.ThreadPoolExecutor(60) as pool:
        list(pool.map(client, range(60)))


@contextlib.contextmanager
def no_request_fails(user):
    """Sends the user's requests to the first member meanwhile."""
    must_stop = threading.Event()

    def client():
        while not must_stop.wait(0.05):
            text = get(f"127.0.0.1:8001/hello/{user}")
            assert text.startswith(f"Hello {user},"), text

    with concurrent.futures.ThreadPoolExecutor(1) as pool, contextlib.ExitStack() as cleanup:
        cleanup.callback(must_stop.set)
        requests = pool.submit(client)
        yield
    requests.result()


def steps_of_page():
    """Returns each `sh` block that runs the members, paired with its output: the `text` block that follows it, if there is one."""
    page = TUTORIAL.read_text()
    steps = []
    for language, text in re.findall(r"^```(\w+)\n(.*?)^```", page[page.index("\n## 3. "):page.index("\n## Prepare for")], re.M | re.S):
        if language == "sh":
            steps.append((text, ""))
        else:
            steps[-1] = (steps[-1][0], text)
    return steps


@contextlib.contextmanager
def terminal(directory):
    """Yields a function that pastes a block into one long-lived shell. Every command must succeed and print what the page shows."""
    (directory / ".curlrc").write_text(f'silent\nnoproxy = "*"\nmax-time = {PATIENCE}\n')
    screen, prompt = directory / "screen", "<prompt>\n"
    with screen.open("a") as output:
        shell = subprocess.Popen(["bash", "-e"], stdin=subprocess.PIPE, stdout=output, text=True, cwd=directory,
                                 env={**os.environ, "CURL_HOME": str(directory)}, start_new_session=True)

    def paste(commands, shown):
        screen.write_text("")
        shell.stdin.write(f"{commands}[ $? = 0 ]\necho '{prompt.strip()}'\n")  # -e alone ignores a failure before an &&.
        shell.stdin.flush()
        wait_until(lambda: screen.read_text().endswith(prompt) or shell.poll() is not None, f"this block completes:\n{commands}")
        assert screen.read_text() == shown + prompt, f"{commands}should succeed and print {shown!r}, but got {screen.read_text()!r}"

    try:
        yield paste
    except BaseException:
        subprocess.call("tail -n 40 *.log", shell=True, cwd=directory)
        raise
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        shell.wait()


def follow(greeter):
    start, query, crash, restart, stop_third, stop_others = steps_of_page()
    with tempfile.TemporaryDirectory() as name, terminal(directory := pathlib.Path(name)) as paste:
        (directory / "build").mkdir()
        (directory / "build/greeter").symlink_to(pathlib.Path(greeter).resolve())

        def expect_event(line):
            wait_until(lambda: any(line in log.read_text() for log in directory.glob("greeter-[12].log")), line)

        paste(*start)
        paste(*query)
        expect_greetings(query[1], (8001, 8002, 8003))
        wait_until(lambda: "<title>" in get("127.0.0.1:9001/"), "the status page is served")
        expect_greetings_for_many_clients()
        expect_greetings(query[1], (8001, 8002, 8003))

        with no_request_fails("alice"):  # The router sends a read again.
            paste(*crash)
        expect_event("greeter-3 failed")
        expect_greetings(crash[1], (8001, 8002))

        paste(*restart)
        expect_greetings(restart[1], (8001, 8002, 8003))

        with no_request_fails("alice"):
            paste(*stop_third)  # The block's `wait` fails unless the member exits with status 0.
        expect_event("greeter-3 left")
        paste(*stop_others)


if __name__ == "__main__":
    namespaces.isolate("curl", needs_root=False)
    follow(sys.argv[1])
