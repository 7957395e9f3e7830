//! Generates the fuzzer's seed inputs in `/fuzz/corpus`, and checks that they match the current encoder output.
//! `raft-engine/tests/fuzz` runs them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use super::TARGETS;
use crate::types::Format;
use crate::{apply, client, endpoint, storage, transport};

fn examples() -> Vec<(&'static str, String, Vec<u8>)> {
    [
        endpoint::fuzz::tests::examples(),
        apply::sessions::fuzz::tests::examples(),
        client::fuzz::tests::examples(),
        storage::fuzz::tests::examples(),
        transport::fuzz::tests::examples(),
    ]
    .concat()
}

/// Recursively lists the files in a directory, with their contents.
fn files(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let paths = fs::read_dir(directory).into_iter().flatten().map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| if path.is_dir() { files(&path) } else { vec![(path.clone(), fs::read(path).unwrap())] })
        .collect()
}

#[test]
fn the_corpora_match_the_examples() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("../fuzz/corpus");
    let file = |target: &str, name: String| directory.join(target).join(name.replace(", ", "-").replace(' ', "-"));
    let wanted: BTreeMap<_, _> =
        examples().into_iter().map(|(target, name, bytes)| (file(target, name), bytes)).collect();

    if std::env::var_os("RAFT_WRITE_CORPORA").is_some() {
        for target in &TARGETS {
            drop(fs::remove_dir_all(directory.join(target.name)));
        }
        for (file, bytes) in &wanted {
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, bytes).unwrap();
        }
    }

    let found: BTreeMap<_, _> = TARGETS.iter().flat_map(|target| files(&directory.join(target.name))).collect();
    let differs = |file: &&PathBuf| found.get(*file) != wanted.get(*file);
    let different: Vec<_> = wanted.keys().chain(found.keys()).filter(differs).collect();
    assert!(different.is_empty(), "outdated corpus files: {different:?}; rerun with RAFT_WRITE_CORPORA=1");
}

#[test]
fn every_example_decodes() {
    for (name, example, bytes) in examples() {
        let target = TARGETS.iter().find(|target| target.name == name).expect("a target");
        assert!((target.run)(&bytes), "{name} rejects the example {example}");
    }
}

#[test]
fn every_target_has_an_example() {
    let examples = examples();
    for target in TARGETS {
        assert!(examples.iter().any(|(name, ..)| *name == target.name), "{} has no example", target.name);
    }
}

/// The examples cover every kind of frame, entry and file. Once a format is released, other releases depend on these
/// bytes.
#[test]
fn the_bytes_of_a_format_do_not_change() {
    let third = ["Revocations", "SkippingNoOp", "Effects", "TickEffects", "EffectPart"];
    let moves = ["Invitation", "InvitationReply", "PresenceQuery", "Presence", "ForwardChange", "ForwardChangeReply"];
    let format_of =
        |name: &str| if third.contains(&name) || moves.contains(&name) { Format::THIRD } else { Format::FIRST };
    let mut examples = examples();
    examples.sort();

    for (format, expected) in [(Format::FIRST, "485090ca4c7d496f"), (Format::THIRD, "ca045136481f3fba")] {
        let added = examples.iter().filter(|(_, name, _)| format_of(name) == format);
        let digest = Sha256::digest(added.flat_map(|(.., bytes)| bytes.clone()).collect::<Vec<_>>());
        let digest: String = digest.iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(&digest[..16], expected, "format {format} has changed; introduce a new one (see CONTRIBUTING.md)");
    }
}
