"""Builds libraft inside another CMake project, as docs/developing/embedding.md describes. Run with `make cmake`."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PAGE = (ROOT / "docs/developing/embedding.md").read_text()
[FETCHING] = [block for block in re.findall(r"```cmake\n(.*?)```", PAGE, re.S) if "FetchContent" in block]
CHECK_PROGRAM = re.search(r"```c\n(.*?)```", PAGE, re.S)[1].replace("127.0.0.1", "127.99.2.4")

# The documentation's project links the shared library from C. This adds the static library, and C++.
MORE_TARGETS = """
    enable_language(CXX)
    add_executable(check_static check.cpp)
    target_compile_features(check_static PRIVATE cxx_std_17)
    target_link_libraries(check_static libraft::static)
"""


def run(*command, **options):
    ended = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, **options)
    return ended.returncode, ended.stdout


def succeed(*command, **options):
    status, output = run(*command, **options)
    assert status == 0, output
    return output


def create_repository(path):
    """Commit the working tree to a new repository, so that the test covers uncommitted changes."""
    for name in succeed("git", "ls-files", "--cached", "--others", "--exclude-standard", cwd=ROOT).splitlines():
        if (ROOT / name).is_file():
            (path / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, path / name)

    identity = ["-c", "user.name=Test", "-c", "user.email=test@example.org", "-c", "commit.gpgsign=false"]
    for words in (["init"], ["add", "--all"], [*identity, "commit", "--message=Test"], ["branch", "test"]):
        succeed("git", *words, cwd=path)


def create_project(path, lists):
    path.mkdir()
    (path / "CMakeLists.txt").write_text(lists + MORE_TARGETS)
    (path / "check.c").write_text(CHECK_PROGRAM)
    (path / "check.cpp").write_text("#include <raft/raft.hpp>\n" + CHECK_PROGRAM)


def as_subdirectory(source):
    return re.sub(
        r"include\(FetchContent\).*MakeAvailable\(libraft\)",
        f'add_subdirectory("{source}" libraft)',
        FETCHING,
        flags=re.S,
    )


def build_and_run(project, generator, cargo_directory):
    build = project.with_name(f"{project.name} build")
    # A sanitizer job passes its flags like this. They are for the application only.
    environment = {**os.environ, "CFLAGS": "-fsanitize=undefined", "LDFLAGS": "-fsanitize=undefined"}
    options = ["-DLIBRAFT_PROFILE=demo", f"-DLIBRAFT_CARGO_TARGET_DIR={cargo_directory}"]
    succeed("cmake", "-G", generator, "-S", project, "-B", build, *options, env=environment)
    assert "warning" not in succeed("cmake", "--build", build, "--parallel", "2", env=environment)

    for program in ("check", "check_static"):
        assert "server closed" in succeed(build / program, cwd=build)
        assert ("libraft-engine" in succeed("readelf", "--dynamic", build / program)) == (program == "check")
    assert "Linking" not in succeed("cmake", "--build", build), "nothing has changed"
    return build


def test_fetch_content_and_add_subdirectory_provide_both_targets(tmp_path):
    repository, cargo_directory = tmp_path / "repository", tmp_path / "cargo output"
    create_repository(repository)
    lists = re.sub(r"GIT_REPOSITORY \S+", f"GIT_REPOSITORY {repository.as_uri()}", FETCHING)
    create_project(tmp_path / "fetching", re.sub(r"GIT_TAG [^\s)]+", "GIT_TAG origin/test", lists))
    source = build_and_run(tmp_path / "fetching", "Unix Makefiles", cargo_directory) / "_deps/libraft-src"

    # Ninja must know how to create libraries that do not exist yet. Cargo's own output is reused.
    for library in (cargo_directory / "demo").glob("libraft.*"):
        library.unlink()
    create_project(tmp_path / "including", as_subdirectory(source))
    build_and_run(tmp_path / "including", "Ninja", cargo_directory)

    assert succeed("git", "status", "--porcelain", "--ignored", cwd=source) == ""
    shutil.rmtree(cargo_directory)


@pytest.mark.parametrize(
    ("script", "problem"),
    [(None, "no working cargo"), ("exit 1", "no working cargo"), ("echo cargo 1.65.0", "is version 1.65")],
)
def test_a_missing_or_old_toolchain_gives_one_message(tmp_path, script, problem):
    cargo = tmp_path / "cargo"
    if script:
        cargo.write_text(f"#!/bin/sh\n{script}\n")
        cargo.chmod(0o755)

    create_project(tmp_path / "project", as_subdirectory(ROOT))
    status, output = run("cmake", "-S", tmp_path / "project", "-B", tmp_path / "build", f"-DLIBRAFT_CARGO={cargo}")
    assert status != 0 and output.count("CMake Error") == 1
    assert re.search(f"requires Rust .*{problem}", " ".join(output.split()))
