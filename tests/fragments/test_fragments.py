"""Compiles or runs every code fragment in the documentation, and checks that all links resolve.

The `test_c_` tests check the fenced C blocks on all pages, and likewise for each language, so a new block does not need
a new test. If a block uses a name that it does not define, add that name to the context for its language.

`make fragments` runs the tests that require only Rust, C, C++ and Python. `make bindings` runs those for Go, Java and
JavaScript. BUILT is the directory that contains raftctl and the engine's rlib.
"""

from __future__ import annotations

import contextlib
import http.client
import os
import re
import shlex
import sqlite3
import subprocess
import sys
import textwrap
from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree

import pytest
from cluster import SECONDS, Process, until
from stamp import GO_MODULE
from tutorial import Tutorial, own_host

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
BUILT = Path(os.environ.get("BUILT", ROOT / "target" / "checked"))
PAGES = [
    "*.md",
    "*/*.md",
    "docs/*/*.md",
    "bindings/*/*.md",
    "examples/*/*.md",
    "python/*/*.md",
    "python/*/tests/*.md",
    "tests/*/*.md",
]
FENCE = re.compile(r"^( *)```(\w*).*\n((?s:.*?))^\1```$", re.M)

# Blocks that are tested elsewhere. Maps (page, language) to the test file.
ELSEWHERE = {
    ("docs/developing/embedding.md", "cmake"): "raft-ffi/tests/library/install.rs",
    ("python/patroni_libraft/README.md", "yaml"): "python/patroni_libraft/tests/test_dcs.py",
}


class Block(NamedTuple):
    page: str
    line: int
    language: str
    text: str


def pages() -> dict[str, str]:
    paths = sorted(path for pattern in PAGES for path in ROOT.glob(pattern) if path.parent.name != "dist")
    return {str(path.relative_to(ROOT)): path.read_text() for path in paths}


def blocks_of(page: str, text: str) -> list[Block]:
    return [
        Block(page, text.count("\n", 0, match.start()) + 1, match[2], textwrap.dedent(match[3]))
        for match in FENCE.finditer(text)
    ]


def blocks(language: str | None = None) -> list[Block]:
    found = [block for page, text in pages().items() for block in blocks_of(page, text)]
    chosen = [
        block for block in found if language in (None, block.language) and (block.page, block.language) not in ELSEWHERE
    ]
    assert chosen, f"no page contains a {language} block"
    return chosen


def indented() -> list[tuple[str, str]]:
    """Return the indented, unfenced blocks (commands, output and diagrams) with their pages."""
    block = re.compile(r"\n\n((?: {4}.*\n)+)")
    return [(page, found) for page, text in pages().items() for found in block.findall(FENCE.sub("", text))]


