//! Tests `make install` and `make uninstall`, and builds the examples against the installed library using every method
//! shown in docs/developing/embedding.md.

#![allow(clippy::disallowed_methods, reason = "the examples run in real time")]

use std::ffi::OsStr;
use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use crate::support;

/// Timeout for every wait, long enough for a slow machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs `make install` or `make uninstall`. Neither may build anything, so cargo and the compiler are set to `false`.
fn make(target: &str, variables: &[(&str, &OsStr)]) -> std::process::Output {
    let mut make = support::make(target);
    make.args(["CARGO=false", "CC=false"]);
    for (name, value) in variables {
        let mut variable = std::ffi::OsString::from(format!("{name}="));
        variable.push(value);
        make.arg(variable);
    }
    make.output().expect("make")
}

/// All files and links below a directory, sorted.
fn files(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { files.extend(self::files(&path)) } else { files.push(path) }
    }
    files.sort();
    files
}

#[test]
fn uninstall_removes_exactly_the_installed_files() {
    support::library_directory();
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().join("a root");
    let variables = [("PREFIX", OsStr::new("/usr")), ("DESTDIR", root.as_os_str())];

    // Files from other packages that share the same directories.
    let others = [root.join("usr/include/raft/uv.h"), root.join("usr/lib/pkgconfig/raft.pc")];
    for other in &others {
        fs::create_dir_all(other.parent().unwrap()).unwrap();
        fs::write(other, "").unwrap();
    }

    support::expect_success("make install", &make("install", &variables));
    let names = |files: Vec<PathBuf>| -> Vec<String> {
        files.iter().map(|path| path.strip_prefix(root.join("usr")).unwrap().display().to_string()).collect()
    };
    let version = env!("CARGO_PKG_VERSION");
    let real = format!("lib/libraft-engine.so.{version}");
    let (pages, others_and_own): (Vec<_>, Vec<_>) =
        names(files(&root)).into_iter().partition(|name| name.starts_with("share/doc/libraft/"));
    assert!(
        pages.iter().any(|page| page.ends_with("docs/operating/troubleshooting.md")),
        "a page cited by the header is missing: {pages:?}"
    );

    for page in pages.iter().filter(|page| page.ends_with(".md")).map(|page| root.join("usr").join(page)) {
        let text = fs::read_to_string(&page).unwrap();
        let prose = String::from_iter(text.split("```").step_by(2));
        for target in prose.split("](").skip(1).filter_map(|link| link.split([')', '#']).next()) {
            let exists = target.contains(':') || page.parent().unwrap().join(target).exists();
            assert!(exists, "{} links to {target}, which is not installed", page.display());
        }
    }

    assert_eq!(
        others_and_own,
        [
            "bin/raftctl",
            "include/raft/admin.h",
            "include/raft/admin.hpp",
            "include/raft/client.h",
            "include/raft/client.hpp",
            "include/raft/coordination.h",
            "include/raft/coordination.hpp",
            "include/raft/detail/callbacks.hpp",
            "include/raft/detail/calls.hpp",
            "include/raft/evaluate.h",
            "include/raft/evaluate.hpp",
            "include/raft/members.hpp",
            "include/raft/raft.h",
            "include/raft/raft.hpp",
            "include/raft/result.hpp",
            "include/raft/snapshot.h",
            "include/raft/snapshot.hpp",
            "include/raft/state_machine.hpp",
            "include/raft/submit.h",
            "include/raft/submit.hpp",
            "include/raft/types.hpp",
            "include/raft/unstable/bindings.h",
            "include/raft/unstable/simulator.h",
            "include/raft/unstable/simulator.hpp",
            "include/raft/uv.h",
            &format!("lib/.debug/libraft-engine-simulator.so.{version}.debug"),
            &format!("lib/.debug/libraft-engine.so.{version}.debug"),
            "lib/cmake/libraft/libraft-config-version.cmake",
            "lib/cmake/libraft/libraft-config.cmake",
            "lib/libraft-engine-simulator.so.1",
            &format!("lib/libraft-engine-simulator.so.{version}"),
            "lib/libraft-engine.so.1",
            &real,
            "lib/libraft-simulator.so",
            "lib/libraft.a",
            "lib/libraft.so",
            "lib/pkgconfig/libraft-static.pc",
            "lib/pkgconfig/libraft.pc",
            "lib/pkgconfig/raft.pc",
            "lib/systemd/system/raft-witness.service",
            "share/bash-completion/completions/raftctl",
            "share/fish/vendor_completions.d/raftctl.fish",
            "share/man/man1/raftctl.1",
            "share/zsh/site-functions/_raftctl",
        ]
    );

    let manual = Command::new(root.join("usr/bin/raftctl")).arg("manual").output().unwrap();
    let page = fs::read_to_string(root.join("usr/share/man/man1/raftctl.1")).unwrap();
    assert_eq!(support::expect_success("raftctl manual", &manual), page);

    let has_symbols = |path: PathBuf| {
        let sections = Command::new("readelf").arg("--sections").arg(path).output().unwrap();
        support::expect_success("readelf", &sections).contains(".symtab")
    };
    assert!(has_symbols(support::library_directory().join("libraft.so")) && !has_symbols(root.join("usr").join(real)));

    support::expect_success("make uninstall", &make("uninstall", &variables));
    assert_eq!(files(&root), others);
    assert!(!root.join("usr/lib/cmake/libraft").exists() && !root.join("usr/lib/.debug").exists());
    assert!(!root.join("usr/share/doc/libraft").exists());
}

