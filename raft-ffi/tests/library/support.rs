//! Compiles C and C++ programs against this build's headers and library, and runs them.

use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::OnceLock;

use raft_tests::profile_directory;

/// The time limit of a test program.
const LIMIT_SECONDS: &str = "120";

/// The root of the repository.
pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Reads a text file, given its path relative to the repository root.
pub(crate) fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The C headers, relative to include/raft. The last two are unstable.
pub(crate) const HEADERS: [&str; 9] = [
    "raft.h",
    "submit.h",
    "snapshot.h",
    "client.h",
    "admin.h",
    "coordination.h",
    "evaluate.h",
    "unstable/bindings.h",
    "unstable/simulator.h",
];

/// Returns the concatenated contents of the given headers.
pub(crate) fn text_of(headers: &[&str]) -> String {
    headers.iter().map(|header| read(&format!("include/raft/{header}"))).collect()
}

/// Builds a `make` command that runs in the repository root with this test's profile and target directory.
pub(crate) fn make(target: &str) -> Command {
    let built = profile_directory();
    let name = built.file_name().and_then(|name| name.to_str()).expect("a profile has a name");
    let mut make = Command::new("make");
    make.args(["--no-print-directory", target]).current_dir(root());
    make.arg(format!("PROFILE={}", if name == "debug" { "dev" } else { name }));
    make.env("CARGO_TARGET_DIR", built.parent().expect("TARGET")).env("CARGO", env!("CARGO"));

    // Do not inherit the variables that were passed to the enclosing `make test`.
    for variable in
        ["MAKEFLAGS", "MAKELEVEL", "LIBNAME", "DESTDIR", "PREFIX", "LIBDIR", "INCLUDEDIR", "BINDIR", "STRIP"]
    {
        make.env_remove(variable);
    }

    // These variables describe this test's package. Build scripts read them too, so inheriting them would make cargo
    // rerun the scripts.
    for (variable, _) in env::vars_os() {
        if variable.to_str().is_some_and(|name| name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_")) {
            make.env_remove(variable);
        }
    }
    make
}

/// Returns the directory that contains libraft.so and libraft.a for this test's profile.
///
/// This function builds them, because cargo builds only Rust libraries for a test.
pub(crate) fn library_directory() -> &'static Path {
    static DIRECTORY: OnceLock<PathBuf> = OnceLock::new();
    DIRECTORY.get_or_init(|| {
        expect_success("make library", &make("library").output().expect("make"));
        profile_directory()
    })
}

/// Returns the compiler named by the environment variable (CC or CXX), or `default` if it is unset.
pub(crate) fn compiler(variable: &str, default: &str) -> Command {
    Command::new(env::var(variable).unwrap_or_else(|_| default.to_owned()))
}

/// Returns a command's standard output, or panics with its full output if it failed.
pub(crate) fn expect_success(name: &str, output: &Output) -> String {
    let out = String::from_utf8_lossy(&output.stdout).into_owned();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{name}: {}\n{out}{error}", output.status);
    out
}

/// Compiles tests/c/NAME.c and runs it in an empty directory, expecting exit code 0. If RAFT_TEST_VALGRIND is set, the
/// program runs under valgrind and must not leak memory.
pub(crate) fn run(name: &str) -> String {
    run_with(name, library_directory())
}

/// Like [`run`], but loads a simulated future library in which every struct has grown.
pub(crate) fn run_with_grown_structs(name: &str) -> String {
    static DIRECTORY: OnceLock<PathBuf> = OnceLock::new();
    let grown = DIRECTORY.get_or_init(|| {
        expect_success("make grown", &make("grown").output().expect("make"));
        profile_directory().join("grown")
    });
    run_with(name, grown)
}

fn run_with(name: &str, loaded: &Path) -> String {
    let mut compile = compiler("CC", "cc");
    compile.args(["-std=c23", "-D_GNU_SOURCE"]);
    compile_and_run(&name.replace('/', "-"), &format!("raft-ffi/tests/c/{name}.c"), compile, &[], loaded)
}

