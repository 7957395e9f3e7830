//! Concurrently queries the servers that the user specifies and all members that those servers report. Each query runs
//! on a dedicated thread, so an unresponsive server does not delay the others.
//!
//! A dead process is detected immediately, but a dead machine can only be detected by a timeout. To avoid that wait,
//! the survey uses what the cluster already knows: it allows the full timeout for a member that a peer has heard from
//! recently, and only a short grace period for any other member.
//!
//! The cluster knows nothing about an address that is not a member's, although it may lead to the other half of a split
//! brain. Such an address gets the full timeout if the user specified it, and every specified address is reported.

pub(crate) mod bootstrap;
mod other_groups;

use std::collections::BTreeMap;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use raft_engine::operator::{
    ConnectFailure, Credentials, EventReport, GroupSummary, InactiveGroups, Operator, OperatorError, ServerHealth,
    ServerReport,
};
use raft_engine::{
    Configuration, EngineStatus, GroupId, GroupStatus, Lineage, LogLevel, Member, MemberHealth, NotApplied, Role,
    ServerId,
};

use crate::arguments::Target;
use crate::output::{Failure, quoted};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(2);
/// The extra time, beyond the first server's response time, allowed for a member that no peer has heard from.
const GRACE_PERIOD: Duration = Duration::from_millis(40);
/// The same for a member whose address the user specified.
const NAMED_GRACE_PERIOD: Duration = Duration::from_millis(500);
/// How long a survey waits for a member that is loading its state, which takes only a moment if the state is small.
const LOADING_TIME: Duration = Duration::from_millis(500);
/// The number of addresses at which a survey ignores any more that servers supply, because each one requires a thread.
const MAX_ADDRESSES: usize = 4 * Configuration::MAX_MEMBERS;

/// The servers and the data that a survey covers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    /// The state of the servers that the user specified.
    Named,
    /// The state of all members.
    Members,
    /// Like `Members`, but does not wait `--timeout` for a member that its peers have not heard from, because that
    /// timeout is meant for the operation that follows the survey.
    Reachable,
    /// Like `Members`, with all events and metrics.
    Events,
    /// Like `Members`, and the same for every other group on those servers.
    Groups,
    /// Both `Events` and `Groups`.
    Everything,
}

/// One server's response.
#[derive(Clone)]
pub(crate) struct Answer {
    pub(crate) server: EngineStatus,
    pub(crate) health: ServerHealth,
    pub(crate) groups: Arc<[GroupSummary]>,
    pub(crate) inactive: Arc<InactiveGroups>,
    /// The status of the surveyed group, or `None` if it has not been started on this server.
    pub(crate) group: Option<GroupStatus>,
    /// Whether the server knows that the group has been deleted.
    pub(crate) is_deleted: bool,
    pub(crate) settings: Arc<[(String, String)]>,
    /// Oldest first. Only warnings and errors, unless the scope includes all events.
    pub(crate) events: Vec<EventReport>,
    /// Empty unless the server is the leader or the scope includes all metrics.
    pub(crate) metrics: Vec<String>,
}

impl Answer {
    pub(crate) fn setting(&self, name: &str) -> Option<&str> {
        self.settings.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
    }

    /// The data directory, quoted for use in a shell command.
    pub(crate) fn directory(&self) -> String {
        self.setting("data_dir").map_or_else(|| "DIRECTORY".into(), quoted)
    }

    /// The first value of a metric whose labels contain `label`.
    pub(crate) fn metric(&self, name: &str, label: &str) -> Option<f64> {
        let mut samples =
            self.metrics.iter().filter_map(|line| line.strip_prefix(name)?.strip_prefix('{')?.split_once("} "));
        samples.find(|(labels, _)| labels.contains(label))?.1.parse().ok()
    }

    /// The age of the oldest entry that `member` has not acknowledged. Only the leader reports this.
    pub(crate) fn lag_seconds(&self, member: ServerId) -> Option<f64> {
        self.metric("raft_follower_lag_seconds", &format!("member=\"{member}\""))
    }

    /// The group's status, if the server is participating in the group.
    pub(crate) fn active(&self) -> Option<&GroupStatus> {
        let takes_part = |group: &&GroupStatus| group.stopped.is_none() && group.role != Role::Bootstrapping;
        self.group.as_ref().filter(takes_part).filter(|_| self.server.log_recovered && self.server.stopped.is_none())
    }

    /// Whether the application has started the group, but the server does not have any of its data yet.
    pub(crate) fn is_waiting_for_group(&self) -> bool {
        self.group.as_ref().is_some_and(|group| group.lineage.is_none() && group.stopped.is_none())
    }

