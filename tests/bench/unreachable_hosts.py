"""How long a cluster of lifering-agent processes takes to detect that a member's host is unreachable.

    python3 tests/bench/unreachable_hosts.py AGENT [--members N] [--hosts K] [FLAGS FOR EVERY AGENT...]

Needs root and iproute2. The N survivors share one network namespace. Each of K further agents
has a separate namespace on a bridge. One after the other, these are unplugged from the bridge and killed, so that
nothing responds for them, not even with an error.
"""
import argparse
import pathlib
import statistics
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
import namespaces
from agents import Agent, wait_until_idle
from namespaces import NODE
from servers import wait_until

SEED = f"{NODE}:20000"


def measure(program, members, hosts, flags, agents):
    def command(name, address):
        return [program, "--name", name, "--cluster", "bench", "--bind", address, "--seeds", SEED, "--log", "error",
                "--allow", "10.0.0.0/8", *flags]

    namespaces.isolate()
    namespaces.make_bridge()
    for number in range(members):
        name = f"survivor-{number}"
        agents.append(Agent(name, command(name, f"{NODE}:{20000 + number}")))
        time.sleep(0.05)
    networks = [namespaces.Host(number, f"10.9.0.{number + 1}") for number in range(hosts)]
    for number, network in enumerate(networks):
        name = f"host-{number}"
        agents.append(Agent(name, network.inside(*command(name, f"{network.ip}:20000"))))
    wait_until(lambda: all(len(each.present) == len(agents) for each in agents), "all see all")
    survivors, times = agents[:members], []
    for number, victim in enumerate(agents[members:]):
        wait_until_idle()
        name, unplugged_at = f"host-{number}", time.time()
        networks[number].unplug()
        victim.process.kill()
        wait_until(lambda: all(name in each.failed_at for each in survivors), f"all know that {name} has failed")
        times.append(max(each.failed_at[name] for each in survivors) - unplugged_at)
    wrong = sum(name.startswith("survivor") for each in survivors for name in each.failed_at)
    print(f"{members} survivors, flags {flags}: an unreachable host is known to all after {statistics.median(times):.2f} s "
          f"(median of {hosts}), at worst {max(times):.2f} s; {wrong} failures reported about healthy members")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("agent")
    parser.add_argument("--members", type=int, default=93)
    parser.add_argument("--hosts", type=int, default=15)
    given, agent_flags = parser.parse_known_args()
    started = []
    try:
        measure(given.agent, given.members, given.hosts, agent_flags, started)
    finally:
        for each in started:
            each.process.kill()
