"""Checks what a cluster of one machine, without network policies, does not act on."""

import tomllib
from pathlib import Path

import kubernetes_validate
import pytest
from manifests import FILES, read, selects

OBJECTS = {(it["kind"], it["metadata"]["name"]): it for file in FILES for it in read(file)}
NODES = OBJECTS["StatefulSet", "proofline"]
POD = NODES["spec"]["template"]
PODS = [it["spec"]["template"]["spec"] for (kind, _), it in OBJECTS.items() if kind == "StatefulSet"]


def selects_nodes(selector):
    return selects(selector["matchLabels"], POD["metadata"]["labels"])


def beside_nodes(kind):
    assert OBJECTS[kind, "proofline"]["metadata"]["namespace"] == NODES["metadata"]["namespace"]
    return OBJECTS[kind, "proofline"]["spec"]


@pytest.mark.parametrize("version", ["1.29", "1.37"])
def test_every_object_fits_the_schema(version):
    for given in OBJECTS.values():
        assert kubernetes_validate.validate(given, version, strict=True) == version


@pytest.mark.parametrize("name", ["proofline", "billing", "console", "relays"])
def test_set_selects_its_own_pods(name):
    spec = OBJECTS["StatefulSet", name]["spec"]
    assert selects(spec["selector"]["matchLabels"], spec["template"]["metadata"]["labels"])


def test_no_single_disruption_loses_quorum():
    budget = beside_nodes("PodDisruptionBudget")
    assert selects_nodes(budget["selector"])
    assert 0 < budget["maxUnavailable"] < NODES["spec"]["replicas"] / 2
    assert NODES["spec"]["updateStrategy"]["type"] == "OnDelete"
    [apart] = POD["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"]
    assert selects_nodes(apart["labelSelector"]) and apart["topologyKey"] == "kubernetes.io/hostname"


def test_service_and_policy_match_node_ports():
    ports = {port["name"]: port["containerPort"] for port in POD["spec"]["containers"][0]["ports"]}
    assert {port["targetPort"]: port["port"] for port in beside_nodes("Service")["ports"]} == ports
    policy = beside_nodes("NetworkPolicy")
    sources = {port["port"]: rule.get("from") for rule in policy["ingress"] for port in rule["ports"]}
    [peers] = sources[ports["peers"]]
    assert selects_nodes(policy["podSelector"]) and selects_nodes(peers["podSelector"])
    assert sources[ports["tiles"]] and not sources[ports["clients"]]


@pytest.mark.parametrize("pod", PODS)
def test_containers_are_restricted_with_resources(pod):
    assert pod["automountServiceAccountToken"] is False
    for container in pod["initContainers"] + pod["containers"]:
        security = pod["securityContext"] | container["securityContext"]
        assert security["runAsNonRoot"] and security["runAsUser"] != 0
        assert security["readOnlyRootFilesystem"] and not security["allowPrivilegeEscalation"]
        assert security["capabilities"] == {"drop": ["ALL"]}
        assert security["seccompProfile"] == {"type": "RuntimeDefault"}
        assert container["resources"]["requests"].keys() == {"cpu", "memory"} and "memory" in container["resources"]["limits"]


def test_image_is_of_this_release():
    version = tomllib.loads((Path(__file__).parents[4] / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    images = {container["image"] for pod in PODS for container in pod["initContainers"] + pod["containers"]}
    assert {image for image in images if "proofline" in image} == {f"registry.example/proofline:{version}"}
