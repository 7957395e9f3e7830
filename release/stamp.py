"""Copies the version and the repository URL from Cargo.toml to the files that duplicate them.

stamp.py            update the files (`make stamp`)
stamp.py --check    only list the files that are out of date
"""

from __future__ import annotations

import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]


def _field(name: str) -> str:
    return re.search(rf'^{name} = "(.*)"', (ROOT / "Cargo.toml").read_text(), re.M)[1]


VERSION, REPOSITORY = _field("version"), _field("repository")
PYTHON_VERSION = VERSION.replace("-rc.", "rc")
GO_MODULE = REPOSITORY.removeprefix("https://") + "/bindings/go"
HOST, *_OWNER, _ = REPOSITORY.removeprefix("https://").split("/")
MAVEN_GROUP = ".".join([*reversed(HOST.replace("github.com", "github.io").split(".")), *_OWNER]).lower()
"""Maven Central assigns a group ID to the owner of the corresponding domain or GitHub account."""

_NUMBERS = zip(["MAJOR", "MINOR", "PATCH"], re.split(r"[.-]", VERSION))
_MAVEN = ["bindings/java/pom.xml", "bindings/java/README.md"]
_GO = ["bindings/go/**/*.go", "bindings/go/go.mod", "tests/bindings/go/*", "bindings/go/README.md"]
# Each tuple holds: file globs, a regex for the text before the value, a regex for the value, and the expected value.
COPIES = [
    (["Cargo.toml"], r'version = "=(?=.*" \}$)', r'[^"]+', VERSION),
    *((["raft-ffi/src/version.rs"], f"RAFT_VERSION_{name}: u32 = ", r"\d+", number) for name, number in _NUMBERS),
    (["python/patroni_libraft/pyproject.toml"], r'^version = "|raft-engine==', r'[^"]+', PYTHON_VERSION),
    (["bindings/node/package.json"], '"version": "', r'[^"]+', VERSION),
    (["bindings/node/package.json"], r'"git\+', r'[^"]+', f"{REPOSITORY}.git"),
    (_MAVEN, "^  <version>", "[^<]+", VERSION),
    (_MAVEN, "^  <groupId>", "[^<]+", MAVEN_GROUP),
    (["bindings/java/pom.xml"], "^  <url>", "[^<]+", REPOSITORY),
    (["docs/developing/embedding.md"], "GIT_REPOSITORY ", r"\S+", REPOSITORY),
    (["docs/developing/embedding.md"], "GIT_TAG v", "[^)]+", VERSION),
    (_GO, r'[ "]', r"\w+\.[\w./-]+/bindings/go", GO_MODULE),
]


def main(only_check: bool) -> int:
    stale = set()
    for patterns, before, copy, value in COPIES:
        found = 0
        for path in (path for pattern in patterns for path in ROOT.glob(pattern)):
            old = path.read_text()
            text, count = re.subn(f"({before}){copy}", lambda match: match[1] + value, old, flags=re.M)
            found += count
            if text != old:
                stale.add(str(path.relative_to(ROOT)))
                if not only_check:
                    path.write_text(text)
        assert found, f"{patterns} contain no match for {before}"

    for name in sorted(stale):
        print(f"{name} differs from Cargo.toml: run `make stamp`" if only_check else name)
    return int(only_check and bool(stale))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:] == ["--check"]))
