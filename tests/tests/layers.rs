//! Checks rules that the compiler does not enforce: module layering within a crate, restrictions on the parts of `std`
//! that access the operating system (docs/internals/architecture.md), and the extensibility of public types
//! (docs/reference/stability.md).

use std::path::{Path, PathBuf};

/// A crate's layers, from top to bottom. A module may only import from later rows.
const PROTO: &[&str] = &[
    "fuzz",
    "endpoint",
    "client offline",
    "stored",
    "raft storage transport apply memory_disk",
    "payload",
    "codec types",
];
const RAFTCTL: &[&str] = &[
    "bundle convert view witness",
    "backups placement reports",
    "changes recover",
    "abandon directories init log",
    "old_cluster status",
    "versions",
    "connection diagnosis",
    "keys manual secret survey",
    "arguments",
    "output signals",
];

/// The modules of the endpoint that take part in a group's life cycle, from top to bottom.
const LIFE_CYCLE: &[&str] = &["lifecycle", "group", "bootstrap", "context", "log", "creation life start_refusal"];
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

/// Returns the path and code of each Rust file under a repository directory, excluding tests and comments.
fn sources(directory: &Path) -> Vec<(PathBuf, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut found = Vec::new();
    for entry in std::fs::read_dir(root.join(directory)).expect("cannot read the source directory") {
        let path = directory.join(entry.expect("cannot read the directory entry").file_name());
        if path.ends_with("tests") || path.ends_with("tests.rs") {
            continue;
        } else if root.join(&path).is_dir() {
            found.extend(sources(&path));
            continue;
        }

        let text = std::fs::read_to_string(root.join(&path)).expect("cannot read the source file");
        let lines = text.lines().take_while(|line| !line.ends_with("mod tests {"));
        found.push((path, lines.filter(|line| !line.trim_start().starts_with("//")).collect()));
    }
    found
}

/// Returns the names that follow `prefix` in the code, including those in a braced import group.
fn names_after<'a>(code: &'a str, prefix: &str) -> Vec<&'a str> {
    let name = |path: &'a str| path.trim_start().split(|c: char| !c.is_alphanumeric() && c != '_').next();
    let paths = code.split(prefix).skip(1).flat_map(|rest| match rest.strip_prefix('{') {
        Some(group) => group[..group.find("};").expect("unterminated import")].split(',').collect(),
        None => vec![rest],
    });
    paths.filter_map(name).collect()
}

fn is_root(path: &Path) -> bool {
    path.ends_with("lib.rs") || path.ends_with("main.rs")
}

#[test]
fn modules_only_import_from_lower_layers() {
    for (directory, rows) in [("raft-proto/src", PROTO), ("raft-engine/src", ENGINE), ("raftctl/src", RAFTCTL)] {
        let row = |module: &str| rows.iter().position(|row| row.split(' ').any(|name| name == module));
        for (path, code) in sources(Path::new(directory)).iter().filter(|(path, _)| !is_root(path)) {
            let own =
                path.iter().nth(2).and_then(|name| name.to_str()).expect("invalid module path").trim_end_matches(".rs");
            assert!(row(own).is_some(), "module {own} is not assigned to a layer");
            let out_of_module = "super::".repeat(path.iter().count() - 2 - usize::from(path.ends_with("mod.rs")));
            for name in [names_after(code, "crate::"), names_after(code, &out_of_module)].concat() {
                assert!(name == own || row(name) > row(own), "{} may not import {name}", path.display());
            }
        }
    }
}

#[test]
fn life_cycle_code_only_imports_from_lower_layers() {
    let row = |module: &str| LIFE_CYCLE.iter().position(|row| row.split(' ').any(|name| name == module));
    for (path, code) in sources(Path::new("raft-proto/src/endpoint")) {
        let own =
            path.iter().nth(3).and_then(|name| name.to_str()).expect("invalid module path").trim_end_matches(".rs");
        let out_of_module = "super::".repeat(path.iter().count() - 3 - usize::from(path.ends_with("mod.rs")));
        let imported = [names_after(&code, "crate::endpoint::"), names_after(&code, &format!("use {out_of_module}"))];
        for name in imported.concat().into_iter().filter(|name| *name != own && own != "mod") {
            let is_upward = name == "lifecycle" || row(name).zip(row(own)).is_some_and(|(other, own)| other <= own);
            assert!(!is_upward, "{} may not import {name}", path.display());
        }
    }
}

#[test]
fn the_protocol_does_not_use_files_sockets_or_threads() {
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

/// The public types that will never gain another field or variant.
const COMPLETE: &str = "Abandonment Deadline Format GroupId GroupTime HostDigest Identity Incarnation Lineage LogTime \
    Position ServerId VersionRange WallTime";

/// Whether an application could exhaustively list the variants or fields of the named type. Returns `None` if the code
/// does not define the type.
fn is_exhaustive(code: &str, name: &str) -> Option<bool> {
    let heads =
        [" {", "<", "("].into_iter().flat_map(|end| ["enum", "struct"].map(|kind| format!("pub {kind} {name}{end}")));
    let (before, definition) = code.split_at(heads.filter_map(|head| code.find(&head)).min()?);
    let attributes = before.rsplit(['}', ';']).next().unwrap_or_default();
    let (_, body) = definition.split(['}', ';']).next()?.split_once(['{', '('])?;
    let is_open = definition.starts_with("pub enum")
        || body.split("    ").all(|field| field.is_empty() || field.starts_with("pub ") || field.starts_with('#'));
    Some(is_open && !attributes.contains("#[non_exhaustive]"))
}

#[test]
fn every_public_type_can_grow_or_is_complete() {
    let proto = sources(Path::new("raft-proto/src"));
    let mut exhaustive = std::collections::BTreeSet::new();

    for own in ["raft-engine/src", "raft-coordination/src"].map(|directory| sources(Path::new(directory))) {
        let (_, root) = own.iter().find(|(path, _)| path.ends_with("lib.rs")).expect("the crate should have a lib.rs");
        for export in root.split("pub use ").skip(1).filter_map(|rest| rest.split(';').next()) {
            // Two modules may have types with the same name.
            let mut files: Vec<_> = if export.starts_with("raft_proto") { &proto } else { &own }.iter().collect();
            files.sort_by_key(|(path, _)| {
                !path.iter().nth(2).is_some_and(|module| export.contains(&format!("{}::", module.display())))
            });
            let names = export.split([',', '{', '}', ':']).filter_map(|item| item.split_whitespace().next());
            let is_listed = |name: &&str| files.iter().find_map(|(_, code)| is_exhaustive(code, name)) == Some(true);
            exhaustive.extend(names.filter(is_listed).map(str::to_owned));
        }
    }

    // This type is only exposed to raft-coordination.
    exhaustive.remove("CodecError");
    assert_eq!(Vec::from_iter(exhaustive).join(" "), COMPLETE, "a public type needs #[non_exhaustive]");
}
