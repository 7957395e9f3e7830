//! Imports run one way: between the folders of the engine, and between the files of a folder (docs/architecture.md).

use std::path::{Path, PathBuf};

use raft_tests::edges::{check_file, check_sources, find_circles, read_sources};

fn engine_sources() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../raft-engine/src")
}

fn findings(file: &str, text: &str) -> Vec<String> {
    check_file(Path::new(file), text).iter().map(ToString::to_string).collect()
}

#[test]
fn the_engines_imports_run_one_way() {
    let violations = check_sources(&engine_sources()).expect("readable sources");
    let list: Vec<String> = violations.iter().map(ToString::to_string).collect();
    assert!(list.is_empty(), "{} imports against the edges:\n{}", list.len(), list.join("\n"));
}

#[test]
fn no_files_import_each_other_in_a_circle() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    for folder in ["raft-engine/src", "raft-coordination/src", "raft-ffi/src", "raftctl/src", "python/src"] {
        let found = find_circles(&read_sources(&root.join(folder)).expect("readable sources"));
        let list: Vec<String> = found.iter().map(ToString::to_string).collect();
        assert!(list.is_empty(), "{} imports in {folder} close a circle:\n{}", list.len(), list.join("\n"));
    }
}

#[test]
fn an_import_against_an_edge_is_found_with_its_line() {
    let text = "//! Text.\n\nuse crate::types::Term;\nuse crate::storage::Wal;\n";
    assert_eq!(findings("core/vote.rs", text), ["core/vote.rs:4: `core` may not import `storage`"]);
}

#[test]
fn an_import_in_a_group_is_found() {
    let text = "use crate::{\n    types::{Term, Index},\n    server::Loop,\n};\n";
    assert_eq!(findings("driver/mod.rs", text), ["driver/mod.rs:3: `driver` may not import `server`"]);
}

#[test]
fn a_path_in_the_middle_of_code_is_found() {
    let text = "fn f() { let x: Vec<crate::driver::Event> = g::<crate::core::Raft>(); }";
    assert_eq!(
        findings("storage/wal/tail.rs", text),
        [
            "storage/wal/tail.rs:1: `storage` may not import `driver`",
            "storage/wal/tail.rs:1: `storage` may not import `core`"
        ]
    );
}

#[test]
fn a_chain_of_super_is_found() {
    assert_eq!(findings("core/mod.rs", "use super::driver::Event;"), ["core/mod.rs:1: `core` may not import `driver`"]);
    assert_eq!(findings("core/vote.rs", "use super::super::sim;"), ["core/vote.rs:1: `core` may not import `sim`"]);
    let field = "struct A { a: super::super::sim::World }";
    assert_eq!(findings("core/vote.rs", field), ["core/vote.rs:1: `core` may not import `sim`"]);
    let inline = "mod tests {\n use super::super::super::sim::World;\n}\nuse super::progress::Progress;";
    assert_eq!(findings("core/vote.rs", inline), ["core/vote.rs:2: `core` may not import `sim`"]);
}

#[test]
fn a_name_of_the_crates_root_is_found() {
    assert_eq!(
        findings("core/mod.rs", "use crate::Wal;"),
        ["core/mod.rs:1: `core` names `Wal` of the crate's root, which is no layer"]
    );
    assert_eq!(findings("sim/mod.rs", "use raft_engine::storage;"), ["sim/mod.rs:1: `sim` may not import `storage`"]);
}

#[test]
fn comments_and_strings_import_nothing() {
    let text = r##"
        //! [`crate::server`] decides nothing.
        /* crate::server::x /* nested */ unsafe */
        const A: &str = "crate::server::x \" unsafe"; const B: &str = r#"crate::sim::y " unsafe"#;
        fn f<'a>(c: char) -> bool { c == '"' || c == '\'' || c == 'u' }
        use crate::types::Term;
    "##;
    assert_eq!(findings("core/mod.rs", text), Vec::<String>::new());
}

#[test]
fn unsafe_lives_in_two_files() {
    let text = "fn f() { unsafe { g() } }";
    let found = ["server/disk.rs:1: `unsafe` lives in server/forks.rs and server/sys.rs alone"];
    assert_eq!(findings("server/disk.rs", text), found);
    for file in ["server/forks.rs", "server/sys.rs"] {
        assert_eq!(findings(file, text), Vec::<String>::new());
    }
}

