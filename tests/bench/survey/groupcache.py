"""The library's cache beside groupcache, each with two members and values of 100 bytes."""
import statistics

import bench_loader
from measuring import Row, cost


def local_hits(count):
    def measure(member, _, turn):
        keys = member.request("keys user:", count * 2, "own")
        member.request("get 1 32")
        member.request("shuffle")
        passes = int(500_000 // keys)
        return cost([member.process], lambda: (member.request("get", passes, 1), passes * keys)[1])
    return measure


def remote_hits(threads):
    def measure(requester, owner, turn):
        prefix = f"{threads}:{turn}:"  # Each key is requested once, so that neither cache has a local copy of it.
        owner.request("keys", prefix, 10_000, "own")
        owner.request("get 1 16")
        keys, loads = requester.request("keys", prefix, 10_000, "foreign"), owner.request("loads") + requester.request("loads")
        used = cost([requester.process, owner.process], lambda: (requester.request("get 1", threads), keys)[1])
        assert owner.request("loads") + requester.request("loads") == loads, "a get that should have hit has called the loader"
        return used
    return measure


def groupcache(programs, directory, cleanup):
    clusters = [bench_loader.in_own_network(lambda: bench_loader.start_cluster(each, 2))
                for each in (programs / "bench_loader", bench_loader.build_groupcache(directory))]
    cleanup.callback(bench_loader.stop, *clusters)
    for name, measure in {"on the owner, 1000 keys": local_hits(1000), "on the owner, 100000 keys": local_hits(100_000),
                          "on another member, 1 caller": remote_hits(1), "on another member, 16 callers": remote_hits(16)}.items():
        ours, theirs = map(statistics.median, zip(*([measure(*members, turn) for members in clusters] for turn in range(5))))
        yield Row(f"cache hit {name}", ours, "groupcache", theirs)