/// Uses a stub with the same soname and file names as cowsql's libraft in Debian 13.
#[test]
fn the_other_libraft_survives_install_and_ldconfig() {
    support::library_directory();
    let directory = tempfile::tempdir().unwrap();
    let shell = |script: &str| {
        let output = Command::new("sh").args(["-ec", script]).current_dir(directory.path()).output().unwrap();
        support::expect_success(script, &output);
    };

    shell(
        "mkdir lib
         echo 'int raft_init(void) { return 0; }' | ${CC:-cc} -shared -fPIC -Wl,-soname,libraft.so.0 -xc - -o lib/libraft.so.0.0.0
         ln -s libraft.so.0.0.0 lib/libraft.so.0
         echo 'int raft_init(void); int main(void) { return raft_init(); }' | ${CC:-cc} -xc - -Llib -l:libraft.so.0 -o theirs",
    );

    let (variables, before) = ([("PREFIX", directory.path().as_os_str())], files(directory.path()));
    let run = |program| shell(&format!("PATH=$PATH:/sbin ldconfig -n lib; LD_LIBRARY_PATH=lib ./{program}"));
    support::expect_success("make install", &make("install", &variables));
    run("theirs");
    shell(
        "printf '#include <raft/raft.h>\nint main(void) { raft_config_free(0); }' | ${CC:-cc} -xc - -Iinclude -Llib -lraft -o ours",
    );
    run("ours && rm ours");

    support::expect_success("make uninstall", &make("uninstall", &variables));
    assert_eq!(files(directory.path()), before);
    run("theirs");

    // The other library's development package owns the path that `-lraft` resolves to.
    shell("ln -s libraft.so.0.0.0 lib/libraft.so");
    for target in ["install", "uninstall"] {
        let output = make(target, &variables);
        assert!(!output.status.success() && String::from_utf8_lossy(&output.stderr).contains("another library"));
        assert_eq!(fs::read_link(directory.path().join("lib/libraft.so")).unwrap(), Path::new("libraft.so.0.0.0"));
    }
}