#[test]
fn only_the_codec_uses_bincode() {
    let text = "use bincode::Options;";
    assert_eq!(findings("transport/frame.rs", text), ["transport/frame.rs:1: bincode has one door, the codec"]);
    assert_eq!(findings("codec.rs", text), Vec::<String>::new());
}

#[test]
fn deciding_layers_use_no_files_outside_tests() {
    let text = "use std::fs::File;\nfn f(file: rustix::fd::OwnedFd) {}\n#[cfg(test)]\nmod tests { use std::fs; }";
    assert_eq!(
        findings("storage/files.rs", text),
        [
            "storage/files.rs:1: `storage` is below the line and may not use `std::fs`",
            "storage/files.rs:2: `storage` is below the line and may not use `rustix`"
        ]
    );
    assert_eq!(findings("server/files.rs", text), Vec::<String>::new());
}

#[test]
fn only_tests_may_use_the_memory_disk() {
    let text = "use crate::memory_disk::Disk;";
    assert_eq!(findings("storage/log.rs", text), ["storage/log.rs:1: `storage` may not import `memory_disk`"]);
    assert_eq!(findings("storage/tests/crash.rs", text), Vec::<String>::new());
    assert_eq!(findings("storage/log.rs", &format!("mod tests {{ {text} }}")), Vec::<String>::new());
    assert_eq!(findings("sim/world/mod.rs", text), Vec::<String>::new());
}

fn circles(files: &[(&str, &str)]) -> Vec<String> {
    let sources: Vec<_> = files.iter().map(|(file, text)| (PathBuf::from(file), (*text).to_owned())).collect();
    find_circles(&sources).iter().map(ToString::to_string).collect()
}

#[test]
fn two_files_that_import_each_other_are_found() {
    let found = circles(&[
        ("core/mod.rs", "mod read; mod vote;"),
        ("core/read.rs", "use super::vote::Vote;"),
        ("core/vote.rs", "use bytes::Bytes;\nfn f(read: super::read::Read) {}"),
    ]);
    let expected = [
        "core/read.rs:1: `core::vote::Vote` closes a circle: `vote` depends on `read`",
        "core/vote.rs:2: `core::read::Read` closes a circle: `read` depends on `vote`",
    ];
    assert_eq!(found, expected);
}

#[test]
fn a_circle_through_other_files_is_found() {
    let files = [
        ("core/a.rs", "use super::b::B;"),
        ("core/b.rs", "use crate::core::{c::{self, C}, d::D};"),
        ("core/c.rs", "use super::a::A as Other;"),
        ("core/d.rs", "use crate::types::Term;"),
    ];
    assert_eq!(circles(&files).len(), 4, "{:?}", circles(&files));
    assert_eq!(circles(&files[1..]), Vec::<String>::new());
}

#[test]
fn a_reexported_name_belongs_to_the_file_that_defines_it() {
    let folder = ("core/mod.rs", "mod read; mod vote;\npub use read::Read;\nuse self::vote::Vote as Ballot;");
    let vote = ("core/vote.rs", "use super::Read;");
    assert_eq!(circles(&[folder, vote, ("core/read.rs", "use super::Ballot;")]).len(), 2);
    assert_eq!(circles(&[folder, vote, ("core/read.rs", "use super::Other;")]), Vec::<String>::new());
}

#[test]
fn a_folder_and_a_file_beside_it_are_a_circle() {
    let files = [
        ("sim/network.rs", "use super::world::What;"),
        ("sim/world/mod.rs", "mod faults; pub enum What {}"),
        ("sim/world/faults.rs", "use super::super::network::Network;"),
    ];
    assert_eq!(circles(&files).len(), 2, "{:?}", circles(&files));
}

#[test]
fn a_folder_and_its_own_files_may_name_each_other() {
    let folder = ("core/mod.rs", "mod vote; use vote::Vote; pub struct Raft;");
    assert_eq!(circles(&[folder, ("core/vote.rs", "use super::Raft;")]), Vec::<String>::new());
}

#[test]
fn a_module_of_the_engine_is_another_file() {
    let status = ("status.rs", "use raft_engine::server::Status;");
    assert_eq!(circles(&[status, ("server.rs", "use crate::status;")]), Vec::<String>::new());
}

#[test]
fn tests_close_no_circle() {
    let vote = ("core/vote.rs", "use super::read::Read;");
    let read = ("core/read.rs", "#[cfg(test)]\nmod tests { use super::super::vote::Vote; }");
    let test = ("core/tests/votes.rs", "use crate::core::vote::Vote;");
    assert_eq!(circles(&[vote, read, test]), Vec::<String>::new());
}
