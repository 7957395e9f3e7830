"""Builds the release packages in dist/. See README.md.

build.py            clear dist/ and build everything
build.py PART...    rebuild only these parts, keeping the rest of dist/
"""

from __future__ import annotations

import hashlib
import os
import re
import shutil
import sys
import tempfile
import zipfile
from pathlib import Path

import debian as debian_packages
import notices
import stamp
import toolchain
from stamp import GO_MODULE, PYTHON_VERSION, REPOSITORY, VERSION
from targets import CARGO_DIRECTORY, DIST, RELEASED, ROOT, X86_GLIBC, Target
from toolchain import binutils, compiler, run

HERE = Path(__file__).resolve().parent
CRATES = ["libraft-proto", "libraft-sim", "libraft-engine", "libraft-coordination", "raftctl"]


def copy_sources(directory: str, to: Path) -> Path:
    """Copy the files in a directory that are tracked by git."""
    for name in run("git", "ls-files", directory=ROOT / directory).splitlines():
        (to / name).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(ROOT / directory / name, to / name)
    return to


def copy_licenses(to: Path, has_library: bool = True) -> Path:
    to.mkdir(parents=True, exist_ok=True)
    for file in [*ROOT.glob("LICENSE-*"), *[DIST / "LICENSE-THIRD-PARTY"] * has_library]:
        shutil.copyfile(file, to / file.name)
    return to


def install(target: Target, root: Path, **variables: str) -> None:
    """Run the equivalent of `make install` for a target."""
    variables = binutils(target) | {"DESTDIR": root, "RAFTCTL": X86_GLIBC.built / "raftctl"} | variables
    toolchain.libraries(target, variables.get("LIBNAME", "raft"))
    run("raft-ffi/install/install.sh", "install", target.built, variables=variables)


def link(target: Target, file: Path, *words: object) -> None:
    """Link the native module of a binding. The module embeds the library and exports only its own functions."""
    file.parent.mkdir(parents=True)
    exports = file.with_suffix(".exports")
    exports.write_text("{ global: Java_*; JNI_*; napi_register_*; node_api_module_*; local: *; };")

    flags = [
        "-std=gnu23",
        "-O2",
        "-fPIC",
        "-shared",
        "-s",
        "-Iinclude",
        f"-Wl,--version-script={exports},--gc-sections,--undefined-version",
    ]
    run(compiler(target.zig), *flags, *words, target.built / "libraft.a", "-lunwind", "-o", file)
    exports.unlink()


def system_of(target: Target, x86: str, arm: str) -> str:
    return f"linux-{x86 if target.processor == 'x86_64' else arm}{'-musl' if target.is_musl else ''}"


def sha256(file: Path) -> str:
    return hashlib.sha256(file.read_bytes()).hexdigest()


def without_links(text: str, source: str) -> str:
    """Replace relative links, which do not work outside the repository, with the paths of their targets.

    `source` is the directory in the repository that the text comes from.
    """

    def replace(link: re.Match[str]) -> str:
        label, path = link[1], os.path.normpath(f"{source}/{link[2]}")
        if not link[2]:
            return label
        return f"`{path}`" if path.endswith(label.strip("`")) else f"{label} (`{path}`)"

    text, count = re.subn(r"\[([^\[\]]*)\]\((?=[\w./#-]*(?:\.\w+|#[\w-]+)\))([^)#]*)[^)]*\)", replace, text)
    note = f"\n\nThe paths on this page refer to the source tree of libraft {VERSION}.\n"
    return text.rstrip() + note if count else text


def remove_links(page: Path, source: str) -> None:
    page.write_text(without_links(page.read_text(), source))


def pack(directory: Path) -> None:
    """Write a directory to a reproducible archive of the same name in dist/."""
    ownership = ["--owner=0", "--group=0", "--numeric-owner"]
    reproducible = ["--sort=name", *ownership, f"--mtime=@{os.environ['SOURCE_DATE_EPOCH']}"]
    run("tar", *reproducible, "-czf", DIST / f"{directory.name}.tar.gz", directory.name, directory=directory.parent)


