"""A running lifering-agent, or another program that prints the same events."""
import json
import random
import subprocess
import threading
import time


def wait_until_idle():
    """For some seconds after a change, members send extra pings to confirm each other's rings, and so find a failure
    sooner than usual. The random part varies the phase of the regular probes."""
    time.sleep(14 + random.random())


class Agent:
    def __init__(self, name, command):
        self.name = name
        self.present = {name}  # The members that it currently sees.
        self.failures = []  # The name in each of its failure reports.
        self.failed_at = {}  # The Unix time of its first failure report about each member.
        self.process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        threading.Thread(target=self.read_events, daemon=True).start()

    def read_events(self):
        for event in map(json.loads, self.process.stdout):
            if event.get("event") == "joined":
                self.present.add(event["member"]["name"])
            elif event.get("event") == "failed":
                name = event["member"]["name"]
                self.present.discard(name)
                self.failures.append(name)
                self.failed_at.setdefault(name, event.get("t"))