class Scratch:
    """A directory in which a test writes files and runs compilers."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def write(self, name: str, text: str) -> Path:
        (self.directory / name).write_text(text)
        return self.directory / name

    def write_block(self, block: Block, suffix: str, text: str) -> Path:
        """Write a file named after the block's page and line, so that compiler errors identify the block."""
        return self.write(re.sub(r"\W", "_", f"{block.page}_{block.line}") + suffix, text)

    def check(self, *command: object, **environment: str) -> str:
        words = [str(word) for word in command]
        done = subprocess.run(
            words, cwd=self.directory, env=os.environ | environment, text=True, capture_output=True, timeout=300
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


@pytest.fixture
def scratch(cluster) -> Scratch:
    return Scratch(cluster.directory)


def test_every_block_has_a_test() -> None:
    languages = {name.split("_")[1] for name in globals() if name.startswith("test_")} | {"text"}  # Text is not code.
    assert [block[:3] for block in blocks() if block.language not in languages] == []
    for (page, _), test in ELSEWHERE.items():
        assert Path(page).name in (ROOT / test).read_text()


def test_links_lead_to_files_and_headings() -> None:
    def anchors(page: Path) -> set[str]:
        headings = re.findall(r"^#+ (.*)$", FENCE.sub("", page.read_text()), re.M)
        return {re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-") for heading in headings}

    dead = []
    for page, text in pages().items():
        for path, anchor in re.findall(r"\]\(([^)#: ]*)(?:#([^)]*))?\)", FENCE.sub("", text)):
            target = (ROOT / page).parent / path if path else ROOT / page
            if not target.exists() or (anchor and anchor not in anchors(target)):
                dead.append(f"{page}: {path}#{anchor}")
    assert dead == []


def test_all_code_blocks_are_fenced() -> None:
    code = re.compile(r"(\);|[({]|\):)$|^ *(import|let|const|await|#include) ", re.M)
    assert [block for block in indented() if code.search(block[1])] == []


def test_sh_commands_use_existing_targets_and_options(scratch: Scratch) -> None:
    for block in blocks("sh"):
        scratch.check("bash", "-n", scratch.write_block(block, ".sh", block.text))
    targets = re.findall(r"^  make (\S+)", scratch.check("make", "-C", ROOT, "help-all"), re.M)
    for page, text in [(block.page, block.text) for block in blocks("sh")] + indented():
        text = text.replace("\\\n", " ")
        for target in re.findall(r"(?:^ *|sudo |&& )make ([a-z][a-z-]*)", text, re.M):
            assert target in targets, page
        for verb, rest in re.findall(r"^[ $]*raftctl ((?:kv )?[a-z-]+)([^&|#\n]*)", text, re.M):
            known = re.findall(r"--[a-z-]+", scratch.check(BUILT / "raftctl", *verb.split(), "--help"))
            assert set(re.findall(r" (--[a-z-]+)", rest)) <= set(known), f"{page}: raftctl {verb}"


def test_c_blocks_compile(scratch: Scratch) -> None:
    header = re.sub(r"^ \* ?", "", "".join(map(Path.read_text, sorted(ROOT.glob("include/raft/**/*.h")))), flags=re.M)
    files = []
    for block in blocks("c") + blocks_of("raft.h", header):
        # A block is either a complete file, or function definitions followed by statements.
        functions, statements = re.fullmatch(r"(.*^static .*?^\};?\n|)(.*)", block.text, re.M | re.S).groups()
        source = f'#include "{HERE}/context.h"\n{functions}void fragment(void) {{\n{statements}}}\n'
        files.append(scratch.write_block(block, ".c", block.text if "#include" in block.text else source))
    flags = ["-std=c23", "-Wall", "-Wextra", "-Wno-unused", "-Wno-unused-parameter", "-Werror", "-fsyntax-only"]
    scratch.check(*shlex.split(os.environ.get("CC", "cc")), *flags, f"-I{ROOT}/include", *files)


def test_c_tutorial_matches_the_counter_example() -> None:
    assert Tutorial("c").program == (ROOT / "examples/counter.c").read_text()


def test_cpp_blocks_compile(scratch: Scratch) -> None:
    # Complete programs are run by other tests. The remaining blocks are either methods or statements.
    source = f'#include "{HERE}/context.hpp"\n'
    for number, block in enumerate(block for block in blocks("cpp") if "#include" not in block.text):
        head = f"struct fragment_{number} : seats" if " override " in block.text else f"void fragment_{number}()"
        source += f'#line {block.line} "{block.page}"\n{head} {{\n{block.text}}};\n'
    flags = ["-std=c++23", "-Wall", "-Wextra", "-Werror", "-fsyntax-only", f"-I{ROOT}/include"]
    scratch.check(*shlex.split(os.environ.get("CXX", "c++")), *flags, scratch.write("fragments.cpp", source))


def test_cpp_tutorial_runs(scratch: Scratch, cluster) -> None:
    (tutorial := Tutorial("cpp")).save(cluster)
    library = [f"-I{ROOT}/include", BUILT / "libraft.a", "-lpthread", "-ldl"]
    scratch.check(*shlex.split(os.environ.get("CXX", "c++")), "-std=c++23", tutorial.file, *library, "-o", "counter")
    tutorial.count(cluster, "./counter")


def test_rust_tutorial_runs(scratch: Scratch, cluster) -> None:
    (tutorial := Tutorial("rust")).save(cluster)
    scratch.check("rustc", "--edition=2024", *RUST_ENGINE, tutorial.file, "-o", "counter")
    tutorial.count(cluster, "./counter")


def test_python_tutorial_runs(cluster) -> None:
    (tutorial := Tutorial("python")).save(cluster)
    tutorial.count(cluster, sys.executable, tutorial.file)


def test_python_and_c_examples_in_the_readme_run(scratch: Scratch, cluster) -> None:
    text = pages()["README.md"]
    python, c = (
        block.text.replace("127.0.0.1", own_host(cluster))
        for block in blocks_of("", text)
        if block.language in ("python", "c")
    )
    scratch.check(
        "cc", f"-I{ROOT}/include", scratch.write("chat.c", c), BUILT / "libraft.a", "-lpthread", "-ldl", "-lm"
    )
    chats = [Process(cluster, f"chat-{id}", "stdbuf", "-oL", "./a.out", id, talks=True) for id in (1, 2, 3)]
    chats[1].say("hello")
    assert [chat.line() for chat in chats] == ["> hello"] * 3
    Tutorial.count(cluster, sys.executable, scratch.write("counter.py", python))


@pytest.mark.parametrize("page", [page for page in pages() if page.startswith("docs/developing/")])
def test_developer_guide_opens_with_a_runnable_example(page: str, scratch: Scratch, cluster) -> None:
    text = pages()[page].replace("127.0.0.1", own_host(cluster))
    program, commands, output, *_ = blocks_of(page, text)
    scratch.write(re.search("Save this as `(.*?)`", text)[1], program.text)

    environment = {
        "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
        "CPATH": str(ROOT / "include"),
        "LIBRARY_PATH": str(BUILT),
        "LD_LIBRARY_PATH": str(BUILT),
    }
    assert scratch.check("bash", "-ec", commands.text, **environment) == output.text


RUST_ENGINE = [
    "--extern",
    f"raft_engine={BUILT}/libraft_engine.rlib",
    *(f"-L{out}" for out in BUILT.glob("build/*/*/out")),
]
RUST_CONTEXT = """
    #![allow(unused)]
    use raft_engine::{*, operator::*};
    #[derive(Default)]
    struct Shelf;
    impl StateMachine for Shelf {
        fn apply(&mut self, _: &mut ApplyBatch<'_>) -> Result<(), ApplyFailure> { todo!() }
        fn snapshot(&mut self) -> Result<Box<dyn SnapshotSource>, String> { todo!() }
        fn restore(&mut self, _: &mut SnapshotReader) -> Result<(), String> { todo!() }
    }
"""


def test_rust_blocks_compile(scratch: Scratch) -> None:
    for block in blocks("rust"):
        body = block.text.replace("#[test]", "")  # The compiler would skip a test inside a function.
        source = (
            f"fn fragment(timeout: std::time::Duration) -> Result<(), Box<dyn std::error::Error>> {{\n{body}Ok(()) }}"
        )
        file = scratch.write_block(block, ".rs", RUST_CONTEXT + source)
        scratch.check("rustc", "--edition=2024", "--crate-type=lib", "--emit=metadata", *RUST_ENGINE, file)


def test_python_blocks_and_names_have_the_right_types(scratch: Scratch) -> None:
    context = scratch.write("context.py", (HERE / "context.py").read_text())
    files = [scratch.write_block(block, ".py", python_source(block.text)) for block in blocks("python")]
    for page, text in pages().items():
        # Also check names in the prose, such as `self.now`. On pages without Python code, most such names belong to
        # other languages.
        roots = "raft_engine|self|shop|node|client" if "```python" in text else "raft_engine"
        spans = "\n".join(re.findall(r"`([^`]+)`", FENCE.sub("", text)))
        names = re.findall(rf"(?<![\w./])(?<!-m )(?:{roots})(?:\.\w+)+", spans)
        files.append(scratch.write_block(Block(page, 0, "", ""), ".py", "\n".join(["from context import *", *names])))
    options = ["--check-untyped-defs", "--disable-error-code=empty-body", f"--cache-dir={ROOT}/build/fragments"]
    scratch.check(sys.executable, "-m", "mypy", *options, context, *files, MYPYPATH=str(ROOT / "python"))


def python_source(text: str) -> str:
    if text.startswith("# PySyncObj"):  # A side-by-side comparison in two columns.
        column = text.index("# raft_engine")
        compile("\n".join(line[:column] for line in text.splitlines()), "the left column", "exec")
        text = "\n".join(line[column:] for line in text.splitlines())
    text = text.replace("(raft_sim):", "():")  # The context declares this fixture with its type.
    is_method = re.search(r"^def \w+\(self", text, re.M)
    head = "class Fragment(Methods):" if is_method else "async def fragment() -> None:"
    return f"from context import *\n{head}\n{textwrap.indent(text, '    ')}"


def test_sql_blocks_run() -> None:
    with contextlib.closing(sqlite3.connect(":memory:")) as database:
        database.execute("CREATE TABLE jobs (id, state, token)")
        for block in blocks("sql"):
            database.execute(block.text, {"1": 1, "2": 2})


def test_xml_dependencies_name_our_package() -> None:
    project = ElementTree.parse(ROOT / "bindings/java/pom.xml")
    for block in blocks("xml"):
        for field in ElementTree.fromstring(block.text):
            assert field.text == project.findtext("{*}" + field.tag)


# For Go, Java and JavaScript, the first block is a complete program. The others are statements that may use its types.

GO_MOD = f"module fragments\ngo 1.27\nrequire {GO_MODULE} v0.0.0\nreplace {GO_MODULE} => {ROOT}/bindings/go\n"


def test_go_blocks_compile_and_the_program_runs(scratch: Scratch, cluster) -> None:
    _, *others = blocks("go")
    scratch.write("go.mod", GO_MOD)
    head = "\nfunc _(ctx context.Context, config raft.Config, leader *raft.Node) {\n"
    (tutorial := Tutorial("go")).save(cluster, "".join(f"{head}{block.text}}}\n" for block in others))
    scratch.check("go", "vet", ".")
    scratch.check("go", "build", "-o", "counter")
    tutorial.count(cluster, "./counter")


def test_java_blocks_compile_and_the_program_runs(scratch: Scratch, cluster) -> None:
    program, *others = blocks("java")
    methods = "".join(f"void line{block.line}() throws Exception {{\n{block.text}}}\n" for block in others)
    source = (
        f"import java.time.Duration;\nimport java.util.*;\n{program.text}"
        f"class Fragments {{\nConfig config; Node leader;\n{methods}}}\n"
    )
    classes = ROOT / "bindings/java/target/classes"
    scratch.check("javac", "-cp", classes, scratch.write("Counter.java", source))
    (tutorial := Tutorial("java")).save(cluster)
    scratch.check("javac", "-cp", classes, tutorial.file)
    tutorial.count(cluster, "java", "-cp", f"{classes}:.", "Counter")


JS_CONTEXT = """
    const { Client, Kv } = require('raft-engine');
    const config = { cluster: 'demo', id: 1, dataDir: 'coordination', members: { 1: '10.0.0.2:7110' } };
    const settings = { client_listen: '10.0.0.1:7210', client_secret_file: 'clients.secret', plaintext: 'anywhere' };
    const leaderConfig = { ...config, dataDir: 'leader', members: { 1: '10.0.0.1:7110' }, settings };
    const leader = await Node.open(leaderConfig, new Counter());
    Counter.prototype.query = () => 'yes';
    const serve = async ({ signal }) => signal.throwIfAborted();
"""


def test_js_blocks_run(scratch: Scratch, cluster) -> None:
    program, *others = blocks("js")
    (scratch.directory / "node_modules").mkdir()
    (scratch.directory / "node_modules/raft-engine").symlink_to(ROOT / "bindings/node")
    (tutorial := Tutorial("node")).save(cluster)
    tutorial.count(cluster, "node", tutorial.file)

    scratch.check(BUILT / "raftctl", "secret", "clients.secret")
    scratch.check(
        BUILT / "raftctl",
        "credentials",
        "--cluster=demo",
        "--client-secret-file=clients.secret",
        "shop",
        "shop.credentials",
    )

    statements = "".join(f"{{\n{block.text}}}\n" for block in others)
    rest = f"(async () => {{{JS_CONTEXT}{statements}console.log('done');\nprocess.exit(0);\n}})();\n"
    # Use separate loopback addresses for each test process.
    source = re.sub(
        r"\b(10|127)\.0\.0\.", f"127.98.{os.getpid() % 256}.", program.text.split("async function main")[0] + rest
    )
    assert scratch.check("node", scratch.write_block(program, ".js", source)) == "done\n"


class ExampleStore:
    """Three servers of the HTTP key-value store that each binding has as its example."""

    def __init__(self, cluster, path: str) -> None:
        self.cluster = cluster
        self.host = own_host(cluster)
        self.source = (ROOT / "bindings" / path).read_text().replace("127.0.0.1", self.host)

    def start(self, *command: object) -> None:
        for id in (1, 2, 3):
            Process(self.cluster, f"store-{id}", *command, id)
        until(lambda: self.request("PUT", "/color", b"blue")[0] == 200, "the first write", despite=OSError)

    def request(self, method: str, path: str, body: bytes | None = None) -> tuple[int, bytes]:
        with contextlib.closing(http.client.HTTPConnection(self.host, 8001, timeout=SECONDS)) as connection:
            connection.request(method, path, body)
            response = connection.getresponse()
            return response.status, response.read()

    def wait_for_first_value(self) -> None:
        until(lambda: self.request("GET", "/color") == (200, b"blue\n"), "a read of the first value")


def test_go_example_rejects_an_oversized_value(scratch: Scratch, cluster) -> None:
    store = ExampleStore(cluster, "go/example/main.go")
    scratch.write("go.mod", GO_MOD)
    scratch.write("main.go", store.source)
    scratch.check("go", "build", "-o", "store")
    store.start("./store")

    assert store.request("PUT", "/color", b"x" * (2**20 + 1))[0] == 400
    store.wait_for_first_value()


def test_js_example_rejects_an_invalid_key(scratch: Scratch, cluster) -> None:
    store = ExampleStore(cluster, "node/example/store.js")
    store.start("node", scratch.write("store.js", store.source.replace("'..'", f"'{ROOT}/bindings/node'")))

    assert store.request("GET", "/100%")[0] == 400
    store.wait_for_first_value()


def test_java_example_stores_a_value(scratch: Scratch, cluster) -> None:
    store = ExampleStore(cluster, "java/example/Store.java")
    classes = ROOT / "bindings/java/target/classes"
    scratch.check("javac", "-cp", classes, scratch.write("Store.java", store.source))
    store.start("java", "-cp", f"{classes}:.", "Store")
    store.wait_for_first_value()