def documents(_: Path) -> None:
    (DIST / "LICENSE-THIRD-PARTY").write_text(notices.licenses())
    (DIST / f"libraft-{VERSION}.cdx.json").write_text(notices.sbom())
    notes = re.search(rf"^## {re.escape(VERSION)}\b.*?(?=^## |\Z)", (ROOT / "CHANGELOG.md").read_text(), re.M | re.S)
    assert notes, f"CHANGELOG.md has no section for {VERSION}"
    (DIST / "RELEASE-NOTES.md").write_text(without_links(notes[0], "."))


def archives(work: Path) -> None:
    for target in RELEASED:
        name = f"libraft-{VERSION}-{target.name}"
        install(target, work / target.name, PREFIX="/usr/local")
        directory = (work / target.name / "usr/local").rename(work / name)
        copy_licenses(directory / "share/doc/libraft")
        for file in directory.glob("lib/pkgconfig/*.pc"):  # Make the archive relocatable.
            file.write_text(file.read_text().replace("/usr/local", "${pcfiledir}/../.."))
        pack(directory)


def debian(work: Path) -> None:
    for target in (target for target in RELEASED if not target.is_musl):
        install(target, work / target.name, PREFIX="/usr", LIBDIR=f"/usr/lib/{target.name}", LIBNAME="raft-engine")
        debian_packages.build(target, work / target.name / "usr")


def recipes(_: Path) -> None:
    """Write the Conan and conda recipes. They repackage the archives, so their users do not need Rust."""
    values = {"VERSION": VERSION, "CONDA_VERSION": PYTHON_VERSION, "REPOSITORY": REPOSITORY}
    values |= {f"SHA256 {target.name}": sha256(DIST / f"libraft-{VERSION}-{target.name}.tar.gz") for target in RELEASED}
    for name in ("conan/conanfile.py", "conda/recipe.yaml"):
        (DIST / name).parent.mkdir(exist_ok=True)
        (DIST / name).write_text(re.sub(r"@([\w -]+)@", lambda match: values[match[1]], (HERE / name).read_text()))


def python(work: Path) -> None:
    """Build the Python packages. `maturin build` is avoided because it would optimize each module again, serially."""
    for target in RELEASED:
        directory = copy_sources("python/raft_engine", work / target.name / "raft_engine")
        run(
            binutils(target)["OBJCOPY"],
            "--strip-unneeded",
            target.built / "lib_native.so",
            directory / "_native.abi3.so",
        )
        if target.is_musl:
            # Use Alpine's name for libc. Every musl loader accepts it, and it is the only one that auditwheel knows.
            run(
                "patchelf",
                "--replace-needed",
                "libc.so",
                f"libc.musl-{target.processor}.so.1",
                directory / "_native.abi3.so",
            )

        run("maturin", "pep517", "write-dist-info", "--metadata-directory", directory.parent, directory=ROOT / "python")
        (info,) = directory.parent.glob("*.dist-info")
        copy_licenses(info / "licenses")
        remove_links(info / "METADATA", "python")
        tag = f"Tag: cp315-abi3-{target.wheel}_{target.processor}\n"
        (info / "WHEEL").write_text(re.sub("^Tag: .*\n", "", (info / "WHEEL").read_text(), flags=re.M) + tag)
        run("wheel", "pack", "--dest-dir", DIST, directory.parent)

    run("maturin", "sdist", "--out", work, directory=ROOT / "python")
    sources = work / f"raft_engine-{PYTHON_VERSION}"
    run("tar", "-xf", f"{sources}.tar.gz", directory=work)
    for page in [sources / "PKG-INFO", *sources.rglob("*.md")]:
        # The pages at the top are copies of python/README.md.
        remove_links(page, "python" if page.parent == sources else str(page.parent.relative_to(sources)))
    pack(sources)

    patroni = copy_licenses(copy_sources("python/patroni_libraft", work / "patroni"), has_library=False)
    remove_links(patroni / "README.md", "python/patroni_libraft")
    run("pyproject-build", "--quiet", "--outdir", DIST, patroni)


def node(work: Path) -> None:
    headers = Path(run("node", "-p", "process.execPath").strip()).parents[1] / "include/node"
    sources = sorted(ROOT.glob("bindings/node/src/*.c"))
    remove_links(copy_licenses(copy_sources("bindings/node", work)) / "README.md", "bindings/node")
    for target in RELEASED:
        link(target, work / "prebuilds" / system_of(target, "x64", "arm64") / "libraft.node", f"-I{headers}", *sources)
    run("npm", "pack", "--silent", "--pack-destination", DIST, directory=work)


