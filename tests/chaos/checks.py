"""The promises that a run must keep. Each check returns its violations as (time, text), and quotes what it tests.

Those here read only the history. steps.py checks what `lifering status` says during a fault, and chaos.py that the
service is whole after it.
"""
import collections
import dataclasses
import math


@dataclasses.dataclass
class Excuse:
    """From the start of a step until the service is whole again, these promises are not expected to hold."""
    promises: set  # Of "requests", "updates", "entries" and "removals".
    began: float
    ended: float = math.inf


def is_excused(excuses, promise, began, ended):
    return any(promise in each.promises and each.began <= ended and began <= each.ended for each in excuses)


def by_key(history, verb):
    found = collections.defaultdict(list)
    for request in history:
        if request.verb == verb and request.is_ok:
            found[request.key].append(request)
    return found


def two_holders(history):
    """ownership.hpp: "Two members never have a valid tenure of one key at the same moment", and a fencing token is
    "greater than that of every earlier tenure of this key, on any member"."""
    for tenant, requests in by_key(history, "add").items():
        # The tenure was valid at some moment between the last two words of an answer.
        moments = [(float(words[4]), float(words[5]), int(words[3]), words[2])
                   for words in (each.answer.split() for each in requests)]
        by_end, greatest = collections.deque(sorted(moments, key=lambda each: each[1])), (0, None)
        for earliest, _, token, holder in sorted(moments):
            while by_end[0][1] < earliest:
                greatest = max(greatest, by_end.popleft()[2:])
            if token < greatest[0] or token == greatest[0] and holder != greatest[1]:
                yield earliest, f"{holder} held {tenant} with the token {token} after {greatest[1]} had with {greatest[0]}"


def failed_requests(history, excuses):
    """cluster.hpp: leave() "leaves the cluster so that no request is lost". The guide, of ownership: "The old holder
    finishes and stores before the new one loads. Requests wait meanwhile"."""
    for request in history:
        if not request.is_ok and not is_excused(excuses, "requests", request.began, request.ended):
            yield request.ended, f"a request has failed during planned steps: {request}"


def lost_updates(history, excuses):
    """ownership.hpp: "In a planned move the key's guards end first, then `release` runs to its end, and only then can
    `acquire` begin on the next holder"."""
    for tenant, requests in by_key(history, "add").items():
        for before, after in zip(requests, requests[1:]):
            if after.number <= before.number and not is_excused(excuses, "updates", before.began, after.ended):
                yield after.ended, f"the count of {tenant} went from {before.number} to {after.number}"


def lost_entries(timeline, excuses):
    """cache.hpp: "Members that join, leave or drain lose no entry"."""
    loaded_at = {}
    for time, pod, text in timeline:
        if text.startswith("loaded "):
            if text in loaded_at and not is_excused(excuses, "entries", loaded_at[text], time):
                yield time, f"{pod} has {text} again, although nothing has failed since its last load"
            loaded_at[text] = time


def removed_values(history, excuses):
    """cache.hpp: "Once remove() has succeeded, a later get() on any member returns only values whose loading began
    after remove() was called". The header's limits except long partitions, and starts that no seed answers."""
    puts = by_key(history, "put")
    for item, gets in by_key(history, "get").items():
        for get in gets:
            put = next((each for each in reversed(puts[item]) if each.ended < get.began), None)
            if put and get.number < put.number and not is_excused(excuses, "removals", get.began, get.ended):
                yield get.ended, f"{get}, although the removal for version {put.number} had succeeded at {put.pod}"


def disturbed_neighbours(history, bad_member, began, ended):
    """ownership.hpp: "Any number of members may fail, and any one that reaches the store goes on". cache.hpp: "The cache
    never makes its process unready". A request may still fail because of what the bad member itself answers."""
    for request in history:
        is_elsewhere = request.pod != bad_member and "it misbehaves" not in request.answer
        if not request.is_ok and is_elsewhere and began < request.began and request.ended < ended:
            yield request.ended, f"long after {bad_member} became bad, {request}"


def leaks(pod, level, current, members, log_lines):
    """cache.hpp: "Memory, waiting callers and threads are bounded". ownership.hpp: threads "end when they are idle".
    `level` is that of a new pod, and `log_lines` are this pod's in ten quiet seconds."""
    allowed = {"threads": level["threads"] + 12, "MiB": level["MiB"] + 32,
               "descriptors": level["descriptors"] + 2 * members + 16}
    for resource, most in allowed.items():
        if current[resource] > most:
            yield math.inf, f"{pod} has {current[resource]} {resource} at rest, and a new pod had {level[resource]}"
    if log_lines > 2:
        yield math.inf, f"{pod} has logged {log_lines} lines in ten seconds at rest"
