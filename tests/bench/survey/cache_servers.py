"""lifering-cache beside one memcached. Each has one thread for its clients, which all connect to the first server."""
import time

from measuring import HOST, KEY_FILE, Server, compare, exchange, listen

CONNECTIONS = 8


def load(verb, size, depth, turns):
    """Each connection has `depth` keys. `verb` is set or get, which are pipelined, or multi-get."""
    def run(port, verb, turns):
        requests = []
        for number in range(CONNECTIONS):
            keys = [b"key:%d:%d:%03d" % (size, number, i) for i in range(depth)]
            requests.append({"multi-get": b"get " + b" ".join(keys) + b"\r\n",
                             "get": b"".join(b"get %s\r\n" % key for key in keys),
                             "set": b"".join(b"set %s 0 0 %d\r\n%s\r\n" % (key, size, bytes(size)) for key in keys)}[verb])
        value = len(b"VALUE %s 0 %d\r\n\r\n" % (keys[0], size)) + size
        expected = {"set": 8 * depth, "get": (value + 5) * depth, "multi-get": value * depth + 5}[verb]
        return depth * exchange(port, requests, lambda received: received == expected, turns)

    def fill_and_run(port):  # Filling makes the first round dearer, which the median ignores.
        if port not in filled:
            filled.add(port)
            run(port, "set", 1)
        return run(port, verb, turns)

    filled = set()
    return fill_and_run


def cache_servers(programs, _, cleanup):
    def cluster(port, size, *words):
        return Server(port, [listen(cleanup, each, programs / "lifering-cache", "--name", str(each), "--cluster", "survey",
                                    "--threads", "1", "--clients", f"{HOST}:{each}", "--bind", f"{HOST}:{each + 100}",
                                    "--seeds", f"{HOST}:{port + 100}", "--memory", "1024", "--log", "error", *words,
                                    env={"LIFERING_KEY_FILE": KEY_FILE.name})
                             for each in range(port, port + size)])

    memcached = listen(cleanup, 11300, "memcached", "-u", "nobody", "-t", "1", "-m", "1024", "-l", HOST, "-p", "11300")
    peers = {"memcached": Server(11300, [memcached])}
    servers = {"lifering-cache": cluster(11310, 1), "Three lifering-cache": cluster(11320, 3),
               "Three lifering-cache, 2 replicas": cluster(11330, 3, "--replicas", "2")}
    time.sleep(3)  # The shards move meanwhile.
    for verb, size, depth, turns in [("get", 100, 1, 200), ("get", 100, 50, 40), ("multi-get", 100, 100, 40), ("get", 100_000, 1, 30),
                                     ("multi-get", 10_000, 50, 6), ("set", 100, 1, 200), ("set", 100, 50, 20), ("set", 100_000, 1, 30)]:
        yield from compare(f"{verb} of {size} B" + f", {depth} at a time" * (depth > 1), peers | servers, load(verb, size, depth, turns))
