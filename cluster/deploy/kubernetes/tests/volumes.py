"""Volumes, with the owners, modes and links that a kubelet gives them."""

import os
import stat
import uuid
from dataclasses import dataclass
from pathlib import Path

from manifests import Object, Objects, only


@dataclass(frozen=True)
class Volume:
    path: Path
    is_read_only: bool


def claimed(path: Path, group: int | None) -> Volume:
    """Returns a persistent volume. A new one looks like a fresh file system."""
    (path / "lost+found").mkdir(mode=0o700, parents=True, exist_ok=True)
    # At every mount, as with storage drivers that ignore fsGroupChangePolicy.
    return _shared_with(group, Volume(path, is_read_only=False))


def of_pod(spec: Object, objects: Objects, namespace: str, path: Path, group: int | None) -> Volume:
    """Returns a volume that lasts as long as its pod. Another call replaces its files at once."""
    only(spec, {"name", "emptyDir", "configMap", "secret"})
    path.mkdir(parents=True, exist_ok=True)
    if "emptyDir" in spec:
        path.chmod(0o777)
        return _shared_with(group, Volume(path, is_read_only=False))
    source = spec.get("configMap") or spec["secret"]
    only(source, {"name", "secretName", "optional", "defaultMode"})
    key = ("ConfigMap", namespace, source["name"]) if "configMap" in spec else ("Secret", namespace, source["secretName"])
    files = {} if source.get("optional") and key not in objects else objects[key]["data"]

    version = path / f"..{uuid.uuid4()}"
    version.mkdir()
    for name, text in files.items():
        (version / name).write_bytes(os.fsencode(text))
        (version / name).chmod(source.get("defaultMode", 0o644))
        if not (path / name).is_symlink():
            (path / name).symlink_to(f"..data/{name}")
    (path / "..next").symlink_to(version.name)
    (path / "..next").replace(path / "..data")
    return _shared_with(group, Volume(path, is_read_only=True))


def _shared_with(group: int | None, volume: Volume) -> Volume:
    """Applies fsGroup."""
    access = 0o440 if volume.is_read_only else 0o660
    for path in [volume.path, *volume.path.rglob("*")]:
        if group is not None and not path.is_symlink():
            os.chown(path, -1, group)
            path.chmod(path.stat().st_mode | access | (stat.S_ISGID | 0o110 if path.is_dir() else 0))
    return volume
