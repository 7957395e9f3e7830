//! Maps setting names to fields, and converts their values to and from text. The encryption settings are listed in
//! [`ENCRYPTION`] and [`CLIENT_PORT`].

use std::time::Duration;

use raft_proto::endpoint::InitialMember;
use raft_proto::types::{
    Address, ClientName, GroupId, LogLevel, MAX_REVISION_FLOOR, OnDivergence, Readmission, ServerName, Version,
};

use super::{CLIENT_PORT, Config, ENCRYPTION};
use crate::net::tls::may_hold_secret;

const YEAR_MS: u64 = 366 * 86_400_000;

const LEVELS: [(&str, LogLevel); 3] =
    [("error", LogLevel::Error), ("warning", LogLevel::Warning), ("info", LogLevel::Info)];

/// Returns each setting's name and field, in the order in which they are shown to operators.
pub(super) fn fields(config: &mut Config) -> [(&'static str, Field<'_>); 39] {
    let Config { id, settings, log_level, callback_threads, .. } = config;
    [
        ("election_timeout_ms", Field::Time(&mut settings.election_timeout)),
        ("heartbeat_ms", Field::Time(&mut settings.heartbeat_interval)),
        ("disk_stall_timeout_ms", Field::Time(&mut settings.disk_stall_timeout)),
        ("slow_threshold_ms", Field::Time(&mut settings.slow_threshold)),
        ("scrub_interval_ms", Field::Interval(&mut settings.scrub_interval)),
        (
            "consistency_check_interval_ms",
            Field::Checks(&mut settings.consistency_check_interval, &mut settings.default_consistency_checks),
        ),
        ("on_divergence", Field::OnDivergence(&mut settings.on_divergence)),
        ("revision_floor", Field::RevisionFloor(&mut settings.revision_floor)),
        ("paused_timers", Field::Groups(&mut settings.paused_timers)),
        ("start_empty_groups", Field::Groups(&mut settings.start_empty_groups)),
        ("max_entry_bytes", Field::MemorySize(&mut settings.max_entry_bytes)),
        ("in_flight_bytes", Field::MemorySize(&mut settings.in_flight_bytes)),
        ("uncommitted_bytes", Field::MemorySize(&mut settings.uncommitted_bytes)),
        ("queue_bytes", Field::MemorySize(&mut settings.queue_bytes)),
        ("cache_bytes", Field::MemorySize(&mut settings.cache_bytes)),
        ("connection_bytes", Field::MemorySize(&mut settings.connection_bytes)),
        ("segment_bytes", Field::DiskSize(&mut settings.segment_bytes)),
        ("snapshot_log_bytes", Field::DiskSize(&mut settings.snapshot_log_bytes)),
        ("snapshot_interval_ms", Field::TimeOrOff(&mut settings.snapshot_interval)),
        ("snapshot_bytes_per_second", Field::Rate(&mut settings.snapshot_bytes_per_second)),
        ("log_target_bytes", Field::DiskSize(&mut settings.log_target_bytes)),
        ("history_retention_ms", Field::Wait(&mut settings.history_retention)),
        ("max_history_bytes", Field::NumberOrAuto(&mut settings.max_history_bytes)),
        ("forwarding", Field::Flag(&mut settings.forwarding)),
        ("forward_bytes", Field::MemorySize(&mut settings.forward_bytes)),
        ("balance_leaders", Field::Flag(&mut settings.balance_leaders)),
        ("return_leadership_after_ms", Field::TimeOrOff(&mut settings.return_leadership_after)),
        ("upgrade_after_ms", Field::Wait(&mut settings.upgrade_after)),
        ("version_limit", Field::Version(&mut settings.version_limit)),
        ("log_level", Field::Level(log_level)),
        ("id", Field::NumberOrAuto(id)),
        ("name", Field::Name(&mut settings.name)),
        ("initial_members", Field::Members(&mut settings.initial_members)),
        ("replace_after_ms", Field::TimeOrOff(&mut settings.replace_after)),
        ("client_address", Field::Address(&mut settings.client_address)),
        ("revoked_clients", Field::Clients(&mut settings.revoked_clients, &mut settings.readmitted_clients)),
        ("max_client_connections", Field::Count(&mut settings.max_client_connections)),
        ("max_client_bytes", Field::MemorySize(&mut settings.max_client_bytes)),
        ("callback_threads", Field::Count(callback_threads)),
    ]
}

/// Returns the names that [`Config::set`](super::Config::set) accepts, except for `peer.ID`.
pub(super) fn names() -> Vec<&'static str> {
    fields(&mut Config::new("", 0, "", ""))
        .into_iter()
        .map(|(name, _)| name)
        .chain(ENCRYPTION)
        .chain(CLIENT_PORT)
        .collect()
}

