//! Named servers: how they form a group, and how an empty one replaces a member.

use super::*;
use crate::driver::Founder;
use crate::types::{Configuration, MemberChange, MemberRole, ServerName};

const AFTER_MS: u64 = 3_000;
/// A replacement that is due is done within this time.
const SOON_MS: u64 = 2_000;

fn name(place: u64) -> ServerName {
    ServerName::new(&format!("shop-{place}")).unwrap()
}

impl Cluster {
    /// No server runs yet. Servers will have so many founders.
    fn of_places(places: u64) -> Self {
        let mut cluster = Self::new(1);
        cluster.kill(1);
        cluster.files.clear();
        let founder =
            |place| Founder { name: name(place), address: format!("shop-{place}:1"), context: vec![place as u8] };
        let settings = cluster.settings.get_mut(&1).unwrap();
        settings.founders = (1..=places).map(founder).collect();
        settings.replace_after = Some(Duration::from_millis(AFTER_MS));
        cluster.names = (1..=places).map(|place| (format!("shop-{place}:1"), 0)).collect();
        cluster
    }

    /// A group whose founders have their places as ids. Server 1 leads.
    fn founded(places: u64) -> Self {
        let mut cluster = Self::of_places(places);
        (1..=places).for_each(|place| cluster.start_at(place, place));
        cluster.until_led();
        cluster.make_leader(1);
        cluster
    }

    fn make_leader(&mut self, id: u64) {
        let request = Request::TransferLeadership { to: Some(ServerId(id)), give_up_after: Duration::from_secs(1) };
        self.ask_leader(request);
        assert_eq!(self.leader(), Some(id));
    }

    fn ask_leader(&mut self, request: Request) -> End {
        self.last_tag += 1;
        let (leader, ticket) = (self.leader().unwrap(), Ticket(self.last_tag));
        self.handle(leader, Event::Request { group: GROUP, ticket, request });
        self.pass(200);
        self.end_of(leader, ticket.0).expect("an end").clone()
    }

    /// Starts a server under the name of a place, whose address leads to it from now on. A new directory draws `server` as its id.
    fn start_at(&mut self, place: u64, server: u64) {
        let files = self.files.entry(server).or_default();
        let id = Driver::id_in(files).unwrap().unwrap_or(ServerId(server));
        let settings = Settings { name: Some(name(place)), ..self.settings[&1].clone() };
        let me = Me { cluster: ClusterId::new("test").unwrap(), id };
        self.servers.insert(server, Server::new(Driver::open(settings, me, files, [server as u8; 32]).unwrap()));
        self.names.insert(format!("shop-{place}:1"), server);
        for group in self.group_ids() {
            self.handle(server, Event::StartGroup { group, how: StartHow::Restart, applied: 0 });
        }
    }

    fn lose_volume(&mut self, place: u64, new: u64) {
        self.kill(self.names[&format!("shop-{place}:1")]);
        self.start_at(place, new);
    }

    fn known_members(&mut self, server: u64) -> Option<std::sync::Arc<Configuration>> {
        self.driver(server).group_status(GROUP).unwrap().configuration
    }

    /// The voters and the learners that a server knows.
    fn seats(&mut self, server: u64) -> [Vec<u64>; 2] {
        let configuration = self.known_members(server).expect("a formed group");
        let of = |role| configuration.members.iter().filter(|it| it.role == role).map(|it| it.id.0).collect();
        [of(MemberRole::Voter), of(MemberRole::Learner)]
    }

    /// Waits until the leader has added a learner. Nothing reaches it from then on, so it does not catch up.
    fn hold_learner(&mut self, leader: u64, learner: u64) {
        for _ in 0..AFTER_MS {
            if self.seats(leader)[1] == [learner] {
                return self.held.extend(self.files.keys().map(|&from| (from, learner)));
            }
            self.pass(5);
        }
        panic!("server {learner} was not added");
    }

    fn own_id(&mut self, server: u64) -> u64 {
        self.driver(server).server_status().id.0
    }
}

