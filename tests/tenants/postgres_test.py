"""The state store for PostgreSQL, against a real server.

    postgres_test.py STATE_CLIENT
"""
import contextlib
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support"))
import servers


def ask(address, *keys):
    return subprocess.check_output([sys.argv[1], address, *keys], text=True)


def expect(part, address, *keys):
    """A busy machine may make a call miss its timeout."""
    servers.eventually(lambda: part in ask(address, *keys), lambda: ask(address, *keys))


@contextlib.contextmanager
def transaction(statement):
    with subprocess.Popen([server.programs / "psql", "-XqAt", server.address], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as session:
        session.stdin.write(f"BEGIN; {statement}; SELECT 'begun';\n".encode())
        session.stdin.flush()
        while session.stdout.readline() != b"begun\n":
            assert session.poll() is None
        yield


with contextlib.ExitStack() as cleanup:
    server = servers.Postgres(cleanup, "--default_transaction_isolation=serializable", "--synchronous_commit=off")
    server.query("CREATE ROLE guest LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    guest = server.address_in(server.folder, user="guest")
    expect("can't create the table lifering_tenants", guest, "a")

    addresses = list(filter(None, [server.address, server.start_pgbouncer()]))
    for address in addresses:
        assert (faults := ask(address)) == "", faults
    # The erasure of many answers has really emptied them, and has left no marker.
    assert server.query("SELECT count(*) FROM lifering_tenants_answers WHERE name = '' OR length(name) = 4 AND answer <> ''") == "0"

    # The documented permissions are enough, and a save is durable although the server's default is not.
    server.query("""GRANT SELECT, INSERT, UPDATE, DELETE ON lifering_tenants, lifering_tenants_answers TO guest;
                    ALTER TABLE lifering_tenants ADD CHECK (current_setting('synchronous_commit') = 'on') NOT VALID""")
    expect("111", guest, "a", "b", "c")

    with transaction("SELECT FROM lifering_tenants WHERE key = 'b' FOR UPDATE"):
        expect("101", guest, "a", "b", "c")
    with transaction("LOCK lifering_tenants"):
        for address in addresses:
            expect("PostgreSQL at ", address, "a")
            servers.wait_until(lambda: server.query("SELECT count(*) FROM pg_locks WHERE NOT granted") == "0", "the server has given up too")

    # A commit can fail after the statement has returned its rows.
    server.query("""CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''not today''; END';
                    CREATE CONSTRAINT TRIGGER late AFTER UPDATE ON lifering_tenants INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION refuse()""")
    for address in addresses:
        expect("not today", address, "a")
