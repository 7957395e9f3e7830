"""Checks that the programs in the previous release's documentation and examples work with the current build.

Each program is identified by the test that runs it, either in the previous release or in extra_tests.py. The programs
that deliberately stopped working are listed in breaks.py.
"""

from __future__ import annotations

import re
import subprocess

import pytest
from breaks import BREAKS, Break
from builds import PREVIOUS, ROOT, current, released
from cluster import Cluster
from old_tree import OldBinaries, OldTree

FRAGMENTS = "tests/fragments/test_fragments.py::test_"
GUIDES = {
    f"{FRAGMENTS}developer_guide_opens_with_a_runnable_example[docs/developing/{page.name}]": page.read_text()
    for page in sorted(released(PREVIOUS).source.glob("docs/developing/*.md"))
}
C_GUIDES = [test for test, text in GUIDES.items() if re.search(r"Save this as `\w+\.c`", text)]

C_PROGRAMS = [
    *C_GUIDES,
    f"{FRAGMENTS}python_and_c_examples_in_the_readme_run",
    f"{FRAGMENTS}cpp_tutorial_runs",
    "extra_tests.py::test_counter[counter.c]",  # This is also the C tutorial.
    "extra_tests.py::test_counter[counter.cpp]",
    "extra_tests.py::test_standby",
    "extra_tests.py::test_kv_c",
    "examples/tests/test_examples.py::test_a_killed_leader_loses_no_job",
    "examples/tests/test_examples.py::test_replicas_agree_after_kills",
    "examples/test_databases.py::test_rocksdb_replicas_stay_equal",
    "examples/test_event_loops.py",
]
PROGRAMS = [
    *C_PROGRAMS,
    *(test for test in GUIDES if test not in C_GUIDES),
    f"{FRAGMENTS}c_blocks_compile",
    f"{FRAGMENTS}sh_commands_use_existing_targets_and_options",
    f"{FRAGMENTS}python_tutorial_runs",
    f"{FRAGMENTS}python_blocks_and_names_have_the_right_types",
    f"{FRAGMENTS}rust_tutorial_runs",
    f"{FRAGMENTS}rust_blocks_compile",
    f"{FRAGMENTS}go_blocks_compile_and_the_program_runs",
    f"{FRAGMENTS}go_example_rejects_an_oversized_value",
    f"{FRAGMENTS}java_blocks_compile_and_the_program_runs",
    f"{FRAGMENTS}java_example_stores_a_value",
    f"{FRAGMENTS}js_blocks_run",
    f"{FRAGMENTS}js_example_rejects_an_invalid_key",
    "python/tests/test_process.py::test_the_programs_in_the_readme_work",
    "python/tests/test_client.py::test_a_client_written_from_the_protocol_documentation_works",
    "python/tests/test_documents.py",
    "examples/test_tickets.py",
    "examples/test_scheduler.py::test_each_job_is_handed_out_once_while_leaders_are_killed",
    "examples/test_databases.py::test_sqlite_replicas_and_the_consumer_stay_equal",
    "extra_tests.py::test_python_classes_can_be_defined",
    "extra_tests.py::test_valkey_module_links",
]

# These cover more of the ABI. They depend on neither unstable functions nor the wording of errors.
FFI_FILES = (
    "account.c client.c host.c single.c tags.c three.c timers.c upgrade.c client.cpp cluster.cpp coordination.cpp"
)
BINARIES = [*C_PROGRAMS, *(f"extra_tests.py::test_ffi[{file}]" for file in FFI_FILES.split())]

# What a program needs beyond C, C++, Python and Rust, by a part of its ID.
HEADERS = {"test_replicas_agree": "sqlite3.h", "test_rocksdb": "rocksdb/db.h", "test_event_loops": "asio.hpp"}
BINDINGS = {"::test_go_": "go", "::test_java_": "java", "::test_js_": "node"}


def short_name(program: str) -> str:
    return program.rpartition("::")[2]


def skip_without_tools(program: str) -> None:
    for part, header in HEADERS.items():
        command = ["c++", "-std=c++17", "-E", "-include", header, "-x", "c++", "/dev/null"]
        if part in program and subprocess.run(command, capture_output=True).returncode != 0:
            pytest.skip(f"{program} of {PREVIOUS}, because {header} is missing")

    for part, binding in BINDINGS.items():
        if part in program:
            missing = subprocess.check_output(["make", "--silent", "-C", ROOT / "bindings", "missing"], text=True)
            if reason := re.search(f"the binding for {binding}, (.*)", missing):
                pytest.skip(f"{program} of {PREVIOUS}, {reason[1]}")


def assert_passes(tree: OldTree, program: str) -> None:
    done = tree.run(program)
    if done.returncode != 0 or not re.search(r"^\d+ passed in ", done.stdout, re.M):
        pytest.fail(done.stdout, pytrace=False)


@pytest.mark.parametrize("program", PROGRAMS, ids=short_name)
def test_source_works(cluster: Cluster, program: str) -> None:
    skip_without_tools(program)
    assert_passes(OldTree(cluster.directory, [edit for entry in BREAKS for edit in entry.edits]), program)


@pytest.mark.parametrize("program", BINARIES, ids=short_name)
def test_binary_runs_with_the_current_library(cluster: Cluster, program: str) -> None:
    skip_without_tools(program)
    tree = OldBinaries(cluster.directory, [edit for entry in BREAKS if not entry.edits_c for edit in entry.edits])
    if any(entry.breaks_binary and entry.program == program for entry in BREAKS):
        assert tree.run(program).returncode != 0, "the binary works, so correct breaks.py"
        return

    assert_passes(tree, program)
    assert tree.loaded_libraries() == {(current().programs / "libraft.so").resolve()}


# Without entries, pytest would report this test as skipped.
if BREAKS:

    @pytest.mark.parametrize("entry", BREAKS, ids=lambda entry: short_name(entry.program))
    def test_listed_break_is_real_and_in_the_changelog(cluster: Cluster, entry: Break) -> None:
        assert entry.program in PROGRAMS + BINARIES

        news, heading, _ = (ROOT / "CHANGELOG.md").read_text().partition(f"\n## {PREVIOUS}")
        assert heading and entry.step
        assert entry.step in " ".join(news.split()), "the changelog lacks the upgrade step"

        skip_without_tools(entry.program)
        edits = [edit for other in BREAKS if other.step != entry.step for edit in other.edits]
        done = OldTree(cluster.directory, edits).run(entry.program)
        assert done.returncode != 0, "the program works without the upgrade step, so remove it from breaks.py"
