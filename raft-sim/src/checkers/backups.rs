//! Checks a successful backup against what had happened when it began. Then restores it with the production logic, and
//! checks what a server makes of the restored directory.

use std::error::Error;

use bytes::Bytes;
use raft_proto::apply::Work;
use raft_proto::endpoint::{
    BackupGroup, BackupReader, BackupReport, Effect, Endpoint, Event, MemberSpec, Settings, SnapshotReader, StartMode,
};
use raft_proto::memory_disk::Disk;
use raft_proto::offline::{Restore, RestoreRequest};
use raft_proto::types::{
    FileName, Format, GroupId, Identity, RecoveryOptions, Revision, ServerId, ServerName, SnapshotSection, Time,
    WallTime,
};

use crate::checkers::violation::Violation;
use crate::cluster::host::State;
use crate::cluster::{Checked, World, group_at, group_id};
use crate::exemptions::Exemption;
use crate::scenarios::digests;

/// The server onto which every backup is restored, and its address. It is not part of the simulated cluster.
const SPARE_SERVER: usize = crate::network::MAX_SERVERS;
const ADDRESS: &str = "restored:1";

/// What a backup must contain.
pub(crate) struct Expected {
    /// For each group, the last acknowledged command, and the directories that had the group.
    groups: Vec<(Revision, Vec<Identity>)>,
    /// The groups that the operator has omitted.
    except: Vec<usize>,
    /// The directories that have listed their groups.
    pub(crate) responded: Vec<Identity>,
}

impl Expected {
    /// Records the state of the world as a backup begins.
    pub(crate) fn new(world: &World, except: Vec<usize>) -> Self {
        let holders = |group: usize| {
            let servers = (0..world.profile.servers).filter(|&it| world.invariants[group].has_bootstrap_entry(it));
            servers.filter_map(|server| world.servers[server].identity).collect()
        };
        let groups = (0..world.profile.groups).map(|group| (world.history.acknowledged(group), holders(group)));
        Self { groups: groups.collect(), except, responded: Vec::new() }
    }

    /// Checks a backup whose bytes are `output`.
    pub(crate) fn check(&self, world: &mut World, report: &BackupReport, output: &[u8]) -> Checked {
        (0..self.groups.len()).try_for_each(|group| self.check_group(world, report, group))?;

        world.coverage.backups_restored += 1;
        world.coverage.backups_with_omissions += u64::from(!report.omitted.is_empty());
        world.coverage.backups_with_deletions += u64::from(!report.deleted.is_empty());
        world.coverage.backups_unconfirmed += u64::from(!report.unconfirmed.is_empty());
        let restored = restore(report, output, (World::me(SPARE_SERVER).id, None, ADDRESS.into()), Default::default());
        let checked = restored.and_then(|mut disk| check_restored(world, report, &mut disk));
        checked.map_err(|error| Violation::new("a restore reproduces the backup", error.to_string()))
    }

    fn check_group(&self, world: &World, report: &BackupReport, group: usize) -> Checked {
        let (id, (acknowledged, holders)) = (group_id(group), &self.groups[group]);
        let is_deleted = report.deleted.iter().any(|(deleted, _)| *deleted == id);
        // The backup cannot know of a group that exists only on servers that it reports as unchecked.
        let is_hidden = !report.unchecked.is_empty() && !holders.iter().any(|holder| self.responded.contains(holder));

        let rule = match report.groups.iter().find(|it| it.group == id) {
            Some(included) if included.revision >= *acknowledged => return Ok(()),
            Some(_) => "a backup contains everything that was acknowledged before it began",
            None if is_deleted && world.invariants[group].members_at_deletion().is_some() => return Ok(()),
            None if is_deleted => "only a committed entry deletes a group",
            None if report.omitted.contains(&id) && self.except.contains(&group) => return Ok(()),
            None if *acknowledged == 0 || is_hidden => return Ok(()),
            None if world.exemptions.grant(Exemption::LostGroupNotListed, holders.is_empty()) => return Ok(()),
            None => "a backup does not leave out a group that has data",
        };
        Err(Violation::new(rule, format!("group {group} had acknowledged {acknowledged}: {report:?}")))
    }
}

