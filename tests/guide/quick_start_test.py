"""Follows the README's quick start: runs two members, stops them with Ctrl-C, and compares the first one's output with the page.

    quick_start_test.py QUICK_START
"""
import pathlib
import re
import signal
import sys

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/proxies"))
from proxies import PATIENCE, Processes, eventually
from namespaces import isolate

page = (ROOT / "README.md").read_text()
first_ip, second_ip = re.findall(r"`build/quick_start\s+([\d.]+)`", page)
shown = re.search(r"^```text\n(.*?)^```", page, re.M | re.S)[1].splitlines()

isolate(needs_root=False)
signal.signal(signal.SIGINT, signal.default_int_handler)  # In a background job, the members would inherit that it is ignored.
with Processes() as processes:
    output = processes.directory / "output"

    def expect(lines):
        eventually(lambda: output.read_text().splitlines() == lines, lambda: f"expected {lines}, but got {output.read_text()!r}")

    first = processes.start([sys.argv[1], first_ip], stdout=processes.enter_context(output.open("w")))
    expect(shown[:1])
    second = processes.start([sys.argv[1], second_ip])
    expect(shown[:2])
    for member in second, first:
        member.send_signal(signal.SIGINT)
        assert member.wait(PATIENCE) == 0
        expect(shown)
