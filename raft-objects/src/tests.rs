//! Compares the tables with plain vectors, and pins the formats.

#![allow(clippy::disallowed_methods, reason = "the time of a change has no effect on these tests")]

use std::collections::BTreeMap;
use std::io::Read;
use std::time::Instant;

use fastrand::Rng;

use crate::tree::Tree;
use crate::{Draft, Error, MAGIC, Observer, Raw, Snapshot, Stamp, State, Write};

type Pairs = Vec<(Vec<u8>, Vec<u8>)>;
type Model = BTreeMap<&'static str, Pairs>;

const TABLES: [&str; 3] = ["list", "map", "sorted"];

fn contents(state: &State) -> Model {
    let pairs = |name| state.table(name).into_iter().flat_map(|table| table.range(0..usize::MAX));
    TABLES.map(|name| (name, pairs(name).map(|it| (it.key().to_vec(), it.value().to_vec())).collect())).into()
}

fn snapshot_of(state: &State) -> Vec<u8> {
    let mut bytes = Vec::new();
    Snapshot::new(state.clone()).read_to_end(&mut bytes).unwrap();
    bytes
}

fn restored(snapshot: &[u8]) -> Result<State, Error> {
    State::restore(snapshot.strip_prefix(&MAGIC).unwrap(), Instant::now())
}

/// Makes the same random write to a draft and to its model.
fn write_randomly(rng: &mut Rng, draft: &mut Draft, model: &mut Model) {
    let table = TABLES[rng.usize(..3)];
    let pairs = model.get_mut(table).unwrap();
    let (key, value) = (rng.u16(..2_000).to_be_bytes().to_vec(), vec![rng.u8(..); rng.usize(..200)]);
    let found = pairs.iter().position(|(other, _)| *other == key);

    let write = if rng.u16(..5_000) == 0 {
        pairs.clear();
        Write::Clear { table }
    } else if table == "list" {
        let start = rng.usize(..=pairs.len());
        let (stop, count) = (pairs.len().min(start + rng.usize(..3)), rng.usize(..4));
        pairs.splice(start..stop, vec![(Vec::new(), value.clone()); count]);
        Write::Splice { table, start, stop, values: vec![Raw(&value); count] }
    } else if rng.u8(..3) == 0 {
        pairs.retain(|(other, _)| *other != key);
        Write::Remove { table, key: Raw(&key) }
    } else {
        match found {
            Some(index) => pairs[index].1 = value.clone(),
            None if table == "map" => pairs.push((key.clone(), value.clone())),
            None => pairs.insert(pairs.partition_point(|(other, _)| *other < key), (key.clone(), value.clone())),
        }
        let (key, value) = (Raw(&key), Raw(&value));
        if table == "map" { Write::Put { table, key, value } } else { Write::PutSorted { table, key, value } }
    };
    draft.write(&write).unwrap();
}

#[test]
fn a_replica_that_applies_the_effects_equals_the_draft_without_its_rolled_back_writes() {
    let (mut rng, mut replica, mut revision) = (Rng::with_seed(1), State::default(), 0);
    for _ in 0..40 {
        let (before, mut model) = (replica.clone(), contents(&replica));
        let (unchanged, mut draft) = (model.clone(), Draft::new(replica.clone(), Instant::now()));
        let mut observer = Observer::of(None);

        for _ in 0..20 {
            let mut written = model.clone();
            (0..rng.usize(..30)).for_each(|_| write_randomly(&mut rng, &mut draft, &mut written));
            if rng.u8(..4) == 0 {
                draft.roll_back();
                continue;
            }
            revision += 1;
            let stamp = Stamp { revision, ..Stamp::default() };
            replica.apply(draft.commit(Some(stamp)), stamp, Instant::now(), &mut observer).unwrap();
            model = written;
        }

        assert_eq!(contents(&before), unchanged);
        for state in [draft.state(), &replica, &restored(&snapshot_of(&replica)).unwrap()] {
            assert_eq!(contents(state), model);
            assert_eq!((state.digest(), state.stamp.revision), (replica.digest(), revision));
            for (table, (key, value)) in model["map"].iter().map(|pair| ("map", pair)) {
                assert_eq!(state.table(table).unwrap().get(key).unwrap().value(), value);
            }
        }

        // Both the observed changes and the compared ones lead from the old map to the new one.
        let mut compared = Observer::of(None);
        compared.compare("map", before.table("map"), replica.table("map"));
        for changes in [observer.changes, compared.changes] {
            let mut map = BTreeMap::from_iter(unchanged["map"].clone());
            for change in changes.iter().filter(|change| change.table == "map") {
                let old = match &change.new {
                    Some(new) => map.insert(new.key().to_vec(), new.value().to_vec()),
                    None => map.remove(change.old.as_ref().unwrap().key()),
                };
                assert_eq!(old.as_deref(), change.old.as_ref().map(|old| old.value()));
            }
            assert_eq!(map, BTreeMap::from_iter(model["map"].clone()));
        }
    }
}

