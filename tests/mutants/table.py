"""Loads the mutant table and applies mutants to the sources. The fields are documented in `mutants.toml`."""

import difflib
import functools
import re
import tomllib
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
TABLE = Path(__file__).with_name("mutants.toml")
# The directories that contain the mutated code and its tests.
DIRECTORIES = ["raft-proto", "raft-sim", "raft-engine", "raft-coordination", "tests/servers"]


class InvalidMutant(Exception):
    """A table entry does not match the sources."""


@dataclass(frozen=True)
class Mutant:
    name: str
    rule: str
    # (find, replace) pairs.
    edits: tuple
    test: str

    def sources(self):
        """Returns the mutated contents of each changed file, keyed by path."""
        changed = {}
        for find, replace in self.edits:
            pattern = re.compile(r"\s*".join(map(re.escape, find.split())))
            longest = max(find.split(), key=len)
            texts = {path: changed.get(path, text) for path, text in all_sources().items()}
            found = [
                (path, match) for path, text in texts.items() if longest in text for match in pattern.finditer(text)
            ]
            if len(found) != 1:
                places = "".join(f"\n    in {path}" for path, _ in found)
                raise InvalidMutant(
                    f"{self.name}: expected one match in the sources, found {len(found)}: {find}{places}"
                )

            path, match = found[0]
            changed[path] = texts[path][: match.start()] + replace.strip() + texts[path][match.end() :]
        return changed

    def patch(self):
        """Returns the mutant's description, followed by a patch for `git apply`."""
        lines = [f"{self.rule}\n\n"]
        for path, text in self.sources().items():
            lines += difflib.unified_diff(
                all_sources()[path].splitlines(True), text.splitlines(True), f"a/{path}", f"b/{path}"
            )
        return "".join(lines)

    def test_files(self):
        """Returns the files that define the mutant's test."""
        paths = [path for path, text in all_sources().items() if f"fn {self.test}()" in text]
        if not paths:
            raise InvalidMutant(f"{self.name}: test {self.test} does not exist")
        return paths


@functools.cache
def all_sources():
    """Returns the contents of each Rust source file, keyed by its path in the repository."""
    paths = sorted(path for directory in DIRECTORIES for path in (ROOT / directory).rglob("*.rs"))
    return {path.relative_to(ROOT): path.read_text() for path in paths}


def as_list(value):
    return value if isinstance(value, list) else [value]


def read():
    """Returns all mutants in table order."""
    return [
        Mutant(name, row["rule"], tuple(zip(as_list(row["find"]), as_list(row["replace"]), strict=True)), row["test"])
        for name, row in tomllib.loads(TABLE.read_text()).items()
    ]
