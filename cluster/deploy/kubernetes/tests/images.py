"""The packages under test, and stand-ins for the two images that would come from a registry."""

import hashlib
import io
import json
import os
import re
import subprocess
import tarfile
from pathlib import Path

PAUSE = "registry.example/pause:1"
AGENT = "curlimages/curl:8.11.1"
COMMANDS = [f"/usr/bin/{name}" for name in ("sh", "sleep", "find", "curl")]


def package(pattern: str) -> Path:
    directory = Path(os.environ["PROOFLINE_PROGRAMS"])
    found = list(directory.glob(pattern))
    assert len(found) == 1, f"{directory} must have one {pattern}, but has {len(found)}: empty it, and run `make package`"
    return found[0]


def stand_ins() -> bytes:
    """Returns an archive of both images. They have a few commands of the host, with their libraries."""
    libraries = set(re.findall(r"(/\S+) \(0x", subprocess.check_output(["ldd", *COMMANDS], text=True)))
    layer = _tar({name.lstrip("/"): Path(name).read_bytes() for name in [*COMMANDS, *libraries]})
    config = {
        "os": "linux",
        "architecture": subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip(),
        "config": {"Entrypoint": ["sleep", "infinity"], "Env": ["PATH=/usr/bin"]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]},
    }
    manifest = [{"Config": "config.json", "RepoTags": [PAUSE, AGENT], "Layers": ["layer.tar"]}]
    return _tar({"layer.tar": layer, "config.json": json.dumps(config).encode(), "manifest.json": json.dumps(manifest).encode()})


def _tar(files: dict[str, bytes]) -> bytes:
    written = io.BytesIO()
    with tarfile.open(fileobj=written, mode="w") as archive:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size, member.mode = len(content), 0o755
            archive.addfile(member, io.BytesIO(content))
    return written.getvalue()