def java(work: Path) -> None:
    headers, resources = Path(shutil.which("javac")).resolve().parents[1] / "include", work / "target/native"
    copy_sources("bindings/java", work)
    copy_licenses(resources / "META-INF")
    for target in RELEASED:
        file = resources / "native" / system_of(target, "amd64", "aarch64") / "libraftjni.so"
        link(target, file, f"-I{headers}", f"-I{headers}/linux", "bindings/java/src/main/native/raft_jni.c")
    time = f"-Dproject.build.outputTimestamp={os.environ['SOURCE_DATE_EPOCH']}"
    run("mvn", "--batch-mode", "--quiet", "package", "-Dmaven.test.skip", time, directory=work)
    shutil.copy(work / f"target/libraft-engine-{VERSION}.jar", DIST)
    shutil.copy(work / "pom.xml", DIST / f"libraft-engine-{VERSION}.pom")


def go(work: Path) -> None:
    """Write the Go module in a directory layout that can be used as a GOPROXY."""
    module = copy_sources("bindings/go", work / f"{GO_MODULE}@v{VERSION}")
    served = DIST / "go" / re.sub("[A-Z]", lambda match: f"!{match[0].lower()}", GO_MODULE) / "@v"
    served.mkdir(parents=True, exist_ok=True)
    (served / "list").write_text(f"v{VERSION}\n")
    (served / f"v{VERSION}.info").write_text(f'{{"Version": "v{VERSION}"}}\n')
    shutil.copy(module / "go.mod", served / f"v{VERSION}.mod")

    remove_links(copy_licenses(module, has_library=False) / "README.md", "bindings/go")
    with zipfile.ZipFile(served / f"v{VERSION}.zip", "w") as packed:
        for file in sorted(path for path in module.rglob("*") if path.is_file()):
            packed.writestr(zipfile.ZipInfo(str(file.relative_to(work))), file.read_bytes(), zipfile.ZIP_DEFLATED)


def crates(_: Path) -> None:
    """Package the crates. cargo verifies each package by building it."""
    directory = CARGO_DIRECTORY / "crates"
    run(
        "cargo",
        "package",
        "--quiet",
        "--locked",
        "--allow-dirty",
        "--target-dir",
        directory,
        *(f"--package={crate}" for crate in CRATES),
    )
    for name in CRATES:
        shutil.copy(directory / f"package/{name}-{VERSION}.crate", DIST)


PARTS = {part.__name__: part for part in (documents, archives, debian, recipes, python, node, java, go, crates)}


def main(*chosen: str) -> None:
    if unknown := set(chosen) - set(PARTS):
        sys.exit(f"unknown part {unknown.pop()}. Choose from: {' '.join(PARTS)}")
    if missing := [tool for tool in ("node", "npm", "javac", "mvn", "dpkg-deb") if not shutil.which(tool)]:
        sys.exit(f"cannot build a release; install these missing tools: {' '.join(missing)}")
    if stamp.main(only_check=True):
        sys.exit(1)
    if run("git", "status", "--porcelain"):
        print("The working tree has uncommitted changes. Do not publish this build.")

    os.environ.setdefault("SOURCE_DATE_EPOCH", run("git", "log", "-1", "--format=%ct").strip())
    os.umask(0o022)
    print("--- building the libraries for four targets (about 45 minutes on two cores)", flush=True)
    toolchain.build(RELEASED)

    if not chosen:
        shutil.rmtree(DIST, ignore_errors=True)
    DIST.mkdir(exist_ok=True)
    for name in chosen or PARTS:
        print("---", name, flush=True)
        with tempfile.TemporaryDirectory() as work:
            PARTS[name](Path(work))

    files = sorted(file for file in DIST.rglob("*") if file.is_file() and file.name != "SHA256SUMS")
    (DIST / "SHA256SUMS").write_text("".join(f"{sha256(file)}  {file.relative_to(DIST)}\n" for file in files))
    print(f"{DIST} contains {len(files)} files")


if __name__ == "__main__":
    main(*sys.argv[1:])