#[test]
fn an_empty_server_replaces_its_namesake_in_its_time() {
    let mut cluster = Cluster::founded(3);
    cluster.propose_one(1, b"kept");
    cluster.pass(100);
    cluster.lose_volume(3, 13);
    cluster.pass(AFTER_MS - 200);
    assert_eq!(cluster.seats(1), [vec![1, 2, 3], vec![]]);
    assert_eq!(cluster.known_members(13), None, "it gets nothing before it is added");
    cluster.pass(SOON_MS);
    assert_eq!(cluster.seats(13), [vec![1, 2, 13], vec![]]);
    assert_eq!(cluster.applied(13), [b"kept"]);
    let successor = cluster.known_members(1).unwrap().member(ServerId(13)).unwrap().clone();
    assert_eq!((successor.name, &*successor.address, successor.context), (Some(name(3)), "shop-3:1", vec![3]));
}

#[test]
fn a_member_that_answers_is_never_replaced() {
    let mut cluster = Cluster::founded(3);
    cluster.start_at(3, 13);
    cluster.pass(3 * AFTER_MS);
    assert_eq!(cluster.seats(1), [vec![1, 2, 3], vec![]]);
}

#[test]
fn a_member_that_only_asks_for_votes_is_not_replaced() {
    let mut cluster = Cluster::founded(3);
    cluster.held.insert((1, 3));
    cluster.start_at(3, 13);
    cluster.pass(3 * AFTER_MS);
    assert_eq!(cluster.seats(1), [vec![1, 2, 3], vec![]]);
}

#[test]
fn a_new_leader_counts_the_silence_anew() {
    let mut cluster = Cluster::founded(3);
    cluster.lose_volume(3, 13);
    cluster.pass(AFTER_MS - 500);
    cluster.make_leader(2);
    cluster.pass(AFTER_MS - 500);
    assert_eq!(cluster.seats(2), [vec![1, 2, 3], vec![]]);
    cluster.pass(SOON_MS);
    assert_eq!(cluster.seats(2), [vec![1, 2, 13], vec![]]);
}

#[test]
fn a_sign_of_the_predecessor_cancels_its_replacement() {
    let mut cluster = Cluster::founded(3);
    cluster.held.extend([(3, 1), (3, 2)]);
    cluster.start_at(3, 13);
    cluster.hold_learner(1, 13);
    cluster.held.clear();
    cluster.pass(2 * AFTER_MS);
    assert_eq!(cluster.seats(13), [vec![1, 2, 3], vec![13]], "it has caught up, and gets no vote");
    cluster.kill(13);
    cluster.pass(AFTER_MS + SOON_MS);
    assert_eq!(cluster.seats(1), [vec![1, 2, 3], vec![]]);
}

#[test]
fn a_successor_gets_no_vote_before_it_has_caught_up() {
    let mut cluster = Cluster::founded(3);
    cluster.lose_volume(3, 13);
    cluster.hold_learner(1, 13);
    cluster.pass(2 * AFTER_MS);
    assert_eq!(cluster.seats(1), [vec![1, 2, 3], vec![13]]);
    // It loses its volume, too.
    cluster.lose_volume(3, 23);
    cluster.pass(SOON_MS);
    assert_eq!(cluster.seats(1), [vec![1, 2, 23], vec![]]);
}

#[test]
fn one_replacement_runs_at_a_time_and_the_lower_id_first() {
    let mut cluster = Cluster::founded(5);
    cluster.lose_volume(4, 24);
    cluster.pass(500);
    cluster.lose_volume(5, 15);
    cluster.hold_learner(1, 15);
    cluster.pass(AFTER_MS - 500);
    assert_eq!(cluster.seats(1), [vec![1, 2, 3, 4, 5], vec![15]]);
    cluster.held.clear();
    cluster.pass(2 * SOON_MS);
    assert_eq!(cluster.seats(1), [vec![1, 2, 3, 15, 24], vec![]]);
}

#[test]
fn no_replacement_begins_while_the_others_lag() {
    let mut cluster = Cluster::founded(3);
    cluster.lose_volume(3, 13);
    cluster.pass(AFTER_MS - 300);
    cluster.held.insert((2, 1));
    cluster.pass(SOON_MS);
    assert_eq!(cluster.seats(1), [vec![1, 2, 3], vec![]]);
}