    fn configuration(&self) -> Option<&Arc<Configuration>> {
        self.group.as_ref()?.configuration.as_ref()
    }

    /// Whether both responses come from the same server. IDs are not enough, because another lineage can reuse them.
    fn is_from_same_server(&self, other: &Self) -> bool {
        (self.server.identity, self.server.incarnation) == (other.server.identity, other.server.incarnation)
    }
}

/// The reason why a server did not respond.
#[derive(Clone)]
pub(crate) struct Absence {
    pub(crate) cause: ConnectFailure,
    pub(crate) message: String,
}

/// A queried server and the result of the query.
pub(crate) struct QueriedServer {
    pub(crate) address: String,
    /// The server's entry in the configuration, or `None` if it is not a member or no configuration is known.
    pub(crate) member: Option<Member>,
    pub(crate) result: Result<Answer, Absence>,
}

impl QueriedServer {
    /// Whether this is a voter that has the bootstrap entry, but not the existing data that the group starts from.
    pub(crate) fn awaits_first_snapshot(&self) -> bool {
        let Some((member, answer)) = self.member.as_ref().zip(self.answer()) else { return false };
        let is_waiting = |status: &GroupStatus| {
            let is_voter = status.configuration.as_ref().is_some_and(|own| own.is_voter(member.id));
            is_voter && status.not_bootstrapped.is_some() && status.last_index == status.first_index
        };
        answer.server.identity == member.identity && answer.group.as_ref().is_some_and(is_waiting)
    }

    pub(crate) fn id(&self) -> Option<ServerId> {
        self.member.as_ref().map(|member| member.id).or(self.answer().map(|answer| answer.server.id))
    }

    pub(crate) fn answer(&self) -> Option<&Answer> {
        self.result.as_ref().ok()
    }

    pub(crate) fn is_witness(&self) -> bool {
        match self.answer() {
            Some(answer) => answer.setting("kind") == Some("witness"),
            None => self.member.as_ref().is_some_and(|member| member.is_witness),
        }
    }

    /// "server 3", or "the server at host:port".
    pub(crate) fn name(&self) -> String {
        self.id().map_or_else(|| format!("the server at {}", self.address), |id| format!("server {id}"))
    }
}

/// The responses from a group's servers, collected at roughly the same time.
pub(crate) struct Survey {
    pub(crate) cluster: String,
    pub(crate) group: GroupId,
    /// The most recent configuration reported by any server. `None` with [`Scope::Named`].
    pub(crate) configuration: Option<Arc<Configuration>>,
    /// The lineage to which that configuration belongs.
    lineage: Option<Lineage>,
    /// The members in ID order, followed by any other servers that the user specified.
    pub(crate) servers: Vec<QueriedServer>,
    /// The specified addresses that are not in `servers`, each with the server that it also leads to, or `None` if
    /// nothing is listening there.
    pub(crate) other_addresses: Vec<(String, Option<ServerId>)>,
    /// Whether the user specified a secret or certificates.
    pub(crate) has_credentials: bool,
    /// The surveys of the other groups, if the scope includes them.
    pub(crate) others: Vec<Survey>,
    /// The highest ID that any surveyed group has used. A server rejects an ID that one of its groups has bound to
    /// another directory.
    pub(crate) highest_id: ServerId,
    /// The addresses of the servers that responded about this group, but not about their others.
    pub(crate) unlisted: Vec<(String, Absence)>,
}

/// The result for each address, or `None` while the query is pending.
type Results = BTreeMap<String, Option<Result<Answer, Absence>>>;

impl Survey {
    /// Returns whether a server reports the group as deleted and no server is running it.
    pub(crate) fn is_deleted(&self) -> bool {
        self.answers().any(|(_, answer)| answer.is_deleted)
            && self.answers().all(|(_, answer)| answer.active().is_none())
    }

    /// Queries the servers. Fails only if the arguments or credentials are unusable.
    pub(crate) fn take(target: &Target, scope: Scope) -> Result<Self, Failure> {
        Self::take_with(target, scope, &[])
    }