#[test]
fn install_reports_the_missing_build_step() {
    let directory = tempfile::tempdir().unwrap();
    let variables = [("LIBNAME", OsStr::new("never-built")), ("DESTDIR", directory.path().as_os_str())];
    let output = make("install", &variables);
    assert!(!output.status.success());
    let text = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(text.contains("make library LIBNAME=never-built"), "{text}");
    assert_eq!(files(directory.path()), [] as [PathBuf; 0]);
}

/// Returns whether a program is installed. If not, prints a notice that `tests/run.py` repeats in its summary.
fn has(program: &str) -> bool {
    let found = Command::new(program).arg("--version").output().is_ok();
    if !found {
        // Write directly to stderr because the test harness captures the output of the print macros.
        let line = format!("\nnot run: the examples with {program}, because it is missing\n");
        io::stderr().write_all(line.as_bytes()).unwrap();
    }
    found
}

/// An installation whose path contains a space.
struct Installed {
    directory: tempfile::TempDir,
    prefix: PathBuf,
}

impl Installed {
    /// Installs the library and writes the counter example, whose servers listen on `host`. No other test may use that
    /// address.
    fn new(name: &str, host: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let prefix = directory.path().join("my prefix");
        let mut library = support::make("library");
        library.arg(format!("LIBNAME={name}"));
        support::expect_success("make library", &library.output().expect("make"));
        let variables = [("PREFIX", prefix.as_os_str()), ("LIBNAME", OsStr::new(name))];
        support::expect_success("make install", &make("install", &variables));
        let program = support::read("examples/counter.c");
        fs::write(directory.path().join("counter.c"), program.replace("127.0.0.1", host)).unwrap();
        Self { directory, prefix }
    }

    /// Builds both examples with `cc $(pkg-config --cflags --libs libraft)`, passing each tool its extra option.
    fn with_pkg_config(&self, compiler_option: &str, pkg_config_option: &str) -> [PathBuf; 2] {
        let sources = support::root().canonicalize().unwrap().join("examples/kv-c/*.c").display().to_string();
        ["counter.c", &sources].map(|sources| {
            let program = self.directory.path().join(if sources == "counter.c" { "counter" } else { "kv-c" });
            let script = format!(
                "flags=$(pkg-config {pkg_config_option} --cflags --libs libraft) && \
                 eval \"${{CC:-cc}} {compiler_option} -std=c23 -D_DEFAULT_SOURCE -Wall -Wextra -Werror {sources} $flags -o '{}'\"",
                program.display()
            );

            let mut shell = Command::new("sh");
            shell.args(["-c", &script]).current_dir(self.directory.path());
            shell.env("PKG_CONFIG_PATH", self.prefix.join("lib/pkgconfig"));
            support::expect_success(&script, &shell.output().expect("sh"));
            program
        })
    }

    /// Builds both examples with CMake.
    fn with_cmake(&self, target: &str) -> [PathBuf; 2] {
        let counter = self.directory.path().join("counter for CMake");
        fs::create_dir_all(&counter).unwrap();
        fs::copy(self.directory.path().join("counter.c"), counter.join("counter.c")).unwrap();

        let page = support::read("docs/developing/embedding.md");
        let (_, lists) = page.split_once("```cmake\n").expect("the page must contain a CMakeLists.txt");
        let (lists, _) = lists.split_once("```\n").unwrap();
        assert!(lists.contains("libraft::shared"));
        fs::write(counter.join("CMakeLists.txt"), lists.replace("libraft::shared", target)).unwrap();

        [(counter, "counter"), (support::root().join("examples/kv-c"), "kv-c")].map(|(source, program)| {
            let build = self.directory.path().join(format!("{program}-{}", target.replace(':', "-")));
            let mut configure = Command::new("cmake");
            configure.arg("-S").arg(source).arg("-B").arg(&build).arg(format!("-DLIBRAFT={target}"));
            configure.arg(format!("-DCMAKE_PREFIX_PATH={}", self.prefix.display()));
            support::expect_success("cmake", &configure.output().expect("cmake"));
            let output = Command::new("cmake").arg("--build").arg(&build).output().unwrap();
            support::expect_success("cmake --build", &output);
            build.join(program)
        })
    }
}

