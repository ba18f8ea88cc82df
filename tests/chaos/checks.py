"""The guarantees that a run must meet. Each check returns its violations as (time, text), and quotes what it tests.

These checks read only the history. steps.py checks what `lifering status` reports during a fault, and chaos.py that the
service has recovered after it.
"""
import collections
import dataclasses
import itertools
import math
import re

FAULT = {"requests", "updates", "entries"}
DEPOSITS = ("deposit", "deposit-here")
BUSY_CLIENTS = 3  # Of the ledger "busy". Every other ledger has one writer.
LEDGER_EXPIRY = 15.01  # As in service.cpp, plus the resolution of the state map's clock.
SETTLING_TIME = 3.5  # Of a token, with a margin for a late timer.


@dataclasses.dataclass
class Excuse:
    """From the start of a step until the service has recovered, these guarantees are not expected to hold."""
    guarantees: set  # Of "requests", "updates", "entries", "removals" and "speed".
    began: float
    ended: float = math.inf


def is_excused(excuses, guarantees, began, ended):
    return any(guarantees & each.guarantees and each.began <= ended and began <= each.ended for each in excuses)


def busy_machine(timeline):
    """Excuses for a machine on which anything may be slow. State may be lost there only around the time of a logged long stall."""
    traces = re.compile(r"has stalled for \d{4}|This member's lease expired|: failed\.|continued serving without this node")
    return [Excuse({"speed"}, 0), *(Excuse(FAULT, time - 30, time + 60) for time, _, text in timeline if traces.search(text))]


def by_key(history, *verbs):
    found = collections.defaultdict(list)
    for request in history:
        if request.verb in verbs and request.is_ok:
            found[request.key].append(request)
    return found


def two_holders(history, proofs):
    """ownership.hpp: "Two members never have a valid tenure of one key at the same moment", and a fencing token is
    "greater than that of every earlier tenure of this key, on any member". A proof has a key, its holder, the token, and
    two times between which the tenure was valid at some moment."""
    responses = [[each.key, *each.response.split()[2:]] for each in history if each.verb in ("add", "stream") and each.is_ok]
    by_tenant = collections.defaultdict(list)
    for tenant, holder, token, earliest, latest in proofs + responses:
        by_tenant[tenant].append((float(earliest), float(latest), int(token), holder))
    for tenant, moments in by_tenant.items():
        by_end, greatest = collections.deque(sorted(moments, key=lambda each: each[1])), (0, None)
        for earliest, _, token, holder in sorted(moments):
            while by_end[0][1] < earliest:
                greatest = max(greatest, by_end.popleft()[2:])
            if token < greatest[0] or token == greatest[0] and holder != greatest[1]:
                yield earliest, f"{holder} held {tenant} with fencing token {token} after {greatest[1]} had held it with {greatest[0]}"


def failed_requests(history, excuses):
    """cluster.hpp: leave() "leaves the cluster so that no request is lost". The guide, of ownership: "The old holder
    finishes its work and persists its state before the new holder loads that state". However slow the machine is, a
    move must wait for the guards."""
    for request in history:
        guarantees = {"requests"} if "the guard has become invalid" in request.response else {"requests", "speed"}
        if not request.is_ok and not is_excused(excuses, guarantees, request.began, request.ended):
            yield request.ended, f"a request failed during planned steps: {request}"


def lost_updates(history, timeline, excuses):
    """ownership.hpp: "In a planned move the key's guards end first, then `release` runs to its end, and only then can
    `acquire` begin on the next holder"."""
    for tenant, requests in by_key(history, "add", "stream").items():
        for before, after in zip(requests, requests[1:]):
            if after.number <= before.number and not is_excused(excuses, {"updates"}, before.began, after.ended):
                yield after.ended, f"the count of {tenant} went from {before.number} to {after.number}"
    for time, pod, text in timeline:
        if text.startswith("state is lost") and not is_excused(excuses, {"updates"}, time - 5, time):
            yield time, f"{pod} reported that {text}"


def wrong_ledgers(history):
    """sharding.md: the database contains "every acknowledged write once, and no write twice". No fault excuses a breach."""
    acknowledged, sent = collections.defaultdict(dict), collections.Counter(busy=BUSY_CLIENTS - 1)  # Some are still under way.
    for request in (each for each in history if each.verb in (*DEPOSITS, "delete")):
        balances = acknowledged[request.key]  # When each was acknowledged.
        if request.verb == "delete":
            sent[request.key] -= len(balances) if request.is_ok else 0
            balances.clear()
            continue
        sent[request.key] += 1
        if request.is_ok:
            earlier = next((balance for balance, at in reversed(balances.items()) if at < request.began), 0)
            if request.number in balances or request.number < earlier:
                yield request.ended, f"an acknowledged deposit was lost: {request}, after the balance {max(balances)}"
            if request.number > sent[request.key]:
                yield request.ended, f"a deposit was applied twice or after its deletion: {request}, after {sent[request.key]} requests"
            balances[request.number] = request.ended


