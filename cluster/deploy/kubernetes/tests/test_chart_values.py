"""Renders the chart without a server."""

import json
import subprocess
import tomllib
from pathlib import Path

import kubernetes_validate
import page
import pytest
import yaml
from machine import tools
from manifests import Object

CHART = Path(__file__).parents[1] / "chart"
EVERYTHING = [
    "restore=true,storageClass=fast,caConfigMap=roots,image.pullSecrets={registry}",
    "nodes.outletSecret=outlets,nodes.files.roots=text,nodes.nodeSelector.pool=ledger,nodes.tolerations[0].operator=Exists",
    "nodes.sharedLogsClaim=logs,restoreLastLog=true,nodes.hosts={ledger.example.com},nodes.service.enabled=true",
    "relays.enabled=true,relays.tenant=acme,relays.callers=text,relays.service.type=LoadBalancer",
    f"relays.admissionWebhook.enabled=true,relays.admissionWebhook.token={'a' * 32},relays.admissionWebhook.caBundle=text",
    "console.enabled=true,console.settings=text,monitoring.enabled=true,monitoring.clientsRoot=text,monitoring.labels.team=a",
    "backup.serviceAccount=backup,backup.payloadKeysClaim=keys,backup.payloadsAddress=s3://payloads,backup.env[0].name=TZ",
]


def render(*values: str, file: str = "{}") -> subprocess.CompletedProcess[str]:
    required = "backup.address=s3://backups,backup.payloadKeysClaim=keys"
    command = [tools() / "helm", "template", "proofline", CHART, "-f", "-", "--set", ",".join([required, *values])]
    return subprocess.run(command, env={"KUBECONFIG": "/dev/null"}, input=file, capture_output=True, text=True)


def pods(values: Object) -> dict[str, Object]:
    """Returns the pod templates by their component."""
    done = render(*EVERYTHING, file=json.dumps(values))
    assert done.returncode == 0, done.stderr
    specs = [it["spec"] for it in yaml.safe_load_all(done.stdout) if it and it["kind"] in ("StatefulSet", "CronJob")]
    templates = [it.get("jobTemplate", {"spec": it})["spec"]["template"] for it in specs]
    return {it["metadata"]["labels"]["app.kubernetes.io/component"]: it for it in templates}


def node(spec: Object) -> Object:
    return dict(pods({"nodes": {"podTemplate": {"spec": spec}}})["node"]["spec"])


def test_backup_declines_payloads_only_when_told() -> None:
    assert "--without-payloads" not in render().stdout
    assert "- --without-payloads" in render("backup.payloadKeysClaim=,backup.withoutPayloads=true").stdout


@pytest.mark.parametrize("version", ["1.29", "1.37"])
def test_every_option_fits_the_schema(version):
    objects = [it for it in yaml.safe_load_all(render(*EVERYTHING).stdout) if it]
    [rules] = [it["spec"] for it in objects if it["kind"] == "PrometheusRule"]
    assert rules == yaml.safe_load((CHART.parents[1] / "monitoring/alerts.yml").read_text())

    for given in (it for it in objects if not it["apiVersion"].startswith("monitoring.")):
        assert kubernetes_validate.validate(given, version, strict=True) == version


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        ("backup.address=", "set backup.address"),
        ("backup.address=/srv/backup", "does not match pattern"),
        ("backup.payloadKeysClaim=,backup.payloadsAddress=s3://payloads", "needs backup.payloadKeysClaim"),
        ("backup.payloadKeysClaim=", "set either backup.payloadKeysClaim"),
        ("backup.withoutPayloads=true", "set either backup.payloadKeysClaim"),
        ("relays.admissionWebhook.enabled=true", "needs relays.enabled"),
        ("relays.admissionWebhook.token=short", "does not match pattern"),
        ("nodes.replica=5", "'replica' not allowed"),
        ("relays.enabled=true", "need relays.tenant"),
        ("monitoring.enabled=true", "needs monitoring.clientsRoot"),
        ("nodes.service.enabled=true", "needs nodes.hosts"),
        ("restoreLastLog=true", "needs nodes.sharedLogsClaim"),
        ("nodes.sharedLogsClaim=logs,nodes.settings=shared_logs = '/mnt'", "remove that key from nodes.settings"),
        ("backup.deadlineSeconds=0", "minimum"),
        ("nodes.podTemplate.affinity.x=y", "'affinity' not allowed"),
        ("nodes.podTemplate.metadata.labels.number=1", "want string"),
        (r"nodes.podTemplate.metadata.labels.app\.kubernetes\.io/name=other", "must keep the label app.kubernetes.io/name"),
        ("backup.podTemplate.spec.containers[0].name=bakup", "adds the container bakup without an image"),
        ("nodes.podTemplate.spec.volumes[0].emptyDir.medium=Memory", "each item of nodes.podTemplate.spec.volumes needs the key name"),
        ("nodes.podTemplate.spec.affinity.$patch=remove", "nodes.podTemplate.spec.affinity.$patch is remove"),
    ],
)
def test_bad_value_is_refused_with_its_reason(value, reason):
    done = render(value)
    assert done.returncode != 0 and reason in done.stderr


