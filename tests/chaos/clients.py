"""Clients that never pause, and the history of what they have seen."""
import dataclasses
import itertools
import random
import time
from time import monotonic as now

from world import ask, in_background

STABLE_ITEMS = [f"stable-{number}" for number in range(60)]  # Never changed, so never loaded twice without a cause.
CHANGING_ITEMS = [f"changing-{number}" for number in range(4)]


@dataclasses.dataclass
class Request:
    verb: str
    key: str
    pod: str  # The one that the Service has chosen.
    began: float
    ended: float
    answer: str

    @property
    def is_ok(self):
        return self.answer.startswith("ok")

    @property
    def number(self):
        """The tenant's count, or the item's version."""
        return int(self.answer.split()[1])

    def __str__(self):
        return f"'{self.verb} {self.key}' at {self.pod} was answered with '{self.answer}'"


class Clients:
    """Each tenant has one client, which doesn't repeat a request. So its count must rise by one with each answer."""

    def __init__(self, world):
        self.world, self.history, self.streams = world, [], 0
        for client in range(8):  # The first two have one hot tenant each, which gives the balancer something to do.
            tenants = [f"tenant-{client}-{number}" for number in range(1 if client < 2 else 8)]
            in_background(self.repeat, "add", tenants, 0.08 if client < 2 else 0.2)
        for verb, items, pause in ("get", STABLE_ITEMS, 0.08), ("get", CHANGING_ITEMS, 0.1), ("put", CHANGING_ITEMS, 0.3):
            in_background(self.repeat, verb, items, pause)
        for number in range(4):
            in_background(self.keep_streaming, number)

    def repeat(self, verb, keys, pause):
        for key in itertools.cycle(keys):
            began, pod = now(), random.choice(self.world.ready() or [None])
            answer = ask(pod.ip, f"{verb} {key}") if pod else "error no pod is ready"
            self.history.append(Request(verb, key, pod and pod.name, began, now(), answer))
            time.sleep(pause)

    def keep_streaming(self, number):
        """A stream goes to its tenant's holder, since one that a pod passes on would end with that pod."""
        while True:
            time.sleep(0.5)
            tenant = f"tenant-{2 + number}-0"
            answers = (each.answer.split() for each in reversed(self.history[-500:]) if each.key == tenant and each.is_ok)
            holder = next(answers, [None] * 3)[2]
            for pod in self.world.ready():
                if self.streams and pod.name == holder:
                    ask(pod.ip, f"stream {tenant}", timeout=70)
