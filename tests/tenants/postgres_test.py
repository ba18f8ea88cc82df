"""The state store for PostgreSQL, against a real server.

    postgres_test.py STATE_CLIENT
"""
import contextlib
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support"))
import servers


def run_client(address, *keys):
    return subprocess.check_output([sys.argv[1], address, *keys], text=True)


def expect(text, address, *keys):
    """A busy machine may make a call miss its timeout."""
    servers.eventually(lambda: text in run_client(address, *keys), lambda: run_client(address, *keys))


@contextlib.contextmanager
def transaction(statement):
    with subprocess.Popen([server.programs / "psql", "-XqAt", server.address], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as session:
        session.stdin.write(f"BEGIN; {statement}; SELECT 'begun';\n".encode())
        session.stdin.flush()
        while session.stdout.readline() != b"begun\n":
            assert session.poll() is None
        yield


def index_entries_read():
    return int(server.query("SELECT idx_tup_read FROM pg_stat_user_indexes WHERE indexrelname = 'lifering_tenants_responses_expiry'"))


with contextlib.ExitStack() as cleanup:
    server = servers.Postgres(cleanup, "--default_transaction_isolation=serializable", "--synchronous_commit=off")
    server.query("CREATE ROLE guest LOGIN; REVOKE CREATE ON SCHEMA public FROM PUBLIC")
    guest = server.address_in(server.directory, user="guest")
    expect("failed to create table lifering_tenants", guest, "a")

    addresses = list(filter(None, [server.address, server.start_pgbouncer()]))
    for address in addresses:
        assert (faults := run_client(address)) == "", faults
    # The erasure of many responses has really emptied them, and has finished.
    assert server.query("SELECT count(*) FROM lifering_tenants_responses WHERE length(name) = 4 AND response <> ''") == "0"
    assert server.query("SELECT count(*) FROM lifering_tenants_erasures") == "0"

    # The documented permissions are enough, and a save is durable although the server's default is not.
    server.query("""GRANT SELECT, INSERT, UPDATE, DELETE ON lifering_tenants, lifering_tenants_responses, lifering_tenants_erasures TO guest;
                    ALTER TABLE lifering_tenants ADD CHECK (current_setting('synchronous_commit') = 'on') NOT VALID""")
    expect("111", guest, "a", "b", "c")

    # A pooled connection has the same settings as a direct one.
    server.query("""ALTER TABLE lifering_tenants ADD CHECK (current_setting('transaction_isolation') = 'read committed'
                    AND current_setting('enable_seqscan') = 'off' AND current_setting('statement_timeout') = '3s') NOT VALID""")
    for address in addresses:
        expect("111", address, "a", "b", "c")

    # While a snapshot is open, deleted rows stay in the index. Only a client's first sweep may read them again.
    server.query("""INSERT INTO lifering_tenants_responses SELECT 'test', 'old', int4send(i), '', now() - interval '1 h' + i * interval '1 ms', 1
                    FROM generate_series(1, 20000) AS i""")
    with transaction("TABLE lifering_tenants_groups"):
        before = index_entries_read()
        assert run_client(server.address, "--sweep") == ""
        assert server.query("SELECT count(*) FROM lifering_tenants_responses WHERE key = 'old'") == "0"
        servers.wait_until(lambda: index_entries_read() >= before + 20000, "the statistics are up to date")
        assert (read := index_entries_read() - before) < 5 * 20000, read

    with transaction("SELECT FROM lifering_tenants WHERE key = 'b' FOR UPDATE"):
        expect("101", guest, "a", "b", "c")
    with transaction("LOCK lifering_tenants"):
        for address in addresses:
            expect("PostgreSQL at ", address, "a")
            servers.wait_until(lambda: server.query("SELECT count(*) FROM pg_locks WHERE NOT granted") == "0", "the server has given up too")

    # A commit can fail after the statement has returned its rows.
    server.query("""CREATE FUNCTION fail_commit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''not today''; END';
                    CREATE CONSTRAINT TRIGGER late AFTER UPDATE ON lifering_tenants INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION fail_commit()""")
    for address in addresses:
        expect("not today", address, "a")
