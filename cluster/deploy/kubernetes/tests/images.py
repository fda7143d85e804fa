"""Stand-ins for the container images. Like the real one, Proofline's has only the commands of Debian's essential packages."""

import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

SHARED = ("/lib", "/lib64", "/usr/lib", "/etc/ssl/certs/ca-certificates.crt")


@dataclass(frozen=True)
class Image:
    # What is mounted where, in this order.
    mounts: dict[str, Path]
    working_directory: str


def programs() -> Path:
    return Path(os.environ["PROOFLINE_PROGRAMS"])


def build(directory: Path) -> dict[str, Image]:
    """Returns the images by their names without a tag."""
    own = [programs() / name for name in ("proofline", "proofline-node", "proofline-relay")]
    few = [Path("/usr/bin", name) for name in ("sh", "sleep", "find", "curl", "env", "setpriv")]
    return {
        "registry.example/proofline": Image(_mounts(directory / "proofline", _essential(), own), "/var/lib/proofline"),
        "curlimages/curl": Image(_mounts(directory / "curl", few, []), "/"),
    }


def _essential() -> list[Path]:
    listed = subprocess.check_output(["dpkg-query", "--show", "--showformat=${Essential} ${Package}\n"], text=True)
    packages = [line.split()[1] for line in listed.splitlines() if line.startswith("yes ")]
    files = map(Path, subprocess.check_output(["dpkg-query", "--listfiles", *packages], text=True).splitlines())
    return [file for file in files if str(file.parent) in ("/bin", "/usr/bin") and file.is_file()]


def _mounts(commands: Path, small: list[Path], large: list[Path]) -> dict[str, Path]:
    commands.mkdir(parents=True)
    for file in small:
        shutil.copy(file, commands)
    for file in large:
        (commands / file.name).touch()
    shared = {name: Path(name) for name in SHARED if Path(name).exists()}
    return {**shared, "/usr/bin": commands, **{f"/usr/bin/{file.name}": file for file in large}}
