//! What the compiler does not guard: the order of the folders inside a crate, and the parts of `std` that reach the system
//! (docs/architecture.md).

use std::path::{Path, PathBuf};

/// The modules of a crate, from the top down. A module imports only from later rows.
const PROTO: &[&str] = &["fuzz", "endpoint", "client", "raft storage transport apply memory_disk", "codec types"];
const ENGINE: &[&str] = &[
    "fuzz check client",
    "api",
    "runtime",
    "machine",
    "requests disk",
    "error",
    "config",
    "monitoring net",
    "callback os",
];

/// The Rust files below a folder of the repository, each with its code, without tests and comments.
fn sources(folder: &Path) -> Vec<(PathBuf, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut found = Vec::new();
    for entry in std::fs::read_dir(root.join(folder)).expect("a folder of sources") {
        let path = folder.join(entry.expect("an entry").file_name());
        if path.ends_with("tests") || path.ends_with("tests.rs") {
            continue;
        } else if root.join(&path).is_dir() {
            found.extend(sources(&path));
            continue;
        }
        let text = std::fs::read_to_string(root.join(&path)).expect("a readable source");
        let lines = text.lines().take_while(|line| !line.ends_with("mod tests {"));
        found.push((path, lines.filter(|line| !line.trim_start().starts_with("//")).collect()));
    }
    found
}

/// The names that follow `prefix` in the code, also those of a group in braces.
fn names_after<'a>(code: &'a str, prefix: &str) -> Vec<&'a str> {
    let name = |path: &'a str| path.trim_start().split(|c: char| !c.is_alphanumeric() && c != '_').next();
    let paths = code.split(prefix).skip(1).flat_map(|rest| match rest.strip_prefix('{') {
        Some(group) => group[..group.find("};").expect("the end of an import")].split(',').collect(),
        None => vec![rest],
    });
    paths.filter_map(name).collect()
}

#[test]
fn imports_go_down() {
    for (folder, rows) in [("raft-proto/src", PROTO), ("raft-engine/src", ENGINE)] {
        let row = |module: &str| rows.iter().position(|row| row.split(' ').any(|name| name == module));
        for (path, code) in sources(Path::new(folder)).iter().filter(|(path, _)| !path.ends_with("lib.rs")) {
            let own = path.iter().nth(2).and_then(|name| name.to_str()).expect("a module").trim_end_matches(".rs");
            assert!(row(own).is_some(), "the module {own} has no row");
            let out_of_module = "super::".repeat(path.iter().count() - 2 - usize::from(path.ends_with("mod.rs")));
            for name in [names_after(code, "crate::"), names_after(code, &out_of_module)].concat() {
                assert!(name == own || row(name) > row(own), "{} may not import {name}", path.display());
            }
        }
    }
}

#[test]
fn the_protocol_touches_no_file_socket_or_thread() {
    for (path, code) in sources(Path::new("raft-proto/src")) {
        for name in names_after(&code, "std::") {
            let reaches_system = ["env", "fs", "net", "os", "process", "thread"].contains(&name);
            assert!(!reaches_system, "{} may not use std::{name}", path.display());
        }
    }
}

#[test]
fn only_the_codec_uses_bincode() {
    for (path, code) in sources(Path::new("raft-proto/src")) {
        assert_eq!(code.contains("bincode::"), path.starts_with("raft-proto/src/codec"), "{}", path.display());
    }
}