#[test]
fn without_the_setting_no_member_is_replaced() {
    let mut cluster = Cluster::of_places(3);
    cluster.settings.get_mut(&1).unwrap().replace_after = None;
    (1..=3).for_each(|place| cluster.start_at(place, place));
    cluster.until_led();
    cluster.make_leader(1);
    cluster.lose_volume(3, 13);
    cluster.pass(40_000);
    assert_eq!(cluster.seats(1), [vec![1, 2, 3], vec![]]);
    assert!(cluster.driver(13).group_status(GROUP).unwrap().not_formed.unwrap().contains("by hand"));

    let (id, address) = (ServerId(13), "shop-3:1".to_owned());
    let add = MemberChange::Add { id, role: MemberRole::Voter, priority: 1, address, context: Vec::new() };
    let change = |changes| Request::ChangeMembers { changes, give_up_after: Duration::from_secs(9) };
    assert!(
        format!("{:?}", cluster.ask_leader(change(vec![add.clone()])))
            .contains("two voters would have the name shop-3")
    );
    let request = change(vec![add, MemberChange::Remove { id: ServerId(3) }]);
    cluster.handle(1, Event::Request { group: GROUP, ticket: Ticket(1_000), request });
    cluster.pass(SOON_MS);
    assert_eq!(cluster.seats(13), [vec![1, 2, 13], vec![]]);
}

#[test]
fn an_id_that_is_too_low_is_raised_for_good() {
    let mut cluster = Cluster::of_places(3);
    [(1, 11), (2, 12), (3, 13)].into_iter().for_each(|(place, id)| cluster.start_at(place, id));
    cluster.until_led();
    cluster.lose_volume(3, 3);
    cluster.pass(AFTER_MS + 2 * SOON_MS);
    assert_eq!(cluster.seats(3), [vec![11, 12, (1 << 20) + 3], vec![]]);
    cluster.kill(3);
    cluster.start_at(3, 3);
    assert_eq!(cluster.own_id(3), (1 << 20) + 3);
}

#[test]
fn a_removed_server_with_data_never_asks() {
    let mut cluster = Cluster::founded(3);
    cluster.lose_volume(3, 13);
    cluster.pass(AFTER_MS + SOON_MS);
    cluster.kill(13);
    cluster.start_at(3, 3);
    cluster.pass(3 * AFTER_MS);
    assert_eq!((cluster.seats(1), cluster.own_id(3)), ([vec![1, 2, 13], vec![]], 3));
}

#[test]
fn empty_servers_form_no_group_while_a_founder_has_it() {
    for (kept, is_down) in [(1, false), (3, false), (1, true), (3, true)] {
        let mut cluster = Cluster::founded(3);
        let lost: Vec<_> = (1..=3).filter(|&place| place != kept).collect();
        (1..=3).filter(|&place| place != kept || is_down).for_each(|place| cluster.kill(place));
        lost.iter().for_each(|&place| cluster.start_at(place, 10 + place));
        cluster.pass(3 * AFTER_MS);
        assert!(lost.iter().all(|place| cluster.known_members(10 + place).is_none()), "{kept} {is_down}");
    }
}

#[test]
fn a_server_that_has_heard_of_the_group_forms_no_other() {
    let mut cluster = Cluster::founded(3);
    for place in [2, 3, 1] {
        cluster.lose_volume(place, 10 + place);
        cluster.pass(500);
    }
    cluster.pass(3 * AFTER_MS);
    assert!([11, 12, 13].into_iter().all(|server| cluster.known_members(server).is_none()));
}

