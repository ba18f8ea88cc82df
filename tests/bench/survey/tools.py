"""The control API and the command line."""
import http.client
import resource
import subprocess

from measuring import HOST, Row, cost


def command(*words):
    def used():
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) * 1e9

    def once():
        before = used()
        subprocess.run(words, stdout=subprocess.DEVNULL, check=True)
        return used() - before

    return min(once() for _ in range(3))


def route(member, path):
    def load():
        for _ in range(10):
            link.request("GET", path)
            link.getresponse().read()
        return 10

    link = http.client.HTTPConnection(HOST, 7947)
    return min(cost([member], load) for _ in range(3))


def tools(programs, directory, _):
    lifering = programs / "lifering"
    for size in 100, 1000:
        words = [programs / "bench_member", str(size), f"serve:{HOST}:7947"]
        with subprocess.Popen(words, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as member:
            member.stdout.readline(), member.stdout.readline()
            for path in "/owner?key=k", "/metrics", "/ring/table", "/members":
                yield Row(f"GET {path}, {size} members", route(member, path), "GET /ready", route(member, "/ready"))
            yield Row(f"lifering members, {size} members", command(lifering, "members", "--at", f"{HOST}:7947"), "true", command("true"))

    keys = directory / "keys"
    keys.write_text("".join(f"user:{i}\n" for i in range(1_000_000)))
    for size, replicas in (10, 1), (1000, 3):
        nodes = ",".join(f"node-{i}" for i in range(size))
        yield Row(f"lifering ring owner, a million keys, {size} nodes, {replicas} replicas",
                  command(lifering, "ring", "owner", "--nodes", nodes, "--replicas", str(replicas), "--keys-file", keys),
                  "awk, which copies them", command("awk", '{ print $0 "\\tnode-100" }', keys))
