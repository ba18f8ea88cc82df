"""The example rate_limiter beside a cpp-httplib server with its counters in Redis or Valkey. Each figure includes all processes."""
import contextlib
import itertools
import shutil
import socket
import time

from measuring import HOST, KEY_FILE, Server, compare, listen


def load(clients, tenants):
    """A Server's `port` is a list here, over which the clients are spread."""
    numbers = itertools.count()

    def run(ports):
        turns = max(30, 500 // clients)
        with contextlib.ExitStack() as cleanup:
            links = [cleanup.enter_context(socket.create_connection((HOST, port), timeout=60))
                     for port in itertools.islice(itertools.cycle(ports), clients)]
            for _ in range(turns):
                for link in links:
                    tenant = next(numbers) * 7919 % tenants
                    link.sendall(b"POST /take HTTP/1.1\r\nHost: a\r\nX-Tenant: %d\r\nContent-Length: 0\r\n\r\n" % tenant)
                for link in links:
                    response = b""
                    while b" left" not in response:
                        response += link.recv(4096)
                        assert response.startswith(b"HTTP/1.1 200"), response
        return turns * clients
    return run


def limiters(programs, directory, cleanup):
    def store(port, *words):
        return listen(cleanup, port, shutil.which("valkey-server") or "redis-server", "--bind", HOST, "--port", str(port), "--save", "",
                      "--dir", directory, "--repl-diskless-sync-delay", "0", *words)

    def with_store(port, replicas):
        stores = [store(port + 1)] + [store(port + 2, "--replicaof", HOST, str(port + 1)) for _ in range(replicas)]
        return Server([port], [listen(cleanup, port, programs / "redis_limiter", str(port), str(port + 1), str(replicas)), *stores])

    def members(first, count, backups):
        ports = range(first, first + count)
        return Server(ports, [listen(cleanup, port, programs / "rate_limiter", env={
            "LIMIT": "1000000", "WINDOW": "1000000000", "BACKUPS": str(backups), "LIFERING_NAME": str(port), "LIFERING_CLUSTER": "survey",
            "LIFERING_SERVICE": f"{HOST}:{port}", "LIFERING_BIND": f"{HOST}:{port + 1000}", "LIFERING_CONTROL": f"{HOST}:{port + 2000}",
            "LIFERING_SEEDS": f"{HOST}:{first + 1000}", "LIFERING_KEY_FILE": KEY_FILE.name,
            "LIFERING_LOG": "error", "INSTANCE_IP": HOST}) for port in ports])

    single, replicated = {"Redis": with_store(7000, 0)}, {"Redis with a replica and WAIT": with_store(7010, 1)}
    plain = {f"rate_limiter, {count} member(s)": members(8000 + 20 * count, count, 0) for count in (1, 3, 4, 10)}
    backed_up = {f"rate_limiter, {count} members with backups": members(8500 + 20 * count, count, 1) for count in (3, 10)}
    time.sleep(8)  # The segments move meanwhile.
    for clients, tenants in (1, 1000), (8, 1000), (32, 1000), (32, 50_000):
        for peers, ours in (single, plain), (replicated, backed_up):
            yield from compare(f"{clients} client(s), {tenants} tenants", peers | ours, load(clients, tenants))