    /// Like [`Survey::take`], but also tries the addresses of servers that were members in an earlier survey.
    pub(crate) fn take_with(target: &Target, scope: Scope, earlier: &[Member]) -> Result<Self, Failure> {
        let (cluster, credentials) = credentials(target)?;
        let inquiry = Inquiry { credentials, group: GroupId(target.group), scope, timeout: timeout(target) };
        let began = Instant::now();
        let results = inquiry.ask_all(target, earlier)?;

        let message = format!("no response within {} ms", began.elapsed().as_millis());
        let silent = Absence { cause: ConnectFailure::Silent, message };
        let results = results.into_iter().map(|(address, result)| (address, result.unwrap_or(Err(silent.clone()))));
        let has_credentials = target.secret_file.is_some() || target.tls_certificate.is_some();
        let survey = Self::of(cluster, inquiry.group, &target.address, scope, results.collect());
        let mut survey = Self { has_credentials, ..survey };
        if matches!(scope, Scope::Groups | Scope::Everything) {
            other_groups::add(&mut survey, &Inquiry { scope: Scope::Members, ..inquiry })?;
        }
        Ok(survey)
    }

    /// Builds the survey of another group in the same cluster.
    fn of_other_group(&self, group: GroupId, results: Vec<(String, Result<Answer, Absence>)>) -> Self {
        let survey = Self::of(self.cluster.clone(), group, &[], Scope::Members, results);
        Self { has_credentials: self.has_credentials, ..survey }
    }

    /// `named` lists the addresses that the user specified.
    fn of(
        cluster: String,
        group: GroupId,
        named: &[String],
        scope: Scope,
        results: Vec<(String, Result<Answer, Absence>)>,
    ) -> Self {
        let answers = || results.iter().filter_map(|(address, result)| Some((address, result.as_ref().ok()?)));
        let bootstrapped = answers().filter_map(|(_, answer)| Some((answer.group.as_ref()?, answer.configuration()?)));
        let latest = bootstrapped
            .max_by_key(|(status, _)| (has_leader(status), status.term, status.commit_index, status.last_index));
        let configuration = latest.map(|(_, configuration)| configuration.clone()).filter(|_| scope != Scope::Named);
        let current = latest.filter(|(status, _)| scope != Scope::Named && !status.is_superseded());
        let lineage = current.and_then(|(status, _)| status.lineage);

        let members = configuration.iter().flat_map(|configuration| &configuration.members);
        let mut servers: Vec<_> = members.map(|member| find(member, &results)).collect();
        let mut other_addresses = Vec::new();
        for (address, result) in &results {
            let is_named = named.contains(address);
            let is_listed = servers.iter().any(|asked| asked.address == *address);
            let mut listed = servers.iter().filter_map(QueriedServer::answer);
            match result {
                Ok(answer) if listed.any(|other| other.is_from_same_server(answer)) => {
                    other_addresses.extend((is_named && !is_listed).then(|| (address.clone(), Some(answer.server.id))));
                }
                Err(_) if configuration.is_some() && (is_listed || !is_named) => {}
                Err(Absence { cause: ConnectFailure::NotListening, .. }) if configuration.is_some() => {
                    other_addresses.push((address.clone(), None));
                }
                _ => servers.push(QueriedServer { address: address.clone(), member: None, result: result.clone() }),
            }
        }

        let (has_credentials, others, unlisted) = Default::default();
        let ids = configuration.iter().flat_map(|configuration| {
            configuration.vacancies.iter().map(|vacancy| vacancy.id).chain([configuration.highest_id()])
        });
        let highest_id = ids.fold(ServerId(0), ServerId::max);
        Self {
            cluster,
            group,
            configuration,
            lineage,
            servers,
            other_addresses,
            has_credentials,
            others,
            highest_id,
            unlisted,
        }
    }

    /// The servers that responded.
    pub(crate) fn answers(&self) -> impl Iterator<Item = (&QueriedServer, &Answer)> {
        self.servers.iter().filter_map(|asked| Some((asked, asked.answer()?)))
    }

    /// Returns the most authoritative member and its status: the leader, otherwise a follower that knows the leader,
    /// otherwise the member with the highest term.
    pub(crate) fn best_informed(&self) -> Option<(&QueriedServer, &GroupStatus)> {
        let members = self.answers().filter(|(asked, _)| asked.member.is_some() || self.configuration.is_none());
        let active = members.filter_map(|(asked, answer)| Some((asked, answer.active()?)));
        active.max_by_key(|(_, status)| (status.leader.is_some(), status.term, status.role == Role::Leader))
    }

    pub(crate) fn leader(&self) -> Option<ServerId> {
        self.best_informed()?.1.leader
    }

    /// Returns whether the server's lineage for the group differs from the survey's.
    pub(crate) fn has_other_lineage(&self, asked: &QueriedServer) -> bool {
        let own = asked.answer().and_then(|answer| answer.group.as_ref()?.lineage);
        own.zip(self.lineage).is_some_and(|(own, shown)| own != shown)
    }