#[test]
fn a_tree_grows_and_shrinks_like_a_vector() {
    let (mut rng, mut model) = (Rng::with_seed(2), Vec::from_iter(0..1_057));
    let mut tree = Tree::from_iter(model.clone());
    for target in [5_000, 3, 2_000, 0, 40] {
        while model.len() != target {
            let index = [0, model.len(), rng.usize(..=model.len())][rng.usize(..3)];
            if model.len() < target {
                model.insert(index, rng.i32(..));
                tree.insert(index, model[index]);
            } else {
                let index = index.min(model.len() - 1);
                assert_eq!(tree.remove(index), model.remove(index));
            }
            assert_eq!((tree.len(), tree.last()), (model.len(), model.last()));
        }
        assert!(tree.range(0..usize::MAX).eq(&model));
    }
}

#[test]
fn clones_differ_only_in_the_leaf_that_was_written() {
    let old = Tree::from_iter(0..100_000);
    let mut new = old.clone();
    new.replace(50_000, -1);
    assert_eq!(old.unshared(&new).map(|items| items.len()), [32, 32]);
    assert_eq!(new.seek(|item| *item < 70_000), (70_000, Some(&70_000)));
}

/// Returns a state with every kind of table, and the effect that creates it.
fn sample() -> (State, Vec<u8>) {
    let mut draft = Draft::new(State::default(), Instant::now());
    for write in [
        Write::Put { table: "m", key: Raw(b"k"), value: Raw(b"v") },
        Write::PutSorted { table: ".due.log", key: Raw(&[0, 0, 0, 0, 0, 0, 1, 0, 9]), value: Raw(b"") },
        Write::Remove { table: "m", key: Raw(b"x") },
        Write::Splice { table: "l", start: 0, stop: 0, values: vec![Raw(b"a")] },
        Write::Clear { table: "c" },
    ] {
        draft.write(&write).unwrap();
    }
    let effect = draft.commit(Some(Stamp { revision: 1, log_time: 2, wall_time: 3 })).to_vec();
    (draft.state().clone(), effect)
}

#[test]
fn the_formats_do_not_change() {
    let (state, effect) = sample();
    assert_eq!(
        effect,
        b"\0\x05\0\x01m\x01k\x01v\x01\x08.due.log\x09\0\0\0\0\0\0\x01\0\x09\0\x02\x01m\x01x\x03\x01l\0\0\x01\x01a\x04\x01c"
    );
    assert_eq!(
        snapshot_of(&state),
        b"raftobj3\x17\0\x08.due.log\x01\x01\x09\0\0\0\0\0\0\x01\0\x09\0\x08\0\x01l\x02\x01\0\x01a\
          \x09\0\x01m\0\x01\x01k\x01v\x04\x01\x01\x02\x03"
    );
    assert_eq!(state.digest()[..8], [85, 252, 165, 18, 234, 5, 100, 91]);
    assert_eq!(state.deadline(), [Some(256), None]);
}

#[test]
fn an_entry_keeps_a_key_of_any_length() {
    for length in [0, 254, 255, 256, 70_000] {
        let key = vec![0xff; length];
        let entry = crate::Entry::new(&key, b"value");
        assert_eq!((entry.key(), entry.value()), (&key[..], &b"value"[..]));
    }
}

#[test]
fn keys_with_the_same_hash_stay_apart() {
    // About ten pairs of these keys share their 32 bits.
    let entries = || (0..300_000_u32).map(|number| crate::Entry::new(&number.to_le_bytes(), &number.to_be_bytes()));
    let map = crate::map::Map::from_iter(entries());
    assert!(entries().all(|entry| map.get(entry.key()) == Some(&entry)));
}

#[test]
fn incomplete_data_is_refused() {
    let (state, effect) = sample();
    let snapshot = snapshot_of(&state);
    for length in MAGIC.len()..snapshot.len() {
        assert!(matches!(restored(&snapshot[..length]), Err(Error::Malformed(_))));
    }
    for length in 0..effect.len() {
        assert!(matches!(Write::all_in(&effect[..length]), Err(Error::Malformed(_))));
    }
}

#[test]
fn a_write_that_does_not_fit_changes_nothing() {
    let (state, _) = sample();
    let mut draft = Draft::new(state.clone(), Instant::now());
    for write in [
        Write::Put { table: "l", key: Raw(b"k"), value: Raw(b"v") },
        Write::Splice { table: "m", start: 0, stop: 0, values: Vec::new() },
        Write::Splice { table: "l", start: 1, stop: 2, values: Vec::new() },
        Write::Expect { digest: State::default().digest() },
    ] {
        assert!(draft.write(&write).is_err());
    }
    draft.write(&Write::Expect { digest: state.digest() }).unwrap();
    assert_eq!(snapshot_of(draft.state()), snapshot_of(&state));
}
