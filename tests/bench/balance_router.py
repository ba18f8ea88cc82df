#!/usr/bin/env python3
"""Sends requests of very unequal tenants through tenant_router with wrk, on real processes.

    unshare --net sh -c 'ip link set lo up && python3 tests/bench/balance_router.py build/release/bin/tenant_router'

Prints the busiest instance's load over the mean for every five seconds. After the first balance, each instance is
restarted in turn. Fails if a request fails, or if the busiest instance is above 1.2 in the 20 seconds before the
restarts or before the end.
"""
import re
import subprocess
import sys
import tempfile
import time

INSTANCES, TENANTS, SKEW = 6, 300, 1.2
SETTLING, BETWEEN_RESTARTS = 60, 5  # In seconds.

# wrk draws tenants by Zipf's law, and prints every five seconds how many responses each instance sent.
SCRIPT = """
local sums, total, served, since = {}, 0, {}, os.time()
for rank = 1, %d do total = total + rank ^ -%f; sums[rank] = total end
function delay() return 10 end
function request()
  local draw, rank = math.random() * total, 1
  while sums[rank] < draw do rank = rank + 1 end
  return wrk.format("GET", "/", {["X-Tenant"] = "tenant-" .. rank})
end
function response(status, headers)
  local name = headers["X-Instance"]
  if name then served[name] = (served[name] or 0) + 1 end
  if os.time() - since < 5 then return end
  io.write("served")
  for number = 1, %d do io.write(" ", served["n" .. number] or 0) end
  io.write("\\n")
  served, since = {}, os.time()
end
""" % (TENANTS, SKEW, INSTANCES)

processes = {}


def start(number):
    """Number 0 is the router."""
    words = [sys.argv[1], "instance" if number else "router", f"n{number}", f"127.0.0.1:{17000 + number}",
             f"127.0.0.1:{18000 + number}"]
    # The minimum load is low, so that the balancer also acts on a machine that manages few requests.
    words += ["127.0.0.1:17000", "--min-load", "10"] if number else ["--timeout", "5000"]
    processes[number] = subprocess.Popen(words, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True)
    if processes[number].stdout.readline() != "ready\n":
        sys.exit(f"n{number} did not start; run this to see why: {' '.join(words)}")


def run(script):
    for number in range(INSTANCES + 1):
        start(number)
    seconds = 2 * SETTLING + INSTANCES * BETWEEN_RESTARTS
    wrk = processes["wrk"] = subprocess.Popen(
        ["wrk", "-t1", "-c16", f"-d{seconds}s", "--timeout", "10s", "-s", script, "http://127.0.0.1:18000/"],
        stdout=subprocess.PIPE, text=True)
    began = time.monotonic()
    for number in range(1, INSTANCES + 1):
        time.sleep(max(0, began + SETTLING + (number - 1) * BETWEEN_RESTARTS - time.monotonic()))
        processes[number].terminate()
        processes[number].wait()
        start(number)
    return wrk.communicate()[0]


def peak(windows):
    """The busiest instance's requests in these windows, divided by the mean."""
    counts = [sum(column) for column in zip(*windows)]
    return max(counts) * INSTANCES / sum(counts)


def main():
    try:
        with tempfile.NamedTemporaryFile("w", suffix=".lua") as script:
            script.write(SCRIPT)
            script.flush()
            report = run(script.name)
    finally:
        for process in processes.values():
            process.kill()
    windows = [[int(count) for count in line.split()] for line in re.findall(r"^served (.*)", report, re.M)]
    for index, window in enumerate(windows):
        restarts = SETTLING <= 5 * index < SETTLING + INSTANCES * BETWEEN_RESTARTS
        print(f"{5 * index + 5:4} s  busiest / mean {peak([window]):.2f}" + ("  (an instance restarts)" if restarts else ""))
    print(re.search(r"\d+ requests in \S+[sm]", report).group())
    failures = re.findall(r"Socket errors.*|Non-2xx.*", report)
    print("\n".join(failures) or "no request failed")
    before, after = peak(windows[:SETTLING // 5][-4:]), peak(windows[-4:])
    print(f"the 20 s before the restarts: {before:.2f}; the last 20 s: {after:.2f}")
    return 1 if failures or max(before, after) > 1.2 else 0


sys.exit(main())
