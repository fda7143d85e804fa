"""A real Prometheus with the shipped configuration and rules."""

import json
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from typing import Any
from urllib.parse import urlencode

import yaml
from cluster import Cluster
from machine import FAVOURED, PATIENCE_S, running, wait_for
from shipped import shortened_file


@dataclass
class Prometheus:
    port: int

    def get(self, path: str, **parameters: str) -> Any:
        connection = HTTPConnection("127.0.0.1", self.port, timeout=PATIENCE_S)
        connection.request("GET", f"/api/v1/{path}?{urlencode(parameters)}", headers={"Connection": "close"})
        with connection.getresponse() as answer:
            if answer.status != 200:
                raise OSError(f"{path} {parameters}: {answer.read().decode()}")
            return json.load(answer)["data"]

    def query(self, expression: str) -> Any:
        return self.get("query", query=expression)["result"]

    def values(self, expression: str) -> list[float]:
        return [float(series["value"][1]) for series in self.query(expression)]

    def firing(self) -> list[Any]:
        return [alert for alert in self.get("alerts")["alerts"] if alert["state"] == "firing"]


@contextmanager
def scraping(clusters: list[Cluster], directory: Path, port: int, **job_settings: str) -> Iterator[Prometheus]:
    """Changes only what an operator changes, targets and paths, and shortens the durations."""
    configuration = shortened_file("prometheus.yml")
    configuration["rule_files"] = [Path(file).name for file in configuration["rule_files"]]
    (job,) = configuration["scrape_configs"]
    (label,) = job["static_configs"][0]["labels"]
    job["static_configs"] = [{"targets": [node.instance for node in it.nodes], "labels": {label: it.name}} for it in clusters]
    job["tls_config"]["ca_file"] = "roots.pem"
    job.update(job_settings)
    (directory / "roots.pem").write_text("".join(it.roots.read_text() for it in clusters))
    (directory / "alerts.yml").write_text(yaml.safe_dump(shortened_file("alerts.yml")))
    (directory / "prometheus.yml").write_text(yaml.safe_dump(configuration))
    options = ["--config.file=prometheus.yml", "--storage.tsdb.path=data", f"--web.listen-address=127.0.0.1:{port}"]
    with running(*FAVOURED, "prometheus", *options, log=directory / "prometheus.log"):
        prometheus = Prometheus(port)
        wait_for("scraped nodes", lambda: prometheus.values("sum(up)"), [sum(len(it.nodes) for it in clusters)])
        yield prometheus
