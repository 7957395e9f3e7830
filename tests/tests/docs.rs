//! Checks that the files, tests and mutants referenced by docs/internals/protocol.md and docs/internals/security.md
//! exist.

use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

/// Returns the concatenated text of all Rust sources under a directory.
fn sources(directory: &Path) -> String {
    let mut text = String::new();
    for entry in std::fs::read_dir(directory).expect("cannot read the source directory") {
        let path = entry.expect("cannot read the directory entry").path();
        if path.is_dir() {
            text += &sources(&path);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            text += &std::fs::read_to_string(&path).expect("cannot read the source file");
        }
    }
    text
}

/// Returns the names in the page's tables that do not exist. Names appear in backticks. A name is a file if it ends
/// with `.rs`, a mutant if it contains a hyphen, and a test otherwise.
fn missing(page: &str, is_file: impl Fn(&str) -> bool, is_mutant: impl Fn(&str) -> bool, sources: &str) -> Vec<String> {
    let mut missing = Vec::new();
    let rows = page.lines().filter(|line| line.starts_with("| ") && line.matches('|').count() == 5);

    for (number, row) in rows.enumerate() {
        for (at, name) in row.split('`').enumerate().filter(|(at, _)| at % 2 == 1) {
            let before = row.split('`').nth(at - 1).unwrap_or_default();
            let exists = if name.ends_with(".rs") {
                is_file(name)
            } else if name.contains('-') {
                is_mutant(name)
            } else {
                sources.contains(&format!("fn {name}()"))
            };
            if !exists {
                missing.push(format!("row {}: {}`{name}`", number + 1, before.trim_start_matches(['|', ' ', ','])));
            }
        }
    }
    missing
}

/// Asserts that everything referenced in a page's tables exists, and returns the page's text.
fn checked(name: &str) -> String {
    let page = std::fs::read_to_string(root().join(name)).expect("cannot read the page");
    let sources = [
        "raft-proto",
        "raft-sim",
        "raft-engine",
        "raft-coordination",
        "tests/servers",
        "tests/groups",
        "tests/processes",
    ]
    .map(|name| sources(&root().join(name)))
    .concat();

    let is_file = |name: &str| {
        ["raft-proto/src", "raft-engine/src", ""].iter().any(|directory| root().join(directory).join(name).is_file())
    };
    let mutants = std::fs::read_to_string(root().join("tests/mutants/mutants.toml")).expect("cannot read mutants.toml");
    let is_mutant = |name: &str| mutants.contains(&format!("\n[{name}]\n"));

    let missing = missing(&page, is_file, is_mutant, &sources);
    assert!(missing.is_empty(), "{name} refers to names that do not exist:\n{}", missing.join("\n"));
    page
}

#[test]
fn every_guarantee_on_the_security_page_cites_a_test() {
    let page = checked("docs/internals/security.md");
    assert!(page.contains("| Tested by |"), "the page has no table of guarantees");
    let promises = page.lines().filter(|line| line.starts_with("| ") && line.matches('|').count() == 5);
    for row in promises.filter(|row| !row.contains("| Tested by |")) {
        assert!(row.contains('`') || row.contains("nothing is promised"), "no test: {row}");
    }
}

#[test]
fn everything_that_the_protocol_page_references_exists() {
    checked("docs/internals/protocol.md");
}

#[test]
fn a_missing_name_is_detected() {
    let page = "| a | b | `raft/no.rs` | `no_such_test`, mutant `no-such` |\n| a | b | `raft/yes.rs` | `a_test` |\n";
    let found = missing(page, |name| name == "raft/yes.rs", |_| false, "fn a_test() {}");
    assert_eq!(found.len(), 3, "{found:?}");
}