/// Like [`run`], for a C++ program. `source` is relative to the repository root, `options` are passed to the compiler,
/// and `arguments` are passed to the program.
pub(crate) fn run_cpp(source: &str, options: &[&str], arguments: &[&str]) -> String {
    let name = Path::new(source).file_stem().and_then(|name| name.to_str()).expect("a source has a name");
    let mut compile = compiler("CXX", "c++");
    compile.args(["-std=c++23", "-Wconversion", "-Wshadow"]).args(options);
    compile_and_run(name, source, compile, arguments, library_directory())
}

/// Compiles and runs tests/c/abi/every_function.c with the given calls twice: as C, under valgrind if it is installed,
/// and as C++ with the address and undefined behavior sanitizers.
pub(crate) fn run_every_function(calls: &str) {
    let directory = tempfile::tempdir().expect("a temporary directory");
    fs::write(directory.path().join("calls.inc"), calls).expect("failed to write calls.inc");
    let source = root().join("raft-ffi/tests/c/abi/every_function.c");

    let has_valgrind = Command::new("valgrind").arg("--version").output().is_ok_and(|output| output.status.success());
    let (c, cpp) = (compiler("CC", "cc"), compiler("CXX", "c++"));
    let sanitize = ["-x", "c++", "-std=c++23", "-fsanitize=address,undefined", "-fno-sanitize-recover=all"];
    let checked = ["valgrind", "--quiet", "--error-exitcode=9", "--leak-check=no", "--undef-value-errors=no"];
    let variants = [
        ("c", c, &["-std=c23", "-D_GNU_SOURCE"][..], if has_valgrind { &checked[..] } else { &[] }),
        ("c++", cpp, &sanitize[..], &[]),
    ];

    for (name, mut compile, options, runner) in variants {
        let program = directory.path().join(name);
        compile.args(options).args(["-g", "-Wall", "-Wextra", "-Werror"]).arg("-I").arg(root().join("include"));
        compile.arg("-I").arg(directory.path()).arg(&source).arg("-o").arg(&program);
        compile.arg("-L").arg(library_directory()).args(["-lraft-simulator", "-pthread"]);
        expect_success(name, &compile.output().expect("failed to run the compiler"));

        let data = directory.path().join(format!("data-{name}"));
        fs::create_dir(&data).expect("failed to create the data directory");
        let mut run = Command::new("timeout");
        run.args(["--signal=ABRT", LIMIT_SECONDS]).args(runner).arg(&program);
        run.current_dir(&data).env("LD_LIBRARY_PATH", library_directory());
        expect_success(name, &run.output().expect("failed to run timeout (coreutils)"));
    }
}

fn compile_and_run(name: &str, source: &str, mut compile: Command, arguments: &[&str], loaded: &Path) -> String {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let program = directory.path().join(name);
    let library = library_directory();

    compile.args(["-g", "-Wall", "-Wextra", "-Wpedantic", "-Werror"]);
    let simulates = read(source).contains("simulate(");
    compile.arg("-I").arg(root().join("include")).arg("-o").arg(&program).arg(root().join(source));
    compile.arg("-L").arg(library).args([if simulates { "-lraft-simulator" } else { "-lraft" }, "-pthread"]);
    expect_success(name, &compile.output().expect("failed to run the compiler"));

    fs::create_dir(directory.path().join("data")).expect("failed to create the data directory");
    let mut run = Command::new("timeout");
    run.args(["--signal=ABRT", LIMIT_SECONDS]);
    if env::var_os("RAFT_TEST_VALGRIND").is_some() {
        run.args(["valgrind", "--quiet", "--errors-for-leak-kinds=definite", "--show-leak-kinds=definite"]);
        // A forked child inherits allocations from threads that do not exist in it, which look like leaks.
        run.args(["--error-exitcode=9", if name == "fork" { "--leak-check=no" } else { "--leak-check=full" }]);
    }

    run.arg(&program).args(arguments);
    run.current_dir(directory.path().join("data")).env("LD_LIBRARY_PATH", loaded);
    expect_success(name, &run.output().expect("failed to run timeout (coreutils)"))
}
