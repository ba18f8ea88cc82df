"""Checks that every example server shuts down gracefully on SIGTERM.

    shutdown_test.py BIN_DIRECTORY PROGRAM

Each case starts the program with lifering-agent as its peer, waits until the program is serving, and sends a signal. A shutdown is graceful if
the program exits with status 0 and the peer reports that it left. As a control, the same check must fail after SIGKILL. The program must
also exit if the signal arrives during its start.

Some examples have fixed ports, so the test runs in a separate network namespace, where all ports are free.
"""

import contextlib
import dataclasses
import json
import os
import pathlib
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/support/hosts"))
import namespaces
from servers import PATIENCE, Postgres, eventually, start, wait_until

PEER_ADDRESS = "127.0.0.1:7101"  # greeter has this address as a fixed seed.
CLEAN_ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("LIFERING_")}
GRACEFUL = {"exit status": 0, "peer reports": "left"}


@dataclasses.dataclass
class Example:
    program: str
    arguments: str = ""
    cluster: str = "example"
    name: str = "example"
    port: int = 8080
    schema: str = ""  # The SQL file to load, if the program requires PostgreSQL.


EXAMPLES = [
    Example("greeter", "3", cluster="tutorial", name="greeter-3", port=8003),
    Example("grpc_greeter", f"example 127.0.0.1 {PEER_ADDRESS}", cluster="greeters", port=50051),
    Example("rate_limiter"),
    Example("route_http", f"example 127.0.0.1 {PEER_ADDRESS}", cluster="shop"),
    Example("route_tenants"),
    Example("sessions"),
    Example("shop", schema="shop/schema.sql"),
    Example("tenant_service", "example 127.0.0.1:7946 127.0.0.1:8080 $DATABASE", schema="tenant_service/schema.sql"),
    Example("user_cache"),
]


def check_that_all_servers_are_listed():
    server = re.compile(r"httplib::Server|grpc::ServerBuilder|http_router router")
    programs = {path.stem for path in (ROOT / "examples").rglob("*.cpp") if server.search(path.read_text())}
    programs.remove("replicated_store")  # It serves only with two peers, so its own test checks its exits.
    listed = {example.program for example in EXAMPLES}
    assert programs == listed, f"EXAMPLES does not match the servers in examples/: {programs ^ listed}"


def check_that_examples_leave_the_lifetime_to_run():
    """No example, header or page has a cluster that is static or leaked, or a signal handler."""
    mistake = re.compile(r"static (lifering::)?cluster\b|new (lifering::)?cluster\(|\b(signal|sigaction)\(SIG(TERM|INT)")
    paths = [ROOT / "README.md", *(path for directory in ("examples", "include") for path in (ROOT / directory).rglob("*"))]
    for path in paths:
        if path.suffix in (".cpp", ".hpp", ".md"):
            found = mistake.search(path.read_text())
            assert not found, f"{path} contains {found[0]!r}, but should start and stop as the top of cluster.hpp shows"


def is_listening(port):
    with socket.socket() as client:
        return client.connect_ex(("127.0.0.1", port)) == 0


def start_example(cleanup, bin_directory, example, database):
    environment = CLEAN_ENVIRONMENT | {"LIFERING_NAME": "example", "LIFERING_CLUSTER": example.cluster, "LIFERING_SEEDS": PEER_ADDRESS,
                                       "INSTANCE_IP": "127.0.0.1", "DATABASE": database}
    if example.program == "sessions":
        environment |= {"LIFERING_BIND": "127.0.0.1:7946", "LIFERING_SERVICE": "127.0.0.1:8080"}
    arguments = [argument.replace("$DATABASE", database) for argument in example.arguments.split()]
    directory = cleanup.enter_context(tempfile.TemporaryDirectory())
    return start(cleanup, [bin_directory / example.program, *arguments], env=environment, cwd=directory, stdin=subprocess.DEVNULL)


def terminate_when_handled(process):
    """Waits until the process has called run(). A component can start the member earlier, and SIGTERM then ends the process."""
    status, deadline = pathlib.Path(f"/proc/{process.pid}/status"), time.monotonic() + PATIENCE
    while not int(re.search(r"SigCgt:\s*(\w+)", status.read_text())[1], 16) & 1 << signal.SIGTERM - 1:
        assert time.monotonic() < deadline, f"{process.args[0]} has no handler for SIGTERM"
    process.terminate()


