"""The Python client, for client_test.cpp: follow_ring.py EXAMPLES TOKEN RING ADDRESS...

For each fingerprint on the standard input, it waits until the client has that ring. Then it prints one line: for each of
100,000 keys its owner, and the member that request number 1 goes to.
"""
import sys
import time

sys.path.insert(0, sys.argv[1])
from ring_client import RingClient

client = RingClient(sys.argv[4:], token=sys.argv[2], ring=sys.argv[3])
keys = [b"key-%d" % i for i in range(100_000)]
for line in sys.stdin:
    while not (table := client.table) or table.fingerprint != line.strip():
        time.sleep(0.01)
    print("".join(table.owner(key).name + table.route(key, 1).name for key in keys), flush=True)
