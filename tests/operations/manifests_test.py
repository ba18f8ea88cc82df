"""The manifests of examples/deploy against a real kube-apiserver, in a namespace that enforces the standard `restricted`.

    python3 manifests_test.py KUBERNETES_DIRECTORY

No controller runs, so the test makes the pods that a controller would. pods_test.py runs their processes.
"""
import contextlib
import copy
import json
import pathlib
import re
import shutil
import sys
import unittest

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "support/hosts"))
import servers
from metrics_page import IP, get

KUBERNETES_PROGRAMS = sys.argv[1]

# The longest time from SIGTERM to the exit, as the programs' documentation promises it.
SECONDS_TO_STOP = {"lifering-agent": 8, "lifering-cache": 70, "shop": 25 + 20}
WORKLOADS = ["kubernetes.yaml", "kubernetes-cache.yaml", "kubernetes-shop.yaml"]


def of_kind(objects, kind):
    return [each for each in objects if each["kind"] == kind]


def first_pod(objects):
    (workload,) = of_kind(objects, "StatefulSet") + of_kind(objects, "Deployment")
    pod = {"apiVersion": "v1", "kind": "Pod", **copy.deepcopy(workload["spec"]["template"])}
    pod["metadata"]["name"] = workload["metadata"]["name"] + "-0"
    return pod


def discovered(pod):
    """What Prometheus' discovery with the role `pod` makes of a pod in the namespace `shop`: one target for each port."""
    labels = {"__meta_kubernetes_pod_label_" + re.sub(r"\W", "_", name): value for name, value in pod["metadata"]["labels"].items()}
    labels.update(__meta_kubernetes_namespace="shop", __meta_kubernetes_pod_name=pod["metadata"]["name"])
    return [{"targets": [f"{IP}:{port['containerPort']}"], "labels": {**labels, "__meta_kubernetes_pod_container_port_name": port["name"]}}
            for port in pod["spec"]["containers"][0]["ports"]]


