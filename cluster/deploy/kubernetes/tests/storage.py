"""A mock of a storage driver, which provisions and expands volumes. Each is a tmpfs of the claimed size, which the kubelet mounts."""

from api import Api
from machine import Machine
from manifests import Object

CLASS = {
    "metadata": {"name": "memory", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
    "provisioner": "test.example/memory",
    "reclaimPolicy": "Retain",
    "allowVolumeExpansion": True,
}
ANY_MACHINE = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}]}}


def directory(claim: Object) -> str:
    return f"/var/lib/volumes/{claim['metadata']['uid']}"


class Storage:
    def __init__(self, machine: Machine, api: Api) -> None:
        self._machine, self._api = machine, api
        # By the claim's uid.
        self._sizes: dict[str, str] = {}
        api.create("/apis/storage.k8s.io/v1/storageclasses", CLASS)

    def step(self) -> None:
        for claim in self._api.items("/api/v1/persistentvolumeclaims"):
            uid, size = claim["metadata"]["uid"], claim["spec"]["resources"]["requests"]["storage"]
            if uid not in self._sizes:
                self._provision(claim, size)
            elif self._sizes[uid] != size:
                self._expand(claim, size)
            self._sizes[uid] = size

    def _provision(self, claim: Object, size: str) -> None:
        path = directory(claim)
        self._machine.run("mount", "--mkdir", "-t", "tmpfs", "-o", f"mode=755,size={size.removesuffix('i')}", "volume", path)
        self._machine.run("mkdir", "-m", "700", f"{path}/lost+found")

        spec = {
            "capacity": {"storage": size},
            "accessModes": claim["spec"]["accessModes"],
            "storageClassName": "memory",
            "claimRef": {key: claim["metadata"][key] for key in ("namespace", "name", "uid")},
            "local": {"path": path},
            "nodeAffinity": ANY_MACHINE,
        }
        self._api.create("/api/v1/persistentvolumes", {"metadata": {"name": claim["metadata"]["uid"]}, "spec": spec})

    def _expand(self, claim: Object, size: str) -> None:
        self._machine.run("mount", "--options-mode=ignore", "-o", f"remount,size={size.removesuffix('i')}", directory(claim))

        metadata, capacity = claim["metadata"], {"capacity": {"storage": size}}
        self._api.patch(f"/api/v1/persistentvolumes/{metadata['uid']}", {"spec": capacity})
        self._api.patch(
            f"/api/v1/namespaces/{metadata['namespace']}/persistentvolumeclaims/{metadata['name']}/status", {"status": capacity}
        )