/// A reference to a setting's field. The variant determines how values are parsed.
pub(super) enum Field<'a> {
    Time(&'a mut Duration),
    TimeOrOff(&'a mut Option<Duration>),
    Checks(&'a mut Option<Duration>, &'a mut bool),
    Interval(&'a mut Option<Duration>),
    Wait(&'a mut Option<Duration>),
    Version(&'a mut Option<Version>),
    MemorySize(&'a mut usize),
    DiskSize(&'a mut u64),
    Rate(&'a mut u64),
    RevisionFloor(&'a mut u64),
    Flag(&'a mut bool),
    Level(&'a mut LogLevel),
    OnDivergence(&'a mut OnDivergence),
    Count(&'a mut usize),
    Address(&'a mut Option<String>),
    NumberOrAuto(&'a mut u64),
    Name(&'a mut Option<ServerName>),
    Members(&'a mut Vec<InitialMember>),
    Clients(&'a mut Vec<ClientName>, &'a mut Readmission),
    Groups(&'a mut Vec<GroupId>),
}

impl Field<'_> {
    /// Parses `value` into the field. The error describes the accepted values.
    pub(super) fn set(self, value: &str) -> Result<(), &'static str> {
        match self {
            Self::Time(time) => *time = milliseconds(value)?,
            Self::TimeOrOff(time) | Self::Wait(time) if value == "off" => *time = None,
            Self::Wait(time) => {
                let number = value.parse().ok().filter(|number| *number <= YEAR_MS);
                *time = Some(Duration::from_millis(number.ok_or("milliseconds, at most a year, or off")?));
            }
            Self::Version(version) if value == "off" => *version = None,
            Self::Version(version) => *version = Some(value.parse().or(Err("a state machine version, or off"))?),
            Self::TimeOrOff(time) => {
                *time = Some(milliseconds(value).or(Err("milliseconds, above 0 and at most a day, or off"))?)
            }
            Self::Checks(time, is_auto) if matches!(value, "auto" | "off") => {
                (*time, *is_auto) = (None, value == "auto")
            }
            Self::Checks(time, _) => {
                *time = Some(milliseconds(value).or(Err("milliseconds, above 0 and at most a day, auto, or off"))?)
            }
            Self::Interval(time) => *time = interval(value)?,
            Self::MemorySize(bytes) => *bytes = positive(value)?.try_into().or(Err("a size that fits into memory"))?,
            Self::DiskSize(bytes) => *bytes = positive(value)?,
            Self::Rate(bytes) => *bytes = value.parse().or(Err("a number of bytes, or 0"))?,
            Self::RevisionFloor(floor) => {
                let number = value.parse().ok().filter(|&number| number <= MAX_REVISION_FLOOR);
                *floor = number.ok_or("a whole number, at most 7881299347898368")?;
            }
            Self::Flag(is_on) if matches!(value, "on" | "off") => *is_on = value == "on",
            Self::Flag(_) => return Err("on or off"),
            Self::Level(level) => {
                *level = LEVELS.iter().find(|entry| entry.0 == value).ok_or("error, warning or info")?.1
            }
            Self::OnDivergence(action) => {
                *action = match value {
                    "stop" => OnDivergence::Stop,
                    "resync" => OnDivergence::Resync,
                    _ => return Err("stop or resync"),
                }
            }
            Self::Count(count) => {
                *count = value
                    .parse()
                    .ok()
                    .filter(|number| (1..=1 << 18).contains(number))
                    .ok_or("a whole number from 1 to 262144")?
            }
            Self::Address(address) => *address = Some(Address::parse(value)?.as_str().into()),
            Self::NumberOrAuto(number) if value == "auto" => *number = 0,
            Self::NumberOrAuto(number) => *number = positive(value).or(Err("auto, or a whole number above 0"))?,
            Self::Name(name) => *name = Some(server_name(value).ok_or(ServerName::FORM)?),
            Self::Members(members) => {
                let read = value.split(',').map(|text| initial_member(text.trim())).collect::<Option<_>>();
                *members = read.ok_or("NAME=HOST:PORT or NAME=HOST:PORT/METADATA, separated by commas")?;
            }
            // An empty value is an error, so that an unset shell variable cannot lift every revocation.
            Self::Clients(revoked, readmitted) if value == "-" => {
                (*revoked, readmitted.is_for_all) = (Vec::new(), true)
            }
            Self::Clients(revoked, readmitted) => {
                let (mut added, mut lifted) = (Vec::new(), Vec::new());
                for text in value.split(',').map(str::trim) {
                    let (list, text) = text.strip_prefix('-').map_or((&mut added, text), |name| (&mut lifted, name));
                    list.push(client_name(text).ok_or("client names separated by commas, or - for none")?);
                }
                revoked.extend(added);
                readmitted.names.extend(lifted);
            }
            Self::Groups(groups) if value == "-" => groups.clear(),
            Self::Groups(groups) => {
                let read = value.split(',').map(|text| text.trim().parse().ok().map(GroupId)).collect::<Option<_>>();
                *groups = read.ok_or("group IDs separated by commas, or - for none")?;
            }
        }
        Ok(())
    }

    /// Formats the value in the form that [`Field::set`] accepts.
    pub(super) fn text(self) -> String {
        match self {
            Self::Time(time) | Self::TimeOrOff(Some(time)) | Self::Wait(Some(time)) => time.as_millis().to_string(),
            Self::Version(Some(version)) => version.to_string(),
            Self::Wait(None) | Self::Version(None) | Self::TimeOrOff(None) | Self::Flag(false) => "off".into(),
            Self::Checks(Some(time), _) => time.as_millis().to_string(),
            Self::Checks(None, is_auto) => if *is_auto { "auto" } else { "off" }.into(),
            Self::Flag(true) => "on".into(),
            Self::Interval(time) => time.unwrap_or_default().as_millis().to_string(),
            Self::MemorySize(number) | Self::Count(number) => number.to_string(),
            Self::Address(address) => address.clone().unwrap_or_default(),
            Self::Level(level) => LEVELS.iter().filter(|entry| entry.1 == *level).map(|entry| entry.0).collect(),
            Self::OnDivergence(OnDivergence::Resync) => "resync".into(),
            Self::OnDivergence(_) => "stop".into(),
            Self::NumberOrAuto(0) => "auto".into(),
            Self::DiskSize(number) | Self::Rate(number) | Self::RevisionFloor(number) | Self::NumberOrAuto(number) => {
                number.to_string()
            }
            Self::Name(name) => name.map(|name| name.to_string()).unwrap_or_default(),
            Self::Members(members) => members.iter().map(member_text).collect::<Vec<_>>().join(","),
            Self::Clients(names, _) if names.is_empty() => "-".into(),
            Self::Clients(names, _) => names.iter().map(ClientName::as_str).collect::<Vec<_>>().join(","),
            Self::Groups(groups) if groups.is_empty() => "-".into(),
            Self::Groups(groups) => groups.iter().map(GroupId::to_string).collect::<Vec<_>>().join(","),
        }
    }
}

fn positive(value: &str) -> Result<u64, &'static str> {
    // The upper bound ensures that the sum of two settings never overflows.
    value
        .parse()
        .ok()
        .filter(|number| (1..=u64::MAX / 4).contains(number))
        .ok_or("a whole number above 0 and below 2^62")
}

fn milliseconds(value: &str) -> Result<Duration, &'static str> {
    match positive(value) {
        Ok(number @ ..=86_400_000) => Ok(Duration::from_millis(number)),
        // A value of more than a day is probably in the wrong unit.
        _ => Err("milliseconds, above 0 and at most a day"),
    }
}

/// Parses the interval of a slow periodic task. `None` disables the task.
fn interval(value: &str) -> Result<Option<Duration>, &'static str> {
    match value.parse() {
        Ok(0) => Ok(None),
        Err(_) if value == "off" => Ok(None),
        Ok(number @ 1_000..=YEAR_MS) => Ok(Some(Duration::from_millis(number))),
        _ => Err("milliseconds, from a second to a year, or 0 or off for never"),
    }
}

/// Parses a server name. A value that looks like a secret is rejected, because names appear in events.
fn server_name(text: &str) -> Option<ServerName> {
    ServerName::new(text).filter(|_| !may_hold_secret(text))
}

/// Like [`server_name`], for a client.
fn client_name(text: &str) -> Option<ClientName> {
    ClientName::new(text).filter(|_| !may_hold_secret(text))
}

/// Parses `NAME=HOST:PORT` or `NAME=HOST:PORT/METADATA`.
fn initial_member(text: &str) -> Option<InitialMember> {
    let (name, rest) = text.split_once('=')?;
    let (address, metadata) = rest.split_once('/').unwrap_or((rest, ""));
    Some(InitialMember::new(server_name(name.trim())?, Address::parse(address).ok()?.as_str().into(), metadata.into()))
}

fn member_text(member: &InitialMember) -> String {
    // Metadata may be private.
    let metadata = if member.metadata.is_empty() { "" } else { "/..." };
    format!("{}={}{metadata}", member.name, member.address)
}
