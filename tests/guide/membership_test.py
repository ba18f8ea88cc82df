"""Runs the program of membership.md with the page's commands, through a pause, a quick restart, a crash and a leave.

    membership_test.py DIVIDE_JOBS
"""
import pathlib
import re
import shlex
import signal
import subprocess
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests/proxies"))
from proxies import PATIENCE, Processes, eventually
from namespaces import isolate

PROGRAM = str(pathlib.Path(sys.argv[1]).resolve())
CREATE_KEY, START = re.findall(r"^```sh\n(.*?)^```", (ROOT / "examples/guide/membership.md").read_text(), re.M | re.S)
JOBS = ["audit", "backup", "billing", "cleanup", "email", "export"]


class Worker:
    """One process. Its output includes its log."""

    def __init__(self, processes, number, variables=""):
        self.name, self.output = f"worker-{number}", processes.directory / f"output-{time.monotonic_ns()}"
        commands = f"n={number}\n" + START.replace("build/divide_jobs", f"{variables} exec {shlex.quote(PROGRAM)}")
        with self.output.open("w") as output:
            self.process = processes.start(["bash", "-c", commands], stdout=output, stderr=output)
        self.skipped = 0

    def text(self):
        return self.output.read_text()[self.skipped:]

    def forget_output(self):
        self.skipped += len(self.text())

    def expect(self, text):
        eventually(lambda: text in self.text(), lambda: f"{self.name} did not print {text!r}:\n{self.text()}")

    def expect_exit(self, status):
        assert self.process.wait(PATIENCE) == status, self.text()

    def jobs(self):
        return re.findall(r"^running (\w+)$", self.text(), re.M)

    def crash(self):
        self.process.kill()
        self.process.wait()


def await_divided_jobs(*workers):
    """Returns each worker's jobs, once all of them have some, and every job runs on exactly one."""

    def division():
        for worker in workers:
            worker.forget_output()
        # A job appears for the second time only after a whole round.
        eventually(lambda: all(len(worker.jobs()) > len(set(worker.jobs())) for worker in workers), describe)
        shares = [set(worker.jobs()) for worker in workers]
        return sorted(job for share in shares for job in share) == JOBS and shares

    def describe():
        return "the jobs are not divided: " + str({worker.name: worker.jobs() for worker in workers})

    return eventually(division, describe)


def check_start(processes):
    """Returns three running workers."""
    Worker(processes, 1, "LIFERING_KEY_FILE= LIFERING_BIND=0.0.0.0:7946").expect_exit(2)

    first = Worker(processes, 1)
    first.expect("these seeds don't respond: 127.0.0.2:7946")
    time.sleep(2)
    assert not first.jobs(), "a member ran jobs although its other seed did not respond"

    second, third = Worker(processes, 2), Worker(processes, 3)
    for peer in second, third:
        first.expect(f"{peer.name} joined")
    return first, second, third


def check_pause(first, second, paused):
    paused.process.send_signal(signal.SIGSTOP)
    first.expect(f"{paused.name} failed")
    await_divided_jobs(first, second)
    paused.process.send_signal(signal.SIGCONT)
    paused.expect(f"{paused.name} declared_failed")
    first.expect(f"{paused.name} joined")


def restart_quickly(processes, first, second, third):
    """The peers are paused meanwhile, so that they cannot detect the crash first, however slow this machine is."""
    for peer in first, second:
        peer.process.send_signal(signal.SIGSTOP)
    third.crash()
    restarted = Worker(processes, 3)
    restarted.expect("listening on")
    for peer in first, second:
        peer.process.send_signal(signal.SIGCONT)
    first.expect(f"{third.name} failed")
    eventually(lambda: f"{third.name} joined" in first.text().partition(f"{third.name} failed")[2], first.text)
    return restarted


def main():
    isolate(needs_root=False)
    with Processes() as processes:
        subprocess.run(["bash", "-c", CREATE_KEY], cwd=processes.directory, check=True)
        first, second, third = check_start(processes)
        shares = await_divided_jobs(first, second, third)

        third = restart_quickly(processes, first, second, third)
        assert await_divided_jobs(first, second, third) == shares

        check_pause(first, second, third)
        assert await_divided_jobs(first, second, third) == shares

        third.crash()
        first.expect(f"{third.name} failed")
        await_divided_jobs(first, second)

        second.process.terminate()
        second.expect_exit(0)
        first.expect(f"{second.name} left")
        await_divided_jobs(first)


if __name__ == "__main__":
    main()
