"""Installs the shop and the cache with the commands at the top of their manifests, and operates both under traffic. See run.sh.

No operation may fail a request, lose data or form a second cluster, unless main() allows it. Each control must cause such a fault.
"""
import base64
import concurrent.futures
import json
import os
import re
import secrets
import signal
import sys
import time

from workloads import DUPLICATED, FAILED, LOST, SPLIT, Cache, Shop, note, sh, wait_until

LOST_NODE = "node-3"
failures = []


def check(title, workloads, operation, *arguments, allows=(), causes=()):
    """Applies the operation to the workloads concurrently, and prints a line for each. Faults count until it has recovered."""
    def measure(workload):
        began = time.monotonic()
        operation(workload, *arguments)
        seconds = time.monotonic() - began
        workload.wait_for_recovery()
        workload.check_data()
        return seconds

    note(f"--- {title}")
    for workload in workloads:
        del workload.counts["requests"]  # A fault between two operations counts for the second.
    with concurrent.futures.ThreadPoolExecutor() as threads:
        durations = list(threads.map(measure, workloads))
    for workload, seconds in zip(workloads, durations):
        counts = +workload.counts.copy()
        workload.counts.subtract(counts)
        has_passed = counts.keys() - {"requests", *allows} == set(causes)
        figures = ", ".join(f"{counts[what]} {what}" for what in dict.fromkeys(["requests", *causes, *counts]))
        print(f"{'ok    ' if has_passed else 'FAILED'} {title} ({workload.name}): {seconds:.0f} s, {figures}", flush=True)
        if not has_passed:
            failures.append(f"{title} ({workload.name})")


def install(workload):
    *commands, status = re.findall(r"^#   (.*)", workload.manifest.read_text(), re.M)
    sh("\n".join(commands))
    workload.wait_for_pods(3)
    wait_until(lambda: "Healthy" in sh(status, check=False), f"`{status}` reports a healthy cluster")
    workload.start_clients()


def replace_all_pods(workload, command):
    old = workload.pods
    sh(command)
    workload.wait_for_pods(len(old), without=old)


def roll_out(workload):
    replace_all_pods(workload, f"kubectl rollout restart {workload.resource}")


def delete_all_pods(workload):
    replace_all_pods(workload, f"kubectl delete pods --wait=false -l app={workload.name}")


def scale(workload, *counts):
    for count in counts:
        sh(f"kubectl scale {workload.resource} --replicas {count}")
        workload.wait_for_pods(count)


def evict_all_pods(workload):
    """Evicts the pods as fast as the PodDisruptionBudget allows."""
    old = workload.pods
    for pod in old.values():
        command = f"kubectl create --raw /api/v1/namespaces/default/pods/{pod.name}/eviction -f -"
        eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": pod.name}})
        wait_until(lambda: "Success" in sh(command, eviction, check=False), f"{pod.name} is evicted")
    workload.wait_for_pods(3, without=old)


def crash(workload):
    os.kill(int(next(workload.processes()).name), signal.SIGKILL)
    wait_until(lambda: any(pod.restarts for pod in workload.ready()), "the container has restarted")


def lose_node(workload):
    """The Service sends connections to the node's pod until Kubernetes notices the loss. An operator then deletes that pod."""
    lost = [pod for pod in workload.ready() if pod.node == LOST_NODE]
    assert len(lost) == 1, f"the pods of {workload.name} are not spread across the nodes"
    sh(f"ip link set {LOST_NODE} down")
    wait_until(lambda: not workload.pods[lost[0].uid].is_ready, "Kubernetes has noticed the lost node")
    sh(f"kubectl delete pod {lost[0].name} --force --grace-period 0")
    workload.wait_for_pods(3, without=[lost[0].uid])


def reconnect_node(workload):
    sh(f"ip link set {LOST_NODE} up; kubectl wait --for condition=Ready node/{LOST_NODE} --timeout 5m")
    wait_until(lambda: len(list(workload.processes())) == 3, "the node has stopped the deleted pod")


