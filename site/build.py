"""Builds the documentation site in build/site, and fails if it contains a broken link. Run it with `make site`.

Pages keep their repository paths, so the same links work in both places. Source files that a page links to also become
pages. The API references are generated from the headers, the docstrings, raftctl and a running server.
"""

from __future__ import annotations

import functools
import html
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path
from urllib.parse import unquote, urlsplit

import raft_engine
from cluster import Cluster
from raft_engine import coordination

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
PAGES, SITE = ROOT / "build/site-pages", ROOT / "build/site"
TARGET = Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target"))
LINK = re.compile(r"^```.*?^```$|\]\(([^)#: ]+)(?=[)#])", re.M | re.S)
LEXERS = {
    ".h": "c",
    ".c": "c",
    ".hpp": "cpp",
    ".cpp": "cpp",
    ".rs": "rust",
    ".py": "python",
    ".go": "go",
    ".java": "java",
    ".js": "js",
}


def run(*words: object, **options: object) -> str:
    return subprocess.check_output(list(map(str, words)), cwd=ROOT, text=True, **options)


def raftctl(*words: object) -> str:
    return run(sys.executable, "-m", "raft_engine", *words)


def write(page: Path, text: str) -> None:
    (PAGES / page).parent.mkdir(parents=True, exist_ok=True)
    (PAGES / page).write_text(text)


def page_of(path: Path) -> Path:
    """Return the path of the site page for a file or directory in the repository."""
    if path == Path("README.md"):
        return Path("index.md")
    if (ROOT / path).is_dir():
        return path / "README.md"
    return path if path.suffix == ".md" else path.with_name(f"{path.name}.md")


def text_of(path: Path) -> str:
    if (ROOT / path).is_dir():
        files = sorted({Path(name).parts[0] for name in run("git", "-C", path, "ls-files").splitlines()})
        return f"# {path}\n\n" + "".join(
            f"- [{name}]({name})\n" if Path(name).suffix in LEXERS else f"- `{name}`\n" for name in files
        )
    text = (ROOT / path).read_text()
    return text if path.suffix == ".md" else f"# {path}\n\n`````{LEXERS.get(path.suffix, 'text')}\n{text}\n`````\n"


def add(path: Path, listed: set[str], contents: str = "") -> None:
    """Write the page for a path and, recursively, the pages that it links to."""
    if (ROOT / path / "README.md").exists():
        path /= "README.md"
    page = page_of(path)
    if (PAGES / page).exists():
        return
    write(page, "")

    def follow(link: re.Match) -> str:
        if link[1] is None or (path.suffix != ".md" and (ROOT / path).is_file()):
            return link[0]
        target = Path(os.path.normpath(page.parent / link[1]))
        if target.suffix in (".png", ".svg"):
            write(target, "")
            shutil.copy(ROOT / target, PAGES / target)
            return link[0]
        add(target, listed)
        return link[0].removesuffix(link[1]) + os.path.relpath(page_of(target), page.parent)

    head = "" if contents or str(page.with_suffix("")) in listed else "---\norphan: true\n---\n"
    write(page, head + LINK.sub(follow, text_of(path)) + contents)


def pages() -> None:
    parts = re.findall(r"^(\w[\w ]*)\n((?:    .*\n)+)", (HERE / "contents.txt").read_text(), re.M)
    listed = set(re.findall(r"([\w/-]+)>?$", "".join(entries for _, entries in parts), re.M))
    forgotten = {str(page.relative_to(ROOT).with_suffix("")) for page in ROOT.glob("docs/*/*.md")} - listed
    assert not forgotten, f"add these pages to site/contents.txt: {forgotten}"

    contents = "".join(
        f"\n```{{toctree}}\n:hidden:\n:caption: {name}\n\n{entries.replace('    ', '')}```\n" for name, entries in parts
    )
    add(Path("README.md"), listed, contents)
    for name in (entry for entry in listed if not entry.startswith("api/")):
        add(Path(f"{name}.md"), listed)
    for header in ROOT.glob("include/raft/*.h*"):  # Include the headers so that every function is searchable.
        add(header.relative_to(ROOT), listed)

    lab = PAGES / "docs/internals/lab.md"
    lab.write_text(lab.read_text().replace("\n", '\n\n**<a href="../../lab/index.html">Open the lab</a>**\n', 1))


def metrics() -> str:
    with Cluster() as cluster:
        config = raft_engine.Config(
            cluster="site", id=1, data_dir=cluster.directory / "data", members={1: (address := cluster.address())}
        )
        with coordination.Kv.open(config) as client:
            text = client.metrics()
            text = raftctl("metrics", "--cluster", "site", "--address", address) + text

    rows = "".join(
        f"| `{name}` | {kind} | {meaning} |\n"
        for name, meaning, kind in re.findall(r"# HELP (\S+) (.*)\n# TYPE \S+ (.*)", text)
    )
    return (
        "# Metrics\n\nSee [monitoring](../docs/operating/monitoring.md) for how to collect these metrics.\n\n"
        f"| Name | Type | Description |\n|---|---|---|\n{rows}\n"
        "In addition, Python's `serve` exports `raft_timer_failures_total`, and a remote coordination client exports "
        "`raft_coordination_credentials_expiry_timestamp_seconds` if its credentials expire.\n"
    )