    /// Returns whether a server with another lineage knows of a leader in that lineage.
    pub(crate) fn has_rival_leader(&self) -> bool {
        self.answers()
            .any(|(asked, answer)| self.has_other_lineage(asked) && answer.group.as_ref().is_some_and(has_leader))
    }

    /// Returns whether any responding server has heard from server `id` recently.
    pub(crate) fn is_heard(&self, id: ServerId) -> bool {
        self.answers().any(|(_, answer)| answer.health.heard_peers.contains(&id))
    }
}

/// Finds a member's result, preferring its configured address over one that the user specified.
fn find(member: &Member, results: &[(String, Result<Answer, Absence>)]) -> QueriedServer {
    // At any other address, a server with the same ID may belong to another lineage.
    let is_member = |address: &String, result: &Result<Answer, _>| {
        let is_recognized = |answer: &Answer| *address == member.address || answer.server.identity == member.identity;
        result.as_ref().is_ok_and(|answer| answer.server.id == member.id && is_recognized(answer))
    };
    let rank = |(address, result): &&(String, _)| (is_member(address, result), *address == member.address);
    let (address, result) = results.iter().max_by_key(rank).expect("a server reported this member");
    let absent = |cause, message| (member.address.clone(), Err(Absence { cause, message }));
    let (address, result) = match result {
        _ if is_member(address, result) => (address.clone(), result.clone()),
        _ if *address != member.address => absent(ConnectFailure::Other, "it was not queried".into()),
        Ok(other) => absent(ConnectFailure::Refused, format!("this address belongs to server {}", other.server.id)),
        Err(absence) => absent(absence.cause, absence.message.clone()),
    };
    QueriedServer { address, member: Some(member.clone()), result }
}

/// The timeout for one server's response.
pub(crate) fn timeout(target: &Target) -> Duration {
    target.timeout.unwrap_or(DEFAULT_TIMEOUT)
}

/// Returns the cluster name and the operator credentials.
pub(crate) fn credentials(target: &Target) -> Result<(String, Credentials), Failure> {
    let Some(cluster) = target.cluster.clone().filter(|_| !target.address.is_empty()) else {
        return Err(Failure::usage(
            "specify --address HOST:PORT and --cluster NAME, plus --secret-file FILE if the cluster has a secret. \
             Alternatively, set RAFT_ADDRESS, RAFT_CLUSTER and RAFT_SECRET_FILE",
        ));
    };

    let mut credentials = Credentials::new(&cluster);
    for (key, value) in [
        ("secret_file", &target.secret_file),
        ("tls_ca", &target.tls_ca),
        ("tls_certificate", &target.tls_certificate),
        ("tls_key", &target.tls_key),
        ("tls_identity", &target.tls_identity),
        ("plaintext", &target.plaintext),
    ] {
        value.iter().try_for_each(|value| credentials.set(key, value)).map_err(Failure::usage)?;
    }

    Ok((cluster, credentials))
}

/// The parameters of the query sent to every server.
#[derive(Clone)]
struct Inquiry {
    credentials: Credentials,
    group: GroupId,
    scope: Scope,
    timeout: Duration,
}

impl Inquiry {
    /// Queries the target's addresses, the `earlier` members, and the members that any of them report.
    fn ask_all(&self, target: &Target, earlier: &[Member]) -> Result<Results, Failure> {
        let (sender, receiver) = mpsc::channel();
        let (mut results, mut to_ask) = (Results::new(), target.address.clone());
        to_ask.extend(earlier.iter().map(|member| member.address.clone()));
        let (began, mut asked_at, mut first_took) = (Instant::now(), Instant::now(), None);

        loop {
            for address in to_ask.drain(..) {
                if results.len() < target.address.len() + MAX_ADDRESSES && !results.contains_key(&address) {
                    results.insert(address.clone(), None);
                    asked_at = Instant::now();
                    let (inquiry, sender) = (self.clone(), sender.clone());
                    thread::Builder::new().spawn(move || drop(sender.send((inquiry.ask(&address), address))))?;
                }
            }
            if results.values().all(Option::is_some) {
                return Ok(results);
            }

            let wait = match first_took.zip(self.grace_period(target, &results)) {
                Some((first_took, grace_period)) => self.timeout.min(grace_period + first_took),
                // Let the threads time out first, because they report a more precise error.
                None => self.timeout + GRACE_PERIOD,
            };
            let Ok((result, address)) = receiver.recv_timeout(wait.saturating_sub(asked_at.elapsed())) else {
                return Ok(results);
            };

            let result = result.map_or_else(|error| absence(error).map(Err), |answer| Ok(Ok(answer)))?;
            if let Ok(answer) = &result {
                first_took.get_or_insert(began.elapsed());
                let members = answer.configuration().into_iter().flat_map(|configuration| &configuration.members);
                let others = members.filter(|member| member.id != answer.server.id && self.scope != Scope::Named);
                to_ask.extend(others.map(|member| member.address.clone()));
            }
            results.insert(address, Some(result));
        }
    }