def roll_out_broken_version(workload, change):
    """The rollout must stall at its first pod, and `kubectl rollout undo` must remove that pod."""
    old = workload.pods
    new = lambda: [pod for pod in workload.pods.values() if pod.uid not in old]
    patch = {"spec": {"template": {"spec": {"containers": [{"name": workload.name, **change}]}}}}
    sh(f"kubectl patch {workload.resource} --patch-file /dev/stdin", json.dumps(patch))
    wait_until(lambda: any(pod.has_started for pod in new()), "the first pod of the new version has started")
    time.sleep(20)  # A working pod is ready after about 3 s, and the rollout continues 5 s later.
    broken = new()
    assert [pod.is_ready for pod in broken] == [False] and len(workload.ready()) >= 2, "the rollout has not stalled at its first pod"
    sh(f"kubectl rollout undo {workload.resource}")
    workload.wait_for_pods(3, without=[broken[0].uid])


def rotate_key(workload):
    """Follows the section of the runbook to which `lifering keys rotate` refers."""
    key_ids = lambda: {key for member in json.loads(workload.lifering("keys list --json"))["members"] for key in member["keys"]}
    advice = workload.lifering("keys rotate --force", check=False)
    assert "Rotate the encryption key manually" in advice, advice
    secret = json.loads(sh(f"kubectl get secret {workload.name} -o json"))
    old, new, old_ids = base64.b64decode(secret["data"]["cluster.key"]).decode(), secrets.token_hex(32) + "\n", key_ids()
    for keys in [old, new], [new, old], [new]:
        sh(f"kubectl patch secret {workload.name} --patch-file /dev/stdin", json.dumps({"stringData": {"cluster.key": "".join(keys)}}))
        roll_out(workload)
        assert len(key_ids()) == len(keys)
    assert key_ids() != old_ids


def start_second_cluster(shop):
    """Runs a pod that is its own seed, and waits for no peer. It has no labels, so it gets no requests."""
    spec = json.loads(sh(f"kubectl get {shop.resource} -o jsonpath={{.spec.template.spec}}"))
    spec["containers"][0]["env"] += [{"name": "LIFERING_SEEDS", "value": "$(INSTANCE_IP)"},
                                     {"name": "LIFERING_QUORUM", "value": "0"}]
    sh("kubectl create -f -; kubectl wait --for condition=Ready pod/stray --timeout 5m; kubectl delete pod stray",
       json.dumps({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "stray"}, "spec": spec}))


def corrupt_database(shop):
    scale(shop, 0)
    shop.sql("UPDATE cart_items SET quantity = 1 WHERE customer = 'client-0-0';"
             "UPDATE cart_items SET quantity = quantity + 100 WHERE customer = 'client-0-1'")
    scale(shop, 3)


def main():
    both = shop, cache = Shop(), Cache()
    check("First installation", both, install)
    cache.fill(percent=50)
    check("Rollout", both, roll_out)
    check("Lost node", both, lose_node, allows=[FAILED])
    check("Return of the node", both, reconnect_node)
    check("Scale-out from 3 to 6", both, scale, 6)
    check("Scale-in from 6 to 3", both, scale, 3)
    check("Eviction of all pods", both, evict_all_pods)
    check("Crash", both, crash, allows=[FAILED])
    check("Rollout of a version that crashes", both, roll_out_broken_version, {"command": ["false"]})
    check("Rollout of a wrong password", [shop], roll_out_broken_version, {"env": [{"name": "PGPASSWORD", "value": "wrong"}]})
    check("Manual key rotation", both, rotate_key)
    check("Deletion of all pods", [shop], delete_all_pods, allows=[FAILED])
    check("Deletion of all pods", [cache], delete_all_pods, allows=[FAILED, LOST])
    cache.fill(percent=90)
    check("Rollout of a full cache", [cache], roll_out)

    check("Control: scale-in of a full cache", [cache], scale, 2, causes=[LOST])
    check("Control: a second cluster", [shop], start_second_cluster, causes=[SPLIT])
    check("Control: an outage that corrupts the database", [shop], corrupt_database, causes=[FAILED, LOST, DUPLICATED])
    sys.exit(f"These operations have failed: {', '.join(failures)}" if failures else 0)


if __name__ == "__main__":
    main()