class Manifests(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.objects = {path.name: servers.read_manifest(path.name) for path in servers.OPERATIONS.glob("kubernetes*.yaml")}
        cls.cleanup = contextlib.ExitStack()
        cls.addClassCleanup(cls.cleanup.close)
        cls.server = servers.Kubernetes(cls.cleanup, KUBERNETES_PROGRAMS)

    def make_namespace(self, name):
        labels = {"pod-security.kubernetes.io/enforce": "restricted"}
        self.assertEqual(self.server.call("POST", "/api/v1/namespaces", {"metadata": {"name": name, "labels": labels}})[0], 201)
        self.create({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}}, name)

    def create(self, description, namespace):
        status, text = self.server.create(description, namespace)
        self.assertEqual(status, 201, text)

    def test_all_manifests_are_accepted_in_one_namespace(self):
        self.make_namespace("all")
        for objects in self.objects.values():
            for each in objects:
                self.create(each, "all")
        for name in WORKLOADS:
            self.create(first_pod(self.objects[name]), "all")

    def test_each_stateful_set_can_become_a_deployment_as_the_guide_describes(self):
        self.make_namespace("deployments")
        for name in "kubernetes.yaml", "kubernetes-shop.yaml":
            (workload,) = copy.deepcopy(of_kind(self.objects[name], "StatefulSet"))
            workload["kind"] = "Deployment"
            self.assertIn("unknown field", self.server.create(workload, "deployments")[1])
            del workload["spec"]["serviceName"], workload["spec"]["podManagementPolicy"]
            workload["spec"]["strategy"] = {"rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}}
            self.create(workload, "deployments")

    def test_no_pod_pulls_an_image_that_its_node_has_already(self):
        self.make_namespace("images")
        for name in WORKLOADS:
            created = json.loads(self.server.create(first_pod(self.objects[name]), "images")[1])
            self.assertEqual(created["spec"]["containers"][0]["imagePullPolicy"], "IfNotPresent", name)

    def test_the_server_rejects_an_insecure_pod_and_a_misspelled_field(self):
        self.make_namespace("wrong")
        pod = first_pod(self.objects["kubernetes.yaml"])
        del pod["spec"]["securityContext"]["seccompProfile"]
        self.assertIn("violates PodSecurity", self.server.create(pod, "wrong")[1])
        pod = first_pod(self.objects["kubernetes.yaml"])
        pod["spec"]["terminationGracePeriod"] = 10
        self.assertIn("unknown field", self.server.create(pod, "wrong")[1])

    def test_each_selector_matches_only_the_pods_of_its_own_manifest(self):
        pods = {name: first_pod(self.objects[name]) for name in WORKLOADS}
        for name, pod in pods.items():
            objects = self.objects[name]
            (budget,), (policy,) = of_kind(objects, "PodDisruptionBudget"), of_kind(objects, "NetworkPolicy")
            spreads = {each["topologyKey"]: each["labelSelector"]["matchLabels"] for each in pod["spec"]["topologySpreadConstraints"]}
            self.assertIn("topology.kubernetes.io/zone", spreads)
            for selector in [budget["spec"]["selector"]["matchLabels"], policy["spec"]["podSelector"]["matchLabels"], *spreads.values(),
                             *(service["spec"]["selector"] for service in of_kind(objects, "Service"))]:
                self.assertEqual([other for other in pods if selector.items() <= pods[other]["metadata"]["labels"].items()], [name])

    def test_grace_period_exceeds_the_longest_shutdown(self):
        for name in WORKLOADS:
            spec = first_pod(self.objects[name])["spec"]
            (container,) = spec["containers"]
            pre_stop = int(container["lifecycle"]["preStop"]["exec"]["command"][1]) if "lifecycle" in container else 0
            self.assertGreater(spec["terminationGracePeriodSeconds"], pre_stop + SECONDS_TO_STOP[container["command"][0]], name)

    def test_a_quorum_lets_no_pod_start_alone_and_survives_the_loss_of_one(self):
        for name in WORKLOADS:
            (replicas,) = re.findall(r'"replicas": (\d+)', json.dumps(self.objects[name]))
            for quorum in re.findall(r'(?:--quorum=|"LIFERING_QUORUM", "value": ")(\d+)', json.dumps(first_pod(self.objects[name]))):
                self.assertIn(int(quorum), range(2, int(replicas)), name)

    def test_the_seeds_are_a_headless_service_and_one_whose_address_never_changes(self):
        for name in WORKLOADS:
            seeds = re.findall(r'(?:--seeds=|"LIFERING_SEEDS", "value": ")([^"]+)', json.dumps(first_pod(self.objects[name])))
            addresses = {each["metadata"]["name"]: each["spec"].get("clusterIP", "assigned")
                         for each in of_kind(self.objects[name], "Service") if each["spec"].get("publishNotReadyAddresses")}
            self.assertEqual([addresses[seed] for seed in ",".join(seeds).split(",")], ["None", "assigned"], name)

    def test_traffic_between_members_bypasses_a_service_mesh(self):
        for name in WORKLOADS:
            pod = first_pod(self.objects[name])
            ports = [each["containerPort"] for each in pod["spec"]["containers"][0]["ports"] if each["name"] in ("gossip-tcp", "peers")]
            for annotation in ("traffic.sidecar.istio.io/excludeInboundPorts", "traffic.sidecar.istio.io/excludeOutboundPorts",
                               "config.linkerd.io/skip-inbound-ports", "config.linkerd.io/skip-outbound-ports"):
                self.assertEqual(pod["metadata"]["annotations"][annotation], ",".join(map(str, ports)), name)

    @unittest.skipUnless(shutil.which("prometheus"), "Prometheus is not installed")
    def test_prometheus_finds_each_control_port_and_makes_each_cluster_a_job(self):
        # Debian's Prometheus is built without the discovery in Kubernetes, so it is given the targets that this would find.
        (settings,) = servers.read_manifest("prometheus.yml")
        settings["rule_files"] = [str(servers.OPERATIONS / name) for name in settings["rule_files"]]
        (job,) = settings["scrape_configs"]
        self.assertEqual(job.pop("kubernetes_sd_configs"), [{"role": "pod"}])
        job["scrape_interval"] = "1y"  # Nothing is to be scraped.
        job["static_configs"] = [target for name in WORKLOADS for target in discovered(first_pod(self.objects[name]))]
        (self.server.directory / "prometheus.yml").write_text(json.dumps(settings))
        servers.start(self.cleanup, ["prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", "--log.level=error",
                                     f"--web.listen-address={IP}:17953"], cwd=self.server.directory)

        def targets():
            body = get(f"http://{IP}:17953/api/v1/targets")
            found = json.loads(body)["data"]["activeTargets"] if body else []
            return sorted((each["labels"]["job"], each["labels"]["instance"], each["scrapeUrl"]) for each in found)

        servers.wait_until(lambda: len(targets()) >= 3, "Prometheus has found the pods")
        self.assertEqual(targets(), [(f"shop/{name}", f"{name}-0", f"http://{IP}:7947/metrics")
                                     for name in ("lifering", "lifering-cache", "shop")])


unittest.main(argv=sys.argv[:1], verbosity=2, warnings="ignore")