#[test]
fn two_makers_never_form_two_groups() {
    let mut cluster = Cluster::of_places(3);
    (1..=3).for_each(|place| cluster.start_at(place, place));
    while cluster.known_members(1).is_none() {
        if !cluster.deliver_one() {
            cluster.now = cluster.now + Duration::from_millis(5);
        }
    }
    // Only the maker has entry 1. It is cut off, its name passes on, and server 2 restarts.
    cluster.held.extend([(1, 2), (1, 3), (11, 2)]);
    cluster.kill(2);
    cluster.start_at(2, 2);
    cluster.break_streams(1, 3);
    cluster.held.remove(&(11, 2));
    cluster.start_at(1, 11);
    while cluster.known_members(11).is_none() {
        assert!(cluster.now < Time(0) + Duration::from_secs(60), "the second maker made no entry 1");
        if !cluster.deliver_one() {
            cluster.now = cluster.now + Duration::from_millis(5);
        }
    }
    // Server 2 has not got it, restarts again, and finds the first maker.
    cluster.kill(2);
    cluster.held = BTreeSet::from([(11, 2), (3, 2), (1, 3)]);
    cluster.names.insert("shop-1:1".into(), 1);
    cluster.start_at(2, 2);
    cluster.pass(AFTER_MS);
    assert_eq!(cluster.known_members(2), None);
    assert_ne!(cluster.own_id(2), 2, "the first entry 1 does not name it any more");
}

#[test]
fn a_maker_that_lost_its_address_keeps_no_founder_busy() {
    let mut cluster = Cluster::of_places(3);
    (1..=2).for_each(|place| cluster.start_at(place, place));
    cluster.pass(SOON_MS);
    // Server 1 still runs, and dials.
    cluster.start_at(1, 11);
    cluster.break_streams(1, 2);
    cluster.pass(SOON_MS);
    let id = cluster.own_id(2);
    cluster.pass(SOON_MS);
    assert_eq!(cluster.own_id(2), id);
    cluster.start_at(3, 3);
    cluster.pass(SOON_MS);
    assert_eq!(cluster.seats(11)[0].len(), 3);
}

#[test]
fn a_passing_maker_does_not_keep_a_new_group_from_forming() {
    let mut cluster = Cluster::founded(3);
    let group = GroupId(GROUP.0 + 1);
    cluster.groups = 2;
    cluster.handle(2, Event::StartGroup { group, how: StartHow::Restart, applied: 0 });
    // The volume of the maker is away, and comes back before it is replaced.
    cluster.lose_volume(1, 11);
    cluster.pass(SOON_MS);
    cluster.lose_volume(1, 1);
    cluster.handle(3, Event::StartGroup { group, how: StartHow::Restart, applied: 0 });
    cluster.pass(2 * SOON_MS);
    assert!(cluster.leader_of(group).is_some());
}

#[test]
fn the_former_ids_of_a_founder_are_not_dialled_for_ever() {
    let mut cluster = Cluster::of_places(3);
    (1..=2).for_each(|place| cluster.start_at(place, place));
    cluster.pass(SOON_MS);
    for new in 12..20 {
        cluster.pass(5);
        cluster.lose_volume(2, new);
    }
    cluster.pass(SOON_MS);
    cluster.servers.get_mut(&1).unwrap().dialled.clear();
    cluster.pass(SOON_MS);
    assert!(!cluster.servers[&1].dialled.contains(&"shop-2:1".to_owned()));
}

#[test]
fn founders_with_other_lists_form_no_group() {
    let mut cluster = Cluster::of_places(2);
    cluster.start_at(1, 1);
    cluster.settings.get_mut(&1).unwrap().founders[0].context = vec![9];
    cluster.start_at(2, 2);
    cluster.pass(SOON_MS);
    for server in [1, 2] {
        assert!(
            cluster.driver(server).group_status(GROUP).unwrap().not_formed.unwrap().contains("different `founders`")
        );
    }
}

#[test]
fn a_directory_under_another_name_is_refused() {
    let mut cluster = Cluster::founded(3);
    cluster.kill(3);
    cluster.start_at(4, 3);
    cluster.pass(SOON_MS);
    assert_eq!(cluster.driver(3).server_status().connected_peers, []);
    assert!(cluster.servers[&3].notices.iter().any(|notice| notice.to_string().contains("another name")));
}

#[test]
fn a_server_whose_machine_was_lost_is_dialled_again_at_once() {
    let mut cluster = Cluster::founded(3);
    // Its peers get no end of their connections.
    cluster.streams.retain(|stream| stream.ends.iter().all(|(server, _)| *server != 3));
    cluster.start_at(3, 3);
    cluster.propose_one(1, b"later");
    cluster.pass(100);
    assert_eq!(cluster.applied(3), [b"later"]);
}