@pytest.mark.parametrize(("value", "component"), [("nodes", "node"), ("relays", "relay"), ("console", "console"), ("backup", "backup")])
def test_template_changes_only_what_it_names(value: str, component: str) -> None:
    mount, volume = {"name": "more", "mountPath": "/more"}, {"name": "more", "emptyDir": {}}
    container = {"name": component, "volumeMounts": [mount], "securityContext": {"readOnlyRootFilesystem": False}}
    spec = {"securityContext": {"runAsUser": 1000680000}, "containers": [container], "volumes": [volume]}
    template = {"metadata": {"labels": {"team": "a"}, "annotations": {"note": "true"}}, "spec": spec}

    expected = pods({})
    metadata, own = expected[component]["metadata"], expected[component]["spec"]
    metadata["labels"]["team"] = "a"
    metadata.setdefault("annotations", {})["note"] = "true"
    own["securityContext"]["runAsUser"] = 1000680000
    own["containers"][0]["volumeMounts"].append(mount)
    own["containers"][0]["securityContext"]["readOnlyRootFilesystem"] = False
    own["volumes"].append(volume)
    assert pods({value: {"podTemplate": template}}) == expected


def test_added_affinity_keeps_the_nodes_apart() -> None:
    assert node({"affinity": {"nodeAffinity": {}}})["affinity"] == node({})["affinity"] | {"nodeAffinity": {}}


def test_added_init_container_runs_first() -> None:
    assert [it["name"] for it in node({"initContainers": [{"name": "mesh", "image": "mesh"}]})["initContainers"]] == ["mesh", "join"]


def test_list_without_keys_is_replaced() -> None:
    assert node({"tolerations": [{"key": "other"}]})["tolerations"] == [{"key": "other"}]


def test_items_are_replaced_and_deleted() -> None:
    own = [it for it in node({})["volumes"] if it["name"] not in ("outlets", "ca")]
    volumes = node({"volumes": [{"name": "outlets", "$patch": "replace", "emptyDir": {}}, {"name": "ca", "$patch": "delete"}]})["volumes"]
    assert sorted(volumes, key=lambda it: it["name"]) == sorted([*own, {"name": "outlets", "emptyDir": {}}], key=lambda it: it["name"])


def test_values_for_openshift_leave_no_id() -> None:
    templates = pods(page.values("OpenShift", "docs/operating/install-with-helm.md"))
    contexts = [it["spec"]["securityContext"] for it in templates.values()]
    assert contexts == [{"runAsNonRoot": True, "fsGroupChangePolicy": "OnRootMismatch", "seccompProfile": {"type": "RuntimeDefault"}}] * 4
    assert "10001" not in json.dumps(templates)


def test_chart_is_of_this_release():
    version = tomllib.loads((CHART.parents[3] / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == version
