"""Renders the chart without a server."""

import subprocess
import tomllib
from pathlib import Path

import kubernetes_validate
import pytest
import yaml
from api_server import tools

CHART = Path(__file__).parents[1] / "chart"
EVERYTHING = [
    "restore=true,storageClass=fast,caConfigMap=roots,image.pullSecrets={registry}",
    "nodes.outletSecret=outlets,nodes.files.roots=text,nodes.nodeSelector.pool=ledger,nodes.tolerations[0].operator=Exists",
    "relays.enabled=true,relays.tenant=acme,relays.callers=text,relays.service.type=LoadBalancer",
    "console.enabled=true,console.settings=text,monitoring.enabled=true,monitoring.clientsRoot=text,monitoring.labels.team=a",
    "backup.serviceAccount=backup,backup.payloadKeysClaim=keys,backup.payloadsAddress=s3://payloads,backup.env[0].name=TZ",
]


def render(*values):
    command = [tools() / "helm", "template", "proofline", CHART, "--set", ",".join(["backup.address=s3://backups", *values])]
    return subprocess.run(command, env={"KUBECONFIG": "/dev/null"}, capture_output=True, text=True)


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
        ("backup.payloadsAddress=s3://payloads", "needs backup.payloadKeysClaim"),
        ("nodes.replica=5", "'replica' not allowed"),
        ("relays.enabled=true", "need relays.tenant"),
        ("monitoring.enabled=true", "needs monitoring.clientsRoot"),
    ],
)
def test_bad_value_is_refused_with_its_reason(value, reason):
    done = render(value)
    assert done.returncode != 0 and reason in done.stderr


def test_chart_is_of_this_release():
    version = tomllib.loads((CHART.parents[3] / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == version