def stale_ledgers(history, excuses):
    """sharding.md: a read can be stale only "until the object expires". During planned steps, a ledger whose writes are
    routed by the ring is current as soon as its token has settled."""
    deposits = by_key(history, *DEPOSITS)
    for key, reads in by_key(history, "balance").items():
        for read in reads:
            if missed := next((each for each in deposits[key] if each.number > read.number), None):
                needs_expiry = key.startswith("stray") or is_excused(excuses, {"requests", "speed"}, missed.began, read.ended)
                if read.began - missed.ended > (LEDGER_EXPIRY if needs_expiry else SETTLING_TIME):
                    yield read.ended, f"{read}, {read.began - missed.ended:.1f} s after the balance {missed.number} was acknowledged"


def lost_entries(history, excuses):
    """cache.hpp: "Members that join, leave or drain lose no entry". A member that finds its peers slow may load an entry
    for itself, but the cache stores a second value only if it has lost the first."""
    for page, requests in by_key(history, "browse").items():
        stored = {}  # By the entry's position: its value, and when that was last seen.
        for request in requests:
            for entry, value in enumerate(request.response.split()[1:]):
                former, seen_at = stored.get(entry, (value, None))
                guarantees = {"entries", "requests", "speed"} if value == "-" else {"entries"}
                if value != "-":
                    stored[entry] = value, request.began
                if value != former and not is_excused(excuses, guarantees, seen_at, request.ended):
                    yield request.ended, f"the entry {page}-{entry} was loaded again, as observed by {request.pod}"


def removed_values(history, excuses):
    """cache.hpp: "Once remove() has succeeded, a later get() on any member returns only values whose loading began
    after remove() was called". The header's limits except long partitions, and starts that no seed responds to."""
    puts = by_key(history, "put")
    for item, gets in by_key(history, "get").items():
        for get in gets:
            put = next((each for each in reversed(puts[item]) if each.ended < get.began), None)
            if put and get.number < put.number and not is_excused(excuses, {"removals"}, get.began, get.ended):
                yield get.ended, f"{get}, although the removal for version {put.number} had succeeded at {put.pod}"


def disturbed_neighbours(history, bad_member, began, ended, patience):
    """cache.hpp: if the local loader works, "get() never fails because of another member". Other
    requests may fail for `patience` seconds, or if the error comes from the bad member itself.
    ownership.hpp: "one member that reaches the store can serve all keys". A ledger's requests
    depend on its owner, which may be the bad member."""
    for request in (each for each in history if each.verb not in (*DEPOSITS, "balance")):
        allowed = 0 if request.verb in ("get", "browse") else math.inf if "it misbehaves" in request.response else patience
        is_within = began + allowed < request.began and request.ended < ended
        if not request.is_ok and is_within and request.pod not in (bad_member, None):
            yield request.ended, f"{request.began - began:.0f} s after the fault began, {request}"


def leaks_in_moves(pod, heaps):
    """`heaps` has the time and the pod's KiB after each of several drains. Tables grow now and then, and the cache's
    bounded log of changes grows with time, but only a leak grows with every move."""
    if heaps and all(more - less > 32 + 4 * (later - earlier) for (earlier, less), (later, more) in itertools.pairwise(heaps)):
        yield heaps[-1][0], f"the heap of {pod} has grown with each drain, in KiB: {[size for _, size in heaps]}"


def leaks(pod, level, current, members, log_lines):
    """cache.hpp: "Memory, waiting callers and threads are bounded". ownership.hpp: threads "end when they are idle".
    `level` is that of a new pod, and `log_lines` are this pod's in ten quiet seconds."""
    allowed = {"threads": level["threads"] + 12, "KiB": level["KiB"] + 6000,
               "descriptors": level["descriptors"] + 2 * members + 16}
    for resource, most in allowed.items():
        if current[resource] > most:
            yield math.inf, f"{pod} has {current[resource]} {resource} while idle, but a new pod had {level[resource]}"
    if log_lines > 2:
        yield math.inf, f"{pod} logged {log_lines} lines in ten idle seconds"