    /// Returns how long to wait for the pending queries, or `None` if one of them needs the full timeout.
    fn grace_period(&self, target: &Target, results: &Results) -> Option<Duration> {
        if is_answer_likely(results) {
            return None;
        }
        if self.scope == Scope::Reachable {
            return Some(GRACE_PERIOD);
        }

        let configurations = || results.values().flatten().flatten().filter_map(Answer::configuration);
        let is_of_member =
            |address: &String| configurations().flat_map(|it| &it.members).any(|it| it.address == *address);
        let named: Vec<_> =
            target.address.iter().filter(|address| matches!(results.get(*address), Some(None))).collect();
        let grace_period = if named.is_empty() { GRACE_PERIOD } else { NAMED_GRACE_PERIOD };
        (target.timeout.is_none() && named.into_iter().all(is_of_member)).then_some(grace_period)
    }

    fn ask(&self, address: &str) -> Result<Answer, OperatorError> {
        let began = Instant::now();
        let left = || self.timeout.saturating_sub(began.elapsed());
        let mut operator = Operator::connect(address, &self.credentials, left())?;
        let report = self.settled_status(&mut operator, left())?;

        let status = operator.group_status(self.group, left());
        let is_deleted = matches!(status, Err(OperatorError::NotApplied(NotApplied::Deleted)));
        let group = match status {
            Err(OperatorError::NotApplied(NotApplied::InvalidState(_) | NotApplied::Deleted)) => None,
            status => Some(status?),
        };

        let wants_all = matches!(self.scope, Scope::Events | Scope::Everything);
        let leads = group.as_ref().is_some_and(|status| status.role == Role::Leader);
        Ok(Answer {
            server: report.server,
            groups: report.groups.into(),
            group,
            health: operator.health(left())?,
            settings: operator.settings(left())?.into(),
            events: operator.events(self.group, if wants_all { LogLevel::Info } else { LogLevel::Warning }, left())?,
            metrics: if wants_all || leads { operator.metrics(self.group, left())? } else { Vec::new() },
            inactive: operator.inactive_groups(left())?.into(),
            is_deleted,
        })
    }

    /// Queries a server's status, and repeats the query for up to [`LOADING_TIME`] while a group is loading its state.
    fn settled_status(&self, operator: &mut Operator, timeout: Duration) -> Result<ServerReport, OperatorError> {
        let began = Instant::now();
        let is_loading =
            |group: &GroupSummary| matches!(group.health, MemberHealth::Restoring | MemberHealth::CatchingUp);
        loop {
            let report = operator.server_status(timeout)?;
            if !report.groups.iter().any(is_loading) || began.elapsed() >= LOADING_TIME.min(timeout / 4) {
                return Ok(report);
            }
            thread::sleep(LOADING_TIME / 20);
        }
    }
}

/// Returns whether a pending query is worth waiting for: either a member has heard from that server recently, or no
/// active member has responded yet.
fn is_answer_likely(results: &Results) -> bool {
    let answers = results.values().flatten().flatten();
    let active: Vec<_> = answers.filter(|answer| answer.active().is_some()).collect();
    let hears_awaited = |answer: &&Answer| {
        let heard = answer.health.heard_peers.iter().filter_map(|&id| answer.configuration()?.member(id));
        heard.into_iter().any(|member| matches!(results.get(&member.address), Some(None)))
    };
    active.is_empty() || active.iter().any(hears_awaited)
}

/// Converts an error to the reason for a server's absence. Fails if the user's credentials are unusable.
fn absence(error: OperatorError) -> Result<Absence, Failure> {
    Ok(match error {
        OperatorError::Credentials(error) => return Err(Failure::usage(error)),
        OperatorError::NoConnection { cause, message, .. } => Absence { cause, message },
        OperatorError::Unknown(_) => Absence { cause: ConnectFailure::Silent, message: "it stopped responding".into() },
        other => Absence { cause: ConnectFailure::Other, message: other.to_string() },
    })
}

/// Whether a server follows a leader. A group that has stopped still reports its last one.
pub(crate) fn has_leader(status: &GroupStatus) -> bool {
    status.leader.is_some() && status.stopped.is_none()
}
