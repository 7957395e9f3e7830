"""Packs and unpacks the data of a release, which is tests/releases/RELEASE/deployment.tar.xz."""

from __future__ import annotations

import lzma
import re
import shutil
import tarfile
from pathlib import Path

from builds import ROOT

RELEASES = ROOT / "tests/releases"
ARCHIVE = "deployment.tar.xz"
EXPECTED = "expected.json"


def current_version() -> str:
    return str(re.findall(r'^version = "(.+)"', (ROOT / "Cargo.toml").read_text(), re.MULTILINE)[0])


def pack(folder: Path, archive: Path) -> None:
    def anonymous(member: tarfile.TarInfo) -> tarfile.TarInfo:
        member.uid = member.gid = member.mtime = 0
        member.uname = member.gname = ""
        return member

    with lzma.open(archive, "wb") as file, tarfile.open(fileobj=file, mode="w") as tar:
        for path in sorted(folder.iterdir()):
            tar.add(path, path.name, filter=anonymous)


def unpack(archive: Path, folder: Path) -> None:
    with tarfile.open(archive) as tar:
        tar.extraction_filter = getattr(tarfile, "data_filter", None)
        tar.extractall(folder)


def copy_deployment(unpacked: Path, name: str, target: Path) -> Path:
    """Copy one deployment and all secrets to a new folder, and return the deployment's path."""
    shutil.copytree(unpacked / name, target / name)
    for file in unpacked.glob("*.*"):
        shutil.copy(file, target)
    return target / name
