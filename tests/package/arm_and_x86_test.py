"""Two native and two emulated ARM members form an encrypted cluster, compute the same owners, and detect each other's crashes.

    arm_and_x86_test.py WORK_DIRECTORY NATIVE_COMMAND...

arm_and_x86.sh builds the ARM agent in that directory, and then runs this.
"""
import base64
import contextlib
import json
import os
import pathlib
import random
import re
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
from servers import HOST, eventually

WORK, NATIVE = pathlib.Path(sys.argv[1]), sys.argv[2:]
TRANSLATED = WORK / "instructions.log"
ARM = ["qemu-aarch64", "-L", "/usr/aarch64-linux-gnu", "-E", f"LD_LIBRARY_PATH={WORK}/target/usr/lib/aarch64-linux-gnu"]
ARM_AGENT = WORK / "build/bin/lifering-agent"
MEMBERS = [("x86-a", "1", NATIVE), ("árm-b", "2.337", [*ARM, "-d", "in_asm", "-D", TRANSLATED, ARM_AGENT]),
           ("x86-ü", "0.71", NATIVE), ("arm-d", "1.5", [*ARM, ARM_AGENT])]

# The lengths lie around those at which the implementations of CRC-32 change their method.
rng = random.Random(1)
KEYS = ["".join(rng.choices("abcxyz0189:/-éß字", k=rng.choice([1, 3, 7, 8, 9, 15, 16, 17, 36, 64, 65, 200]))) for _ in range(5000)]


class Agent:
    def __init__(self, number, placement):
        self.name, weight, command = MEMBERS[number]
        self.process = subprocess.Popen(
            [*command, "--name", self.name, "--cluster", "mixed", "--bind", f"{HOST}:{7001 + number}", "--seeds", f"{HOST}:7001",
             "--seeds", f"{HOST}:7002", "--key-file", "key", "--placement", placement, "--weight", weight, "--zone", f"zoné{number // 2}",
             "--tolerated-outage", "20000", "--log", "error"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, encoding="utf-8", bufsize=1)

    def query(self, command):
        print(command, file=self.process.stdin)
        while "event" in (response := json.loads(self.process.stdout.readline())):
            pass
        return response

    def ring(self):
        return sorted(self.query(f"owners key {len(MEMBERS)}")["owners"])

    def owners(self):
        return [self.query(f"owners {key} 3")["owners"] for key in KEYS]

    def crash(self):
        self.process.kill()
        self.process.communicate()


def agreed_owners(agents):
    names = sorted(agent.name for agent in agents)
    eventually(lambda: all(agent.ring() == names for agent in agents))
    first, *others = [agent.owners() for agent in agents]
    assert all(other == first for other in others), "the members name different owners"
    assert {owners[0] for owners in first} == set(names), "a member owns no key"
    return first


with open(os.open("key", os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb") as file:
    file.write(base64.b64encode(os.urandom(32)) + b"\n")

for placement in ("slots", "classic", "mixed"):
    with contextlib.ExitStack() as stack:
        agents = [Agent(number, placement) for number in range(len(MEMBERS))]
        for agent in agents:
            stack.callback(agent.process.kill)
        before = agreed_owners(agents)
        for _ in ("an ARM member", "a native one"):
            agents.pop().crash()
            assert agreed_owners(agents) != before
    assert re.search(r" crc32[xwb] ", TRANSLATED.read_text()), "the ARM member has not used the processor's CRC-32 instructions"
    print(f"{placement}: all name the same owners for {len(KEYS)} keys, also after a crash of either kind")
