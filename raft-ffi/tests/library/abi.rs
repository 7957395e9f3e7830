//! Checks the header and the libraries against docs/reference/abi.md and docs/reference/errors.md.

use std::collections::BTreeSet;
use std::io::Write;
use std::process::{Command, Stdio};

use crate::support::{self, read};

fn header() -> String {
    support::text_of(&support::HEADERS)
}

/// The functions that the header declares.
fn declared() -> BTreeSet<String> {
    functions_of(&header())
}

fn functions_of(header: &str) -> BTreeSet<String> {
    let lines = header.lines().filter(|line| !line.starts_with([' ', '*', '/', '#', '}']) && line.contains('('));
    let names = lines.filter_map(|line| line.split('(').next()?.rsplit([' ', '*']).next().map(str::to_owned));
    names.filter(|name| name.starts_with("raft_")).collect()
}

/// The symbols that a library defines, according to nm.
fn defined(arguments: &[&str], library: &str) -> BTreeSet<String> {
    let path = support::library_directory().join(library);
    let output = Command::new("nm").args(arguments).arg(path).output().expect("failed to run nm (binutils)");
    let text = support::expect_success("nm", &output);
    text.lines().filter_map(|line| line.split_whitespace().nth(2).map(str::to_owned)).collect()
}

#[test]
fn the_generated_struct_layout_matches_the_compiler() {
    let mut compile = support::compiler("CC", "cc");
    compile.args(["-std=c23", "-Wall", "-Wextra", "-Wpedantic", "-Werror", "-fsyntax-only"]);
    compile.arg("-I").arg(support::root().join("include"));
    compile.arg(support::root().join("raft-ffi/tests/c/abi/layout.c"));
    support::expect_success("layout.c", &compile.output().expect("failed to run the C compiler"));
}

#[test]
fn the_abi_page_has_every_struct() {
    let (header, written) = (header(), read("docs/reference/abi.md"));
    let structs = header.lines().filter_map(|line| line.strip_prefix("typedef struct ")?.strip_suffix(" {"));
    let (_, section) = written.split_once("## Structs").unwrap();
    let section = section.split_once("All other types").unwrap().0;
    let missing: Vec<_> = structs.filter(|name| !section.contains(&format!("`{name}`"))).collect();
    assert_eq!(missing, [] as [&str; 0]);
}

#[test]
fn the_errors_page_has_every_status() {
    let (header, written) = (header(), read("docs/reference/errors.md"));
    let mut next = -1;
    for line in header.lines().filter_map(|line| line.strip_prefix("    RAFT_ERR_")) {
        let (name, number) = line.split_once(" = ").unwrap();
        let number: i32 = number.trim_end_matches(',').parse().unwrap();
        assert_eq!(number, next, "status codes must be assigned in order and never reused");
        assert!(
            written.contains(&format!("| {number} | `RAFT_ERR_{name}` |")),
            "docs/reference/errors.md lacks RAFT_ERR_{name}"
        );
        assert!(
            written.contains(&format!("\n### `RAFT_ERR_{name}`\n")),
            "docs/reference/errors.md does not explain RAFT_ERR_{name}"
        );
        // -34 and -35 are retired. They belonged to sessions whose commands were numbered by the application.
        next -= if number == -33 { 3 } else { 1 };
    }
    assert!(next < -20);
}

/// Generates the shared library's linker version script from a header.
fn version_script(header: &str) -> String {
    let script = support::root().join("raft-ffi/install/symbols.awk");
    let mut awk = Command::new("awk");
    let mut awk = awk.arg("-f").arg(script).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("awk");
    awk.stdin.take().unwrap().write_all(header.as_bytes()).unwrap();
    support::expect_success("awk", &awk.wait_with_output().unwrap())
}

#[test]
fn a_function_has_the_symbol_version_that_introduced_it() {
    let header = "/** Since 1.10. */\nint raft_c(void);\n\nvoid raft_a(int a,\n            int b);\n\n\
                  /**\n * Since 1.2. More.\n */\nconst char *raft_b(void);\n";
    let expected = "LIBRAFT_1.0 { global: raft_a; local: *; }; \
                    LIBRAFT_1.2 { global: raft_b; } LIBRAFT_1.0; \
                    LIBRAFT_1.10 { global: raft_c; } LIBRAFT_1.2;";
    assert_eq!(version_script(header).split_whitespace().collect::<Vec<_>>().join(" "), expected);
}

/// The functions that a shared library exports. Each must have a version.
fn exported(library: &str) -> BTreeSet<String> {
    let (mut exported, frozen) = (BTreeSet::new(), functions_of(&support::text_of(&support::HEADERS[..7])));
    let unstable = format!("LIBRAFT_UNSTABLE_{}", env!("CARGO_PKG_VERSION").replace('-', "_"));

    for symbol in defined(&["-D", "--defined-only"], library) {
        // Version names also appear as symbols.
        if let Some((function, version)) = symbol.split_once("@@") {
            assert!(
                if frozen.contains(function) { version.starts_with("LIBRAFT_1.") } else { version == unstable },
                "{symbol}"
            );
            exported.insert(function.to_owned());
        } else {
            assert!(symbol.starts_with("LIBRAFT_"), "{symbol} has no version");
        }
    }
    exported
}

#[test]
fn the_shared_libraries_export_the_header_and_nothing_else() {
    assert_eq!(exported("libraft.so"), functions_of(&support::text_of(&support::HEADERS[..8])));
    assert_eq!(exported("libraft-simulator.so"), declared());
}

#[test]
fn the_main_header_has_about_thirty_functions() {
    assert!((25..=33).contains(&functions_of(&support::text_of(&["raft.h"])).len()));
}

#[test]
fn the_shared_library_has_the_documented_soname() {
    let library = support::library_directory().join("libraft.so");
    let output = Command::new("objdump").arg("-p").arg(library).output().expect("failed to run objdump (binutils)");
    let text = support::expect_success("objdump", &output);
    let values_of =
        |name: &str| text.lines().filter_map(|line| line.trim().strip_prefix(name)).map(str::trim).collect::<Vec<_>>();

    let sonames = values_of("SONAME");
    assert_eq!(sonames.len(), 1);
    assert!(
        read("docs/reference/abi.md").contains(&format!("The soname, `{}`,", sonames[0])),
        "the soname does not match docs/reference/abi.md"
    );

    // These libraries are available on every Linux system.
    let known = ["libc.so.6", "libgcc_s.so.1", "libm.so.6", "libpthread.so.0", "libdl.so.2"];
    let unexpected =
        values_of("NEEDED").into_iter().filter(|name| !known.contains(name) && !name.starts_with("ld-linux"));
    assert_eq!(unexpected.collect::<Vec<_>>(), [] as [&str; 0]);
}

#[test]
fn the_static_library_exports_the_header_and_nothing_else() {
    assert_eq!(defined(&["--defined-only", "--extern-only"], "libraft.a"), declared());
}

#[test]
fn no_symbol_clashes_with_debians_other_libraft() {
    let theirs: BTreeSet<String> = include_str!("debian-libraft2.symbols").lines().map(str::to_owned).collect();
    assert!(theirs.contains("raft_apply") && theirs.len() > 90);
    let ours = declared();
    assert!(ours.len() > 40);
    assert_eq!(ours.intersection(&theirs).collect::<Vec<_>>(), Vec::<&String>::new());
}
