"""Lists the previous release's documented programs that deliberately no longer work with the current build.

Empty the list after each release.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True)
class Edit:
    """Replaces every occurrence of `old` in a file of the previous release."""

    file: str
    old: str
    new: str


@dataclass(frozen=True)
class Break:
    """A program that must fail until its user follows an upgrade step."""

    program: str
    """The program, as test_documented_programs.py lists it."""
    step: str
    """A quotation from the upgrade step in CHANGELOG.md, above the previous release's section."""
    edits: tuple[Edit, ...]
    """The step, carried out. With these edits, the program must work again."""
    edits_c: bool = False
    """Whether the edits change C or C++ code. Binaries for the previous headers are built without such edits."""
    breaks_binary: bool = False
    """Whether the program's existing binary must fail too."""


DATA_DIR = "Pass `--data-dir` to `serve`"

BREAKS: list[Break] = [
    Break(
        program="tests/fragments/test_fragments.py::"
        "test_developer_guide_opens_with_a_runnable_example[docs/developing/testing.md]",
        step="`raft_sim` does not report a command that uses clocks or random numbers",
        edits=(Edit("docs/developing/testing.md", "BuggyTickets diverged", "BuggyTickets passed"),),
    ),
    Break(
        program="examples/test_tickets.py",
        step=DATA_DIR,
        edits=(Edit("examples/demo.py", '"--id", id,', '"--id", id, "--data-dir", f"theater-{id}",'),),
    ),
    Break(
        program="examples/test_scheduler.py::test_each_job_is_handed_out_once_while_leaders_are_killed",
        step=DATA_DIR,
        edits=(Edit("examples/test_scheduler.py", '"--id", id,', '"--id", id, "--data-dir", f"scheduler-{id}",'),),
    ),
    Break(
        program="examples/test_databases.py::test_sqlite_replicas_and_the_consumer_stay_equal",
        step="`client_plaintext=anywhere` for the client port",
        edits=(
            Edit("examples/test_databases.py", '"client_listen":', '"client_plaintext": "anywhere", "client_listen":'),
        ),
    ),
    Break(
        program="examples/test_databases.py::test_rocksdb_replicas_stay_equal",
        step="any other server now needs `raftctl restore --only-this-server`",
        edits=(Edit("examples/test_databases.py", '"--name", "b"', '"--name", "b", "--only-this-server"'),),
    ),
    Break(
        program="tests/fragments/test_fragments.py::test_js_blocks_run",
        step="`plaintext=anywhere` for the peer port",
        edits=(
            Edit("tests/fragments/test_fragments.py", "{ client_listen:", "{ plaintext: 'anywhere', client_listen:"),
        ),
    ),
]
