"""Tests that the release checks resume correctly, using a small repository and trivial commands."""

from __future__ import annotations

from pathlib import Path

import pytest
from check import CHECKS, EVERYTHING, Check, Record, print_status, run_outdated
from stamp import ROOT

ENGINE = Check("engine", "echo engine >>build/runs", ["engine"])
ALL = Check("all", "echo all >>build/runs", EVERYTHING)


def commit(root: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_text(text)
    git = Record(root).git
    git("add", "--all")
    git("-c", "user.name=test", "-c", "user.email=test@example.org", "commit", "--no-gpg-sign", "--message=test")


def resume(root: Path, *checks: Check) -> tuple[list[str], bool]:
    """Return the checks that ran, and whether all are up to date afterward."""
    runs = root / "build/runs"
    runs.write_text("")
    run_outdated(Record(root), list(checks))
    return runs.read_text().split(), print_status(Record(root), list(checks))


@pytest.fixture
def root(tmp_path: Path) -> Path:
    Record(tmp_path).git("init")
    commit(tmp_path, {".gitignore": "build", "build/runs": "", "engine/log.rs": "1", "release/README.md": "1"})
    return tmp_path


def test_only_the_checks_that_a_change_could_affect_run_again(root: Path) -> None:
    assert resume(root, ENGINE, ALL) == (["engine", "all"], True)
    assert resume(root, ENGINE, ALL) == ([], True)

    commit(root, {"release/README.md": "2"})
    assert resume(root, ENGINE, ALL) == (["all"], True)
    commit(root, {"engine/new.rs": "1"})
    assert resume(root, ENGINE, ALL) == (["engine", "all"], True)
    assert resume(root, ENGINE._replace(command=f"{ENGINE.command}; true"), ALL) == (["engine"], True)


def test_a_run_leaves_nothing_to_commit(root: Path) -> None:
    assert resume(root, ALL) == (["all"], True)
    assert Record(root).git("status", "--porcelain") == ""


@pytest.mark.parametrize("ending", ["false", "echo 'not run: a test, because of a tool'", "echo 2 >engine/log.rs"])
def test_a_check_does_not_pass_if_it_fails_or_skips_a_test_or_its_inputs_change(root: Path, ending: str) -> None:
    check = ENGINE._replace(command=f"{ENGINE.command}; {ending}")
    assert resume(root, check) == (["engine"], False)
    assert Record(root).passed == {}


def test_the_arguments_of_make_do_not_reach_a_check(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    commit(root, {"Makefile": "all:\n\techo ran $(ARGS) >>build/runs\n"})
    monkeypatch.setenv("ARGS", "system")
    monkeypatch.setenv("MAKEFLAGS", " -- ARGS=system")
    assert resume(root, ENGINE._replace(command="make")) == (["ran"], True)


def test_a_failure_does_not_stop_the_other_checks(root: Path) -> None:
    failing = ENGINE._replace(command="false")
    assert resume(root, failing, ALL) == (["all"], False)
    assert resume(root, ENGINE, ALL) == (["engine"], True)


@pytest.mark.parametrize("name", ["engine/log.rs", "engine/new.rs"])
def test_uncommitted_changes_are_neither_checked_nor_reported_as_passed(root: Path, name: str) -> None:
    assert resume(root, ENGINE) == (["engine"], True)
    (root / name).write_text("2")
    assert resume(root, ENGINE) == ([], False)


def test_a_result_from_an_unknown_commit_does_not_count(root: Path) -> None:
    resume(root, ENGINE)
    record = Record(root)
    record.save("engine", {**record.passed["engine"], "commit": "1" * 40})
    assert resume(root, ENGINE) == (["engine"], True)


def test_concurrent_runs_keep_each_others_results(root: Path) -> None:
    first, second = Record(root), Record(root)
    assert first.run(ENGINE) is None
    assert second.run(ALL) is None
    assert resume(root, ENGINE, ALL) == ([], True)


def test_every_input_exists() -> None:
    inputs = {path for check in CHECKS for path in check.inputs if not path.startswith(":!")}
    assert [path for path in inputs if path != "." and not any(ROOT.glob(path))] == []
