"""Runs the README's HTTP service on three members.

    route_http_test.py ROUTE_HTTP
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "proxies"))
from proxies import PATIENCE, Processes, eventually, fetch
from namespaces import isolate


def responses(number):
    return [fetch(f"127.0.0.{number}:8080", "/", headers={"X-Tenant": tenant}) for tenant in range(30)]


def served_by(*numbers):
    return {(200, b"served by m%d\n" % number) for number in numbers}


isolate(needs_root=False)
with Processes() as processes:
    members = [processes.start([sys.argv[1], f"m{number}", f"127.0.0.{number}", "127.0.0.1:7946"]) for number in (1, 2, 3)]
    eventually(lambda: set(responses(1)) == served_by(1, 2, 3) and responses(1) == responses(2) == responses(3))
    assert fetch("127.0.0.3:7947", "/ready")[0] == 200

    members[2].terminate()
    eventually(lambda: fetch("127.0.0.3:7947", "/ready")[0] != 200)
    assert set(responses(1)) <= served_by(1, 2, 3)
    assert members[2].wait(PATIENCE) == 0
    assert set(responses(2)) == served_by(1, 2)