def references() -> None:
    headers = "".join(
        f"- [{header.name}](../include/raft/{header.name}.md)\n" for header in sorted(ROOT.glob("include/raft/*.h*"))
    )
    write(
        Path("api/c.md"),
        "# C and C++ API\n\n"
        'Browse the <a href="c/files.html">files</a>, <a href="c/annotated.html">structs and classes</a> or '
        '<a href="c/globals_func.html">functions</a>. '
        f"You can also read the headers directly, starting with raft.h.\n\n{headers}",
    )

    crates = "".join(
        f'- <a href="rust/{crate}/index.html">{crate}</a>\n' for crate in ("raft_engine", "raft_coordination")
    )
    write(Path("api/rust.md"), f"# Rust API\n\n{crates}")

    modules = ["raft_engine", *(f"raft_engine.{name}" for name in ("coordination", "testing", "operator", "recover"))]
    listed = (f"{name}\n{'-' * len(name)}\n\n.. automodule:: {name}\n   :imported-members:\n\n" for name in modules)
    write(Path("api/python.rst"), "Python API\n==========\n\n.. autofunction:: raft_engine.open\n\n" + "".join(listed))

    write(Path("api/metrics.md"), metrics())

    overview = raftctl("--help")
    commands = re.findall(r"^  (?!help)([a-z-]+)  ", overview.split("\nOptions")[0], re.M)
    commands += [f"kv {name}" for name in re.findall(r"^  (?!help)([a-z-]+)  ", raftctl("kv", "--help"), re.M)]
    helps = "".join(
        f"## {command}\n\n```\n{raftctl(*command.split(), '--help').split('Options for running servers')[0]}```\n\n"
        for command in commands
    )
    write(Path("api/raftctl.md"), f"# raftctl options\n\n```\n{overview}```\n\n{helps}")


def add_external_content() -> None:
    """Add the Doxygen and rustdoc output and the lab to the site."""
    run("doxygen", "-", input=f"{(HERE / 'Doxyfile').read_text()}HTML_OUTPUT = {SITE}/api/c\n")
    run("cargo", "doc", "--quiet", "--no-deps", "--lib", "-p", "libraft-engine", "-p", "libraft-coordination")
    shutil.copytree(TARGET / "doc", SITE / "api/rust")
    (SITE / "api/rust/index.html").write_text('<meta http-equiv="refresh" content="0; url=../rust.html">')
    if not (ROOT / "lab/built").exists():
        sys.exit("the lab was not built because it requires the Rust target wasm32-unknown-unknown; run `make tools`")
    shutil.copytree(
        ROOT / "lab", SITE / "lab", ignore=shutil.ignore_patterns("tests", "wasm", "view", "*.sh"), dirs_exist_ok=True
    )


def dead_links() -> list[str]:
    @functools.cache
    def anchors(file: Path) -> set[str]:
        return {unquote(html.unescape(name)) for name in re.findall(r'\b(?:id|name)="([^"]+)"', file.read_text())}

    dead = []
    for file in SITE.rglob("*.html"):
        for link in set(re.findall(r'<[a-z][^<>]* (?:href|src)="([^"$]+)"', file.read_text())):
            url = urlsplit(html.unescape(link))
            target = Path(os.path.normpath(file.parent / unquote(url.path))) if url.path else file
            if "/trait.impl/" in link:  # rustdoc references this script even if no other crate needs it.
                continue
            # rustdoc creates some anchors with JavaScript, so they cannot be checked.
            has_anchor = not url.fragment or url.fragment == "top" or "api/rust/" in str(target)
            if not url.scheme and not (target.is_file() and (has_anchor or unquote(url.fragment) in anchors(target))):
                dead.append(f"{file.relative_to(SITE)}: {link}")
    return dead


if __name__ == "__main__":
    for directory in (PAGES, SITE):
        shutil.rmtree(directory, ignore_errors=True)
    pages()
    references()

    options = [
        "--quiet",
        "--fail-on-warning",
        "--jobs=auto",
        f"--doctree-dir={PAGES}/.trees",
        f"--define=html_title=libraft {raft_engine.__version__}",
    ]
    run(sys.executable, "-m", "sphinx", *options, "--conf-dir", HERE, PAGES, SITE)
    add_external_content()

    if dead := dead_links():
        sys.exit("broken links:\n" + "\n".join(sorted(dead)))
    print(f"The site is in {SITE}. To view it, run: python3 -m http.server --bind 127.0.0.1 --directory build/site")
