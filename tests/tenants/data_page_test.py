"""Runs each statement of the guide's tenant-data.md beside a running member, and backs up and restores under load.

    data_page_test.py ONE_MEMBER PostgreSQL|SQLite
"""
import contextlib
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import threading

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/support"))
import servers

PROGRAM, KIND = os.path.abspath(sys.argv[1]), sys.argv[2]
unused = {section.partition("\n")[0]: [text for kinds, text in re.findall(r"```(?:sql\n--|sh\n#) (.*?)\n(.*?)```", section, re.S) if KIND in kinds]
          for section in (ROOT / "examples/guide/tenant-data.md").read_text().split("\n## ")}
BACK_UP, RESTORE, REPAIR = (unused[heading].pop(0) for heading in ("Back up", "Restore", "Repair"))
ACME, ODD = '{"balance": 5}', '{"balance": 7, "note": "\\"ü\\", \\\\"}'


def run(statements):
    return subprocess.check_output(client, input=statements, text=True, timeout=servers.PATIENCE)


def shell(commands, **variables):
    """Returns whether they succeed."""
    return subprocess.run(["sh", "-c", commands], env={**os.environ, **variables}, stdout=subprocess.DEVNULL, timeout=servers.PATIENCE).returncode == 0


def follow(heading):
    return run(unused[heading].pop(0))


def connect_to(new_address):
    global address, client
    address = os.environ["DATABASE"] = new_address
    client = ["psql", "-XqAt", "-v", "ON_ERROR_STOP=1", address] if KIND == "PostgreSQL" else ["sqlite3", "-bail", "-cmd", ".timeout 60000", address]


@contextlib.contextmanager
def steady_writes(expect):
    is_over = threading.Event()

    def write():
        while not is_over.is_set():
            expect("set busy {}", "{}")
    (writer := threading.Thread(target=write, daemon=True)).start()
    try:
        yield
    finally:
        is_over.set()
        writer.join()