def check_signal_during_start(bin_directory, example, database):
    """Sends SIGTERM as soon as the example has a handler for it. This is a race, so there are several attempts."""
    for _ in range(20):
        with contextlib.ExitStack() as cleanup:
            process = start_example(cleanup, bin_directory, example, database)
            terminate_when_handled(process)
            assert process.wait(PATIENCE) == 0, f"{example.program} failed after SIGTERM during its start"


def check_signal_during_name_conflict(bin_directory, example, database):
    """run() waits for as long as another process has the name, so only the signal can end this start."""
    with contextlib.ExitStack() as cleanup:
        log = cleanup.enter_context(tempfile.NamedTemporaryFile())
        start(cleanup, [bin_directory / "lifering-agent", "--name", example.name, "--cluster", example.cluster, "--bind", PEER_ADDRESS],
              env=CLEAN_ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=log)
        wait_until(lambda: ": serving." in pathlib.Path(log.name).read_text(), "the peer is serving")
        process = start_example(cleanup, bin_directory, example, database)
        wait_until(lambda: "is in use" in pathlib.Path(log.name).read_text(), "the peer has rejected the example")
        terminate_when_handled(process)
        assert process.wait(PATIENCE) == 0, f"{example.program} failed after SIGTERM while it waited for its name"


def shut_down(bin_directory, example, database, signal_number):
    """Starts the example and sends it the signal. Returns its exit status and the event that its peer reported."""
    with contextlib.ExitStack() as cleanup:
        directory = pathlib.Path(cleanup.enter_context(tempfile.TemporaryDirectory()))
        peer_output = directory / "peer.out"
        start(cleanup, [bin_directory / "lifering-agent", "--name", "peer", "--cluster", example.cluster, "--bind", PEER_ADDRESS],
              env=CLEAN_ENVIRONMENT, stdin=subprocess.DEVNULL, stdout=cleanup.enter_context(peer_output.open("w")))

        def events():
            """The peer's events about the example. The last line is skipped, because it may be incomplete."""
            parsed = [json.loads(line) for line in peer_output.read_text().split("\n")[:-1]]
            return [event for event in parsed if "member" in event and event["member"]["name"] != "peer"]

        wait_until(lambda: '"event":"ready"' in peer_output.read_text(), "the peer is ready")
        process = start_example(cleanup, bin_directory, example, database)

        def is_serving():
            assert process.poll() is None, f"{example.program} exited with status {process.returncode} before it was signaled"
            seen = events()
            return seen and seen[-1]["event"] != "failed" and seen[-1]["member"]["phase"] == "serving" and is_listening(example.port)

        wait_until(is_serving, f"{example.program} is serving")
        events_before = len(events())
        process.send_signal(signal_number)
        status = process.wait(PATIENCE)
        departures = eventually(lambda: [event["event"] for event in events()[events_before:] if event["event"] in ("left", "failed")],
                                lambda: f"the peer did not report the departure: {events()}")
        return {"exit status": status, "peer reports": departures[0]}


def main():
    bin_directory, program = pathlib.Path(sys.argv[1]).resolve(), sys.argv[2]
    check_that_all_servers_are_listed()
    check_that_examples_leave_the_lifetime_to_run()
    example = {example.program: example for example in EXAMPLES}[program]

    with contextlib.ExitStack() as cleanup:
        database = ""
        if example.schema:
            postgres = Postgres(cleanup)
            postgres.query((ROOT / "examples/services" / example.schema).read_text())
            database = postgres.address
        namespaces.isolate(needs_root=False)

        outcome = shut_down(bin_directory, example, database, signal.SIGTERM)
        assert outcome == GRACEFUL, f"{program} did not shut down gracefully: {outcome}"
        check_signal_during_start(bin_directory, example, database)
        check_signal_during_name_conflict(bin_directory, example, database)

        outcome = shut_down(bin_directory, example, database, signal.SIGKILL)
        assert outcome == {"exit status": -signal.SIGKILL, "peer reports": "failed"}, f"the control did not detect a crash: {outcome}"


if __name__ == "__main__":
    main()
