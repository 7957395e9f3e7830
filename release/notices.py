"""Generates the third-party license notices and the software bill of materials (SBOM) for a release."""

from __future__ import annotations

import html
import json
import re
import tomllib
from pathlib import Path

from stamp import REPOSITORY, VERSION
from targets import RELEASED, ROOT, TOOLS
from toolchain import run

ZIG = "python/lib/*/site-packages/ziglang/lib"
# Runtime libraries added by the compilers: name, license, and path of the license text in the tools directory.
RUNTIMES = [
    ("Rust's standard library", "MIT OR Apache-2.0", "rust/share/doc/rust/COPYRIGHT-library.html"),
    ("LLVM's libunwind", "Apache-2.0 WITH LLVM-exception", f"{ZIG}/libunwind/LICENSE.TXT"),
    ("musl, in raftctl for musl", "MIT", f"{ZIG}/libc/musl/COPYRIGHT"),
]


def linked_crates() -> list[dict]:
    """Return the cargo metadata of the third-party crates linked into the libraries, raftctl or the Python module."""
    targets = [f"--target={target.rust}" for target in RELEASED]
    packages = ["-p", "raft-ffi", "-p", "raftctl", "-p", "raft-python"]
    tree = run("cargo", "tree", "--locked", *packages, *targets, "--edges", "normal,no-proc-macro", "--prefix", "none")
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.M))
    crates = json.loads(run("cargo", "metadata", "--locked", "--format-version", 1))["packages"]
    return sorted(
        (crate for crate in crates if crate["source"] and (crate["name"], crate["version"]) in linked),
        key=lambda crate: crate["id"],
    )


def licenses() -> str:
    """Return each distinct license text once, preceded by the components that it applies to."""
    owners: dict[str, list[str]] = {}
    for crate in linked_crates():
        directory = Path(crate["manifest_path"]).parent
        files = sorted(
            path
            for path in directory.rglob("*")
            if path.is_file() and re.match("LICEN[CS]E|COPYING|NOTICE", path.name.upper())
        )
        # Some crates declare a license without including its text.
        assert files or "Apache-2.0" in crate["license"], f"{crate['name']} does not include its license text"
        for file in files or [ROOT / "LICENSE-APACHE"]:
            owners.setdefault(file.read_text().strip(), []).append(
                f"{crate['name']} {crate['version']} ({crate['license']})"
            )

    for name, license_id, pattern in RUNTIMES:
        (file,) = TOOLS.glob(pattern)
        text = file.read_text()
        if file.suffix == ".html":
            text = re.sub(r"\s*\n\s*\n", "\n\n", html.unescape(re.sub(r"<[^>]+>", "", text)))
        owners[text.strip()] = [f"{name} ({license_id})"]

    parts = ("\n".join(["=" * 100, *dict.fromkeys(names), "", text, ""]) for text, names in owners.items())
    return "libraft contains code from the following projects, under the licenses below.\n\n" + "\n".join(parts)


def sbom() -> str:
    """Return the SBOM in CycloneDX 1.6 format."""
    checksums = {
        (package["name"], package["version"]): package.get("checksum")
        for package in tomllib.loads((ROOT / "Cargo.lock").read_text())["package"]
    }

    def component(name: str, license_id: str, **more: object) -> dict:
        return {"type": "library", "name": name, "licenses": [{"expression": license_id.replace("/", " OR ")}], **more}

    components = [component(name, license_id) for name, license_id, _ in RUNTIMES]
    components[0]["version"] = run("rustc", "--version").split()[1]
    for crate in linked_crates():
        name, version = crate["name"], crate["version"]
        hashes = [{"alg": "SHA-256", "content": checksums[name, version]}]
        components.append(
            component(name, crate["license"], version=version, purl=f"pkg:cargo/{name}@{version}", hashes=hashes)
        )

    own = component(
        "libraft", "Apache-2.0 OR MIT", version=VERSION, externalReferences=[{"type": "vcs", "url": REPOSITORY}]
    )
    document = {
        "bomFormat": "CycloneDX",
        "specVersion": "1.6",
        "version": 1,
        "metadata": {"component": own},
        "components": components,
    }
    return json.dumps(document, indent=1) + "\n"