/// A child process that is killed on drop.
struct Running(Child);

impl Running {
    fn start(command: &mut Command) -> Self {
        Self(command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("failed to start the example"))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs one of three counter servers, which must open its directory and report that it is waiting for the others.
fn run_counter(program: &Path, libraries: &Path) {
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new(program);
    let mut running = Running::start(command.arg("1").current_dir(directory.path()).env("LD_LIBRARY_PATH", libraries));
    // On a busy machine, an attempt may time out before the library responds.
    let mut lines = BufReader::new(running.0.stderr.take().unwrap()).lines().map_while(Result::ok).take(5);
    assert!(lines.any(|line| line.contains("not bootstrapped")), "the server did not report that it is waiting");
}

/// Runs a single-server group, then writes a value and reads it back as a client.
fn run_kv(program: &Path, libraries: &Path) {
    let directory = tempfile::tempdir().unwrap();
    let mut command = Command::new(program);
    command.args(["--cluster", "install", "--id", "1", "--data"]).arg(directory.path().join("data"));
    command.args(["--raft", "127.99.2.2:7101", "--resp", "127.99.2.2:7001"]);
    command.args(["--member", "1=127.99.2.2:7101/127.99.2.2:7001"]);
    let mut running = Running::start(command.env("LD_LIBRARY_PATH", libraries));
    let line = BufReader::new(running.0.stdout.take().unwrap()).lines().next().expect("a line").expect("UTF-8");
    assert!(line.starts_with("ready "), "{line:?}");

    let mut client = TcpStream::connect("127.99.2.2:7001").unwrap();
    client.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut call = |request: &str| {
        client.write_all(request.as_bytes()).unwrap();
        let mut response = [0; 512];
        let length = client.read(&mut response).unwrap();
        String::from_utf8_lossy(&response[..length]).into_owned()
    };

    // The server rejects requests until it becomes the leader.
    let began = Instant::now();
    while call("*3\r\n$3\r\nSET\r\n$1\r\na\r\n$2\r\n42\r\n") != "+OK\r\n" {
        assert!(began.elapsed() < TIMEOUT, "no leader");
    }
    assert_eq!(call("*2\r\n$3\r\nGET\r\n$1\r\na\r\n"), "$2\r\n42\r\n");
}

#[test]
fn cmake_rejects_a_version_with_a_different_abi() {
    if !has("cmake") {
        return;
    }

    let directory = tempfile::tempdir().unwrap();
    let template = support::read("raft-ffi/install/config-version.cmake.in");
    for (version, wanted, expected) in [
        ("1.0.0-rc.1", "1.0", true),
        ("1.3.1", "1.3.1", true),
        ("1.3.1", "1.3.2", false),
        ("1.3.1", "1.31", false),
        ("2.1.0", "2.0.5", true),
        ("2.1.0", "1.9", false),
        ("1.5.0", "1.0...<1.2", false),
        ("1.2.0", "1.0...<1.2", false),
        ("1.2.0", "1.0...1.2", true),
        ("1.1.0", "1.2...1.4", false),
        ("2.1.0", "1.0...<3", true),
    ] {
        fs::write(directory.path().join("libraft-config-version.cmake"), template.replace("@VERSION@", version))
            .unwrap();
        fs::write(directory.path().join("libraft-config.cmake"), "").unwrap();
        let script = format!(
            "find_package(libraft {wanted} QUIET NO_DEFAULT_PATH PATHS \"${{CMAKE_CURRENT_LIST_DIR}}\")\n\
             message(STATUS \"${{libraft_FOUND}}\")\n"
        );
        fs::write(directory.path().join("find.cmake"), script).unwrap();
        let mut cmake = Command::new("cmake");
        cmake.args(["-P", "find.cmake"]);
        let output = cmake.current_dir(directory.path()).output().unwrap();
        let text = support::expect_success("cmake", &output);
        assert_eq!(text.trim(), if expected { "-- 1" } else { "-- 0" }, "{version} for {wanted}");
    }
}

/// Builds a library whose only function catches its own panic, then links and strips it with libraft's scripts.
#[test]
fn a_panic_is_caught_in_the_stripped_libraries() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    for subdirectory in ["built", "include/raft/unstable", "raft-ffi/install"] {
        fs::create_dir_all(path(subdirectory)).unwrap();
    }
    fs::copy(support::root().join("Cargo.toml"), path("Cargo.toml")).unwrap();
    for script in files(&support::root().join("raft-ffi/install")) {
        fs::copy(&script, path("raft-ffi/install").join(script.file_name().unwrap())).unwrap();
    }
    fs::copy(support::library_directory().join("raftctl"), path("built/raftctl")).unwrap();

    for header in support::HEADERS {
        let text = if header == "raft.h" { "int raft_catch(int index);\n" } else { "" };
        fs::write(path(&format!("include/raft/{header}")), text).unwrap();
    }
    let library = "#[unsafe(no_mangle)] extern \"C\" fn raft_catch(index: i32) -> i32 { \
                   std::panic::catch_unwind(|| [7, 8][std::hint::black_box(index as usize)]).unwrap_or(-1) }";
    fs::write(path("raft_ffi.rs"), library).unwrap();
    let program =
        "#include <raft/raft.h>\nint main(void) { return raft_catch(1) == 8 && raft_catch(2) == -1 ? 0 : 1; }\n";
    fs::write(path("program.c"), program).unwrap();

    let script = "rustc --edition 2024 --crate-type staticlib -o built/libraft_ffi.a raft_ffi.rs && \
                  raft-ffi/install/library.sh \"$PWD/built\" && \
                  PREFIX=$PWD/installed raft-ffi/install/install.sh install \"$PWD/built\" && \
                  ${CC:-cc} program.c -Iinclude -Linstalled/lib -lraft -o shared && LD_LIBRARY_PATH=installed/lib ./shared && \
                  ${CC:-cc} -static program.c -Iinclude installed/lib/libraft.a -o static && ./static";
    let output = Command::new("sh").args(["-c", script]).current_dir(directory.path()).output().unwrap();
    support::expect_success(script, &output);
}

#[test]
fn the_examples_build_and_run_with_the_installed_library() {
    let installed = Installed::new("raft", "127.99.2.1");
    let run = |[counter, kv]: [PathBuf; 2], libraries: &Path| {
        run_counter(&counter, libraries);
        run_kv(&kv, libraries);
    };
    let none = Path::new("");

    if has("pkg-config") {
        run(installed.with_pkg_config("", ""), &installed.prefix.join("lib"));
        run(installed.with_pkg_config("-static", "--static"), none);
    }
    if has("cmake") {
        // CMake embeds the shared library's path in the executable.
        run(installed.with_cmake("libraft::shared"), none);
        run(installed.with_cmake("libraft::static"), none);
    }
}

#[test]
fn a_packager_may_choose_another_name() {
    let installed = Installed::new("raft-engine", "127.99.2.3");
    let names: Vec<_> = files(&installed.prefix.join("lib")).iter().map(|path| path.display().to_string()).collect();
    // The custom name affects only the files that the linker reads.
    let keeps_its_name = |name: &str| ["/systemd/", "/pkgconfig/", "/cmake/"].iter().any(|part| name.contains(part));
    assert!(names.iter().all(|name| name.contains("libraft-engine") || keeps_its_name(name)), "{names:?}");
    assert!(names.iter().any(|name| name.ends_with("/libraft-engine.so.1")), "{names:?}");
    if has("pkg-config") {
        let [counter, _] = installed.with_pkg_config("", "");
        run_counter(&counter, &installed.prefix.join("lib"));
    }
}
