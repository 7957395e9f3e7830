"""Splits an installed libraft into Debian packages.

Applications link with -lraft-engine, because Debian's unrelated libraft-dev package already provides -lraft.
"""

from __future__ import annotations

import email.utils
import gzip
import os
import shutil
from pathlib import Path
from typing import NamedTuple

from stamp import HOST, REPOSITORY, VERSION
from targets import DIST, ROOT, Target
from toolchain import run

DEBIAN_VERSION = VERSION.replace("-", "~") + "-1"
MAINTAINER = f"The libraft authors <libraft@{HOST}>"
ABOUT = """\
 libraft replicates an application's state machine across several servers. It
 elects a leader, stores the log on disk, and sends it to the other servers."""


class Package(NamedTuple):
    name: str
    section: str
    depends: str
    summary: str
    files: list[str]
    """Glob patterns relative to /usr."""


RUNTIME = Package("libraft-engine1", "libs", "libc6 (>= 2.17)", "shared library", ["lib/*/*.so.1*"])
PACKAGES = [
    RUNTIME,
    Package(
        "libraft-engine-dev",
        "libdevel",
        f"{RUNTIME.name} (= {DEBIAN_VERSION})",
        "headers and static library",
        ["include", "lib/*/*.so", "lib/*/*.a", "lib/*/pkgconfig", "lib/*/cmake"],
    ),
    Package("raftctl", "admin", "libc6 (>= 2.17)", "administration tool", ["bin", "lib/systemd", "share/*"]),
]


def compress(file: Path) -> None:
    file.with_name(f"{file.name}.gz").write_bytes(gzip.compress(file.read_bytes(), 9, mtime=0))
    file.unlink()


def describe(package: Package, root: Path, architecture: str) -> None:
    """Write the documentation and control files that Debian requires."""
    doc, control = root / "usr/share/doc" / package.name, root / "DEBIAN"
    doc.mkdir(parents=True, exist_ok=True)
    apache = "or under the Apache License 2.0, which is in /usr/share/common-licenses/Apache-2.0.\n"
    others = "LICENSE-THIRD-PARTY.gz contains the licenses of third-party code.\n"
    (doc / "copyright").write_text(
        f"{REPOSITORY}\n\nYou may use libraft under the license below,\n{apache}{others}\n"
        f"{(ROOT / 'LICENSE-MIT').read_text()}"
    )

    date = email.utils.formatdate(int(os.environ["SOURCE_DATE_EPOCH"]), usegmt=True).replace("GMT", "+0000")
    entry = (
        f"libraft-engine ({DEBIAN_VERSION}) unstable; urgency=medium\n\n"
        f"  * Release {VERSION}.\n\n -- {MAINTAINER}  {date}\n"
    )
    (doc / "changelog.Debian").write_text(entry)
    shutil.copyfile(ROOT / "CHANGELOG.md", doc / "changelog")
    shutil.copy(DIST / "LICENSE-THIRD-PARTY", doc)
    for file in [
        doc / "changelog.Debian",
        doc / "changelog",
        doc / "LICENSE-THIRD-PARTY",
        *root.glob("usr/share/man/*/*"),
    ]:
        compress(file)

    files = sorted(path.relative_to(root) for path in root.rglob("*") if path.is_file() and not path.is_symlink())
    fields = {
        "Package": package.name,
        "Source": "libraft-engine",
        "Version": DEBIAN_VERSION,
        "Architecture": architecture,
        "Maintainer": MAINTAINER,
        "Installed-Size": sum((root / file).stat().st_size for file in files) // 1024,
        "Depends": package.depends,
        "Section": package.section,
        "Priority": "optional",
        "Homepage": REPOSITORY,
        "Description": (
            f"Raft consensus engine - {package.summary}\n{ABOUT}\n .\n This package contains the {package.summary}."
        ),
    }

    control.mkdir()
    (control / "control").write_text("".join(f"{name}: {value}\n" for name, value in fields.items()))
    (control / "md5sums").write_text(run("md5sum", *files, directory=root))
    if package is RUNTIME:
        (control / "triggers").write_text("activate-noawait ldconfig\n")
        (control / "shlibs").write_text(
            "".join(
                f"libraft-engine{suffix} 1 {package.name} (>= {DEBIAN_VERSION[:-2]})\n" for suffix in ("", "-simulator")
            )
        )


def build(target: Target, installed: Path) -> None:
    """Build the packages from `installed`, the staging directory for /usr."""
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}[target.processor]
    for library in installed.glob("lib/*/*.so.1*"):
        library.chmod(0o644)
    (installed / "share/zsh/site-functions").rename(installed / "share/zsh/vendor-completions")
    for license_file in installed.glob("share/doc/*/LICENSE-*"):
        license_file.unlink()
    (installed / "share/doc/libraft-engine").rename(installed / "share/doc/libraft")

    for package in PACKAGES:
        root = installed.with_name(package.name)
        for path in [path for pattern in package.files for path in installed.glob(pattern)]:
            moved = root / "usr" / path.relative_to(installed)
            moved.parent.mkdir(parents=True, exist_ok=True)
            path.rename(moved)
        describe(package, root, architecture)
        run(
            "dpkg-deb",
            "--root-owner-group",
            "--build",
            root,
            DIST / f"{package.name}_{DEBIAN_VERSION}_{architecture}.deb",
        )