/// Restores a backup onto a new disk, which then loses everything that was not synced.
pub(crate) fn restore(
    report: &BackupReport,
    output: &[u8],
    (server, name, address): (ServerId, Option<ServerName>, String),
    (clock, revision_floor): (WallTime, Revision),
) -> Result<Disk, Box<dyn Error>> {
    let mut reader = BackupReader::default();
    let parts = reader.push(Bytes::copy_from_slice(output))?;
    if reader.finish()? != *report {
        return Err("the output does not match the report".into());
    }

    let request = RestoreRequest {
        cluster: World::me(0).cluster,
        server,
        newest_format: Format::TRIAL,
        name,
        address: Some(address),
        metadata: None,
        groups: None,
        is_only_server: true,
        options: RecoveryOptions::new(revision_floor, false),
        clock,
    };
    let mut disk = Disk::default();
    let mut restore = Restore::open(&mut disk, request, [1; 32])?;
    parts.into_iter().try_for_each(|part| restore.push(part))?;
    restore.finish(report)?;

    disk.power_cut(&mut crate::random::Rng::with_seed(0));
    Ok(disk)
}

/// Opens a server on a restored directory, and starts every group that the backup lists as an application would.
fn check_restored(world: &World, report: &BackupReport, disk: &mut Disk) -> Result<(), Box<dyn Error>> {
    let me = World::me(SPARE_SERVER);
    let mut settings = Settings::default();
    settings.newest_format = Format::TRIAL;
    let mode = StartMode::Bootstrap { members: vec![MemberSpec::new(me.id, ADDRESS)], settings: Default::default() };
    let mut endpoint = Endpoint::open(settings, me, disk, [2; 32])?;
    while !endpoint.server_status().log_recovered {
        endpoint.flush(Time(0));
        let effects = endpoint.take_effects();
        if effects.is_empty() {
            return Err("the server does not become ready".into());
        }
        for effect in effects {
            if let Effect::Disk { id, work } = effect {
                endpoint.handle(Time(0), Event::Disk { id, result: disk.perform(work) });
            }
        }
    }

    let mut start = |group| {
        let abilities = crate::scenarios::upgrades::ALL_ABILITIES;
        endpoint.handle(Time(0), Event::StartGroup { group, mode: mode.clone(), applied: 0, abilities });
        endpoint.take_effects()
    };

    for &group in report.omitted.iter().chain(report.deleted.iter().map(|(group, _)| group)) {
        if start(group).contains(&Effect::Started { group, result: Ok(()) }) {
            return Err(format!("group {group} is not in the backup, but starts empty").into());
        }
    }

    for &BackupGroup { group, position, .. } in &report.groups {
        let effects = start(group);
        let file = effects.iter().find_map(|effect| match effect {
            Effect::Execute { work: Work::Restore { file, with_host: true, .. }, .. } => Some(file),
            _ => None,
        });
        let state =
            read_state(disk, group, file.ok_or_else(|| format!("group {group} is not restored: {effects:?}"))?)?;

        // Only a snapshot that no majority has confirmed may have a state that the simulator has corrupted.
        let may_be_wrong = world.states[group_at(group)].is_corrupted
            && (report.unconfirmed.contains(&group) || !digests::rules_out(world, group_at(group), &state));
        let is_correct = world.invariants[group_at(group)].known_state(position.index) == Some(state.digest());
        if state.applied != position.index || !is_correct && !may_be_wrong {
            return Err(format!("group {group} does not have the state at index {}", position.index).into());
        }
    }
    Ok(())
}

fn read_state(disk: &Disk, group: GroupId, file: &FileName) -> Result<State, Box<dyn Error>> {
    let content = disk.content(file).ok_or("the snapshot file is missing")?;
    let blocks = SnapshotReader::new(group).push(Bytes::copy_from_slice(content))?;
    let of_host = blocks.into_iter().filter(|(section, _)| *section == SnapshotSection::Host);
    Ok(State::from_bytes(&Vec::from_iter(of_host.flat_map(|(_, block)| block))).ok_or("the state cannot be decoded")?)
}
