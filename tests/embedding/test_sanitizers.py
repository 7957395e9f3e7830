"""Checks that an application's sanitizers work with the ordinary library. Run with `make embedding`.

tests/sanitizers is the other half, which instruments the library itself.
"""

import os
import subprocess
from pathlib import Path

import pytest
from cluster import Cluster
from tutorial import Tutorial

ROOT = Path(__file__).resolve().parents[2]
BUILT = Path(os.environ["BUILT"])
SHARED = [f"-L{BUILT}", f"-Wl,-rpath,{BUILT}", "-lraft"]
STATIC = [BUILT / "libraft.a"]


def build(cluster, source, sanitizer, library):
    """Compile a program, and return the command that runs it."""
    compiler = [os.environ.get("CC", "cc")] if source.suffix == ".c" else [os.environ.get("CXX", "c++"), "-std=c++23"]
    program = cluster.directory / "program"
    options = [f"-fsanitize={sanitizer}", "-g", "-pthread", f"-I{ROOT}/include"]
    subprocess.run([*compiler, *options, source, *library, "-o", program], check=True)

    # Older sanitizer runtimes cannot start on kernels that use many bits for address randomization.
    can_disable_randomization = subprocess.run(["setarch", "-R", "true"], capture_output=True).returncode == 0
    return ["setarch", "-R", program] if can_disable_randomization else [program]


def run(cluster, command, *arguments):
    return subprocess.run([*command, *arguments], cwd=cluster.directory, capture_output=True, text=True, timeout=300)


@pytest.mark.parametrize(("language", "library"), [("c", SHARED), ("cpp", STATIC)], ids=["c", "cpp"])
def test_the_tutorial_is_clean(cluster, language, library):
    tutorial = Tutorial(language)
    tutorial.save(cluster)
    Tutorial.count(cluster, *build(cluster, cluster.directory / tutorial.file, "thread", library))
    for log in cluster.logs:
        assert "ThreadSanitizer" not in log.read_text()


@pytest.fixture(scope="module")
def races():
    with Cluster() as cluster:
        yield build(cluster, Path(__file__).with_name("races.cpp"), "thread", SHARED)


def test_calls_futures_and_exceptions_are_clean(cluster, races):
    ended = run(cluster, races, "none")
    assert (ended.returncode, ended.stderr) == (0, "")


@pytest.mark.parametrize("race", ["apply", "snapshot"])
def test_a_race_in_the_application_is_reported(cluster, races, race):
    report = run(cluster, races, race).stderr
    assert report.count("WARNING: ThreadSanitizer: data race") == 1, report
    assert "counter::apply" in report


@pytest.mark.parametrize("sanitizer", ["thread", "address,undefined"])
def test_the_stress_test_is_clean(cluster, sanitizer):
    ended = run(cluster, build(cluster, ROOT / "raft-ffi/tests/cpp/stress.cpp", sanitizer, SHARED))
    assert (ended.returncode, ended.stderr) == (0, "")