@contextlib.contextmanager
def member(cluster="shop"):
    with contextlib.ExitStack() as own:
        process = servers.start(own, [PROGRAM, cluster, "leases", address], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

        def expect(line, pattern):
            def send():
                print(line, file=process.stdin, flush=True)
                return process.stdout.readline()[:-1]
            return servers.eventually(lambda: re.fullmatch(pattern, send()), send)
        yield expect


with contextlib.ExitStack() as cleanup:
    os.chdir(cleanup.enter_context(tempfile.TemporaryDirectory()))
    if KIND == "PostgreSQL":
        server = servers.Postgres(cleanup)
        connect_to(server.address)
        os.environ["PATH"] = f"{server.programs}:{os.environ['PATH']}"
        run("CREATE SCHEMA AUTHORIZATION CURRENT_USER")  # The tables are created in it, and a new database lacks it.
    elif shutil.which("sqlite3"):
        connect_to(os.path.abspath("tenants.db"))
    else:
        sys.exit("SKIPPED: sqlite3 is not installed")

    with member() as expect:
        def set_state(key, state):
            expect(f"set {key} {state}", re.escape(state))

        def has(key, state):
            expect(f"read {key}", re.escape(state))

        for key, state in ("acme", ACME), ("o'dd,\\", ODD), ("gone", "{}"):
            set_state(key, state)
        expect("erase gone", "")
        assert (listed := follow("List and query")) == "acme|5\no'dd,\\|7\n", listed
        follow("Export")
        # The ballast makes the backup take long enough for writes to arrive during it.
        run("INSERT INTO lifering_tenants (tenant_group, key, state) VALUES ('ballast', " +
            ("'k', repeat('x', 30000000)::bytea)" if KIND == "PostgreSQL" else "x'00', zeroblob(30000000))"))
        with steady_writes(expect):
            assert shell(BACK_UP)
        # A backup that fails, because of a file size limit or a wrong address, preserves the previous one.
        backup = pathlib.Path("backup.dump" if KIND == "PostgreSQL" else "backup.db")
        written_at = backup.stat().st_mtime_ns
        assert not shell('trap "" XFSZ; ulimit -f 10; ' + BACK_UP)
        assert not shell(BACK_UP, DATABASE=address + (" dbname=missing" if KIND == "PostgreSQL" else ".missing"))
        assert backup.stat().st_mtime_ns == written_at
        run("DELETE FROM lifering_tenants WHERE tenant_group = 'ballast'")
        expect("erase busy", "")
        assert shell(BACK_UP)

        # The import encounters a changed tenant, an erased one, and one that is in memory as new.
        set_state("acme", "{}")
        expect("erase o'dd,\\", "")
        has("new", "")
        with open("tenants.csv", "a") as exported:
            exported.write("new,{}\n")
        follow("Import")
        for key, state in ("acme", ACME), ("o'dd,\\", ODD), ("new", "{}"):
            has(key, state)
        assert run("SELECT count(expires_at) FROM lifering_tenants WHERE length(state) > 0") == "0\n"

        set_state("acme", "broken")
        run("UPDATE lifering_tenants_groups SET edition = 77")
        expect("read acme", ".*this is no JSON")
        run(REPAIR)
        has("acme", '{"balance": 0}')

        # A restore from an incomplete file fails, and changes nothing.
        complete = backup.read_bytes()
        for size in 0, len(complete) - 100 if KIND == "PostgreSQL" else 100:
            backup.write_bytes(complete[:size])
            assert not shell(RESTORE)
            assert run("SELECT count(*) FROM lifering_tenants WHERE length(key) = 3") == "1\n"
        backup.write_bytes(complete)

        run("CREATE VIEW sizes AS SELECT key, length(state) FROM lifering_tenants")
        with steady_writes(expect):
            # PostgreSQL may choose the restore as the victim of a deadlock. The page says to run it again.
            servers.wait_until(lambda: shell(RESTORE), "the restore has succeeded")
        expect("erase busy", "")
        has("acme", ACME)
        has("new", "")

        # A restore undoes an edit, although no write of the member is lost. The edition must not repeat.
        assert shell(BACK_UP)
        run(REPAIR)
        has("acme", '{"balance": 0}')
        edition = run("SELECT edition FROM lifering_tenants_groups")
        assert shell(RESTORE)
        assert run("SELECT edition FROM lifering_tenants_groups") != edition
        has("acme", ACME)
        set_state("new", "{1}")

        # Only empty records are deleted, and only after they expire.
        expect("erase gone", "")
        past = "now()" if KIND == "PostgreSQL" else "1"
        run(f"UPDATE lifering_tenants SET expires_at = {past} WHERE expires_at IS NOT NULL; UPDATE lifering_tenants_responses SET expires_at = {past}")
        counts = "SELECT count(*) FROM lifering_tenants; SELECT count(*) FROM lifering_tenants_responses"
        servers.eventually(lambda: run(counts) == "3\n0\n", lambda: run(counts))

    # The rest runs on a new, empty database, to which the tenants move.
    if KIND == "PostgreSQL":
        run("CREATE DATABASE moved")
    connect_to(address + " dbname=moved" if KIND == "PostgreSQL" else os.path.abspath("moved.db"))
    assert shell(RESTORE)
    if KIND == "PostgreSQL":
        run("CREATE ROLE shop LOGIN")
        follow("Database schema")
        schema = run("SELECT current_schema").strip()
        run(f"GRANT USAGE ON SCHEMA {schema} TO shop; ALTER ROLE shop SET search_path = {schema}")
        address += " user=shop"
    with member("new-name") as expect:
        expect("read acme", '.*belong to cluster "shop".*')
        follow("Accept another cluster or store")
        set_state("other", "{}")
        run("UPDATE lifering_tenants_groups SET id = 1")
        right = expect("read acme", r".*id mismatch \(found 1, expected (\d+)\).*")[1]
        run(unused["Accept another cluster or store"].pop(0).replace("12345", right))
        has("acme", ACME)

assert not any(unused.values()), unused
