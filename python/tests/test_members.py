"""Membership changes and leadership transfers, with several servers in one process."""

from __future__ import annotations

import asyncio

import pytest
import raft_engine
from cluster import SECONDS, until
from raft_engine import AddMember, MemberRole, RemoveMember, SetSettings
from support import SETTINGS, Journal, find_leader


class Members:
    """A group of two servers, and addresses for two more."""

    def __init__(self, cluster):
        self.cluster = cluster
        self.addresses = cluster.addresses(4)
        self.machines = {}
        self.nodes = {}
        for id in (1, 2):
            self.start(id)

    def start(self, id):
        """Start a server. Servers 1 and 2 bootstrap the group, the others join it."""
        is_initial_member = id <= 2
        initial_members = [raft_engine.Member(each, self.addresses[each], priority=3 - each) for each in (1, 2)]
        self.machines[id] = Journal()
        config = raft_engine.Config(
            cluster="test",
            id=id,
            data_dir=self.cluster.directory / str(id),
            listen=self.addresses[id],
            members=initial_members if is_initial_member else None,
            group_settings=raft_engine.GroupSettings(lease=0.2) if is_initial_member else None,
            join=None if is_initial_member else ["127.0.0.1:1", self.addresses[1], self.addresses[2]],
            settings=SETTINGS | {"election_timeout_ms": 1000},
        )
        self.nodes[id] = self.cluster.enter_context(raft_engine.Node(self.machines[id], config))

    def lead(self):
        return self.nodes[find_leader(self.nodes)]

    def change(self, *changes):
        """Request a membership change on the leader, retrying if the leader changes."""
        transient = (raft_engine.NotLeaderError, raft_engine.BusyError)
        return until(lambda: self.lead().change_members(changes, timeout=SECONDS), "the change", despite=transient)

    def assert_rejected(self, *changes):
        """Check that the leader rejects an invalid change."""
        with pytest.raises(raft_engine.InvalidRequestError):
            self.change(*changes)


@pytest.fixture
def group(cluster):
    return Members(cluster)


def test_a_server_joins_and_another_one_leaves(group):
    group.lead().propose_many([b"a", b"b"], timeout=SECONDS)
    group.start(3)
    assert group.nodes[3].status().role is raft_engine.Role.BOOTSTRAPPING
    group.change(AddMember(3, group.addresses[3], b"third", priority=7))
    revision = group.lead().propose(b"c", timeout=SECONDS).revision
    group.nodes[3].read_barrier(raft_engine.at_least(revision), SECONDS)
    assert group.machines[3].applied == [b"a", b"b", b"c"]

    status = group.nodes[3].status()
    assert [member.id for member in status.members] == [1, 2, 3]
    assert status.members[2] == raft_engine.Member(3, group.addresses[3], b"third", priority=7)
    assert (status.highest_id, status.change, status.outgoing_voters, status.removed) == (3, None, (), None)
    assert status.members[0].priority == 2

    gone = find_leader(group.nodes)
    group.change(RemoveMember(gone))
    until(lambda: group.nodes[gone].status().removed, "the removed server to notice it")
    until(lambda: any(each.kind is raft_engine.EventKind.REMOVED for each in group.machines[gone].events), "an event")
    group.nodes.pop(gone).close()
    revision = group.lead().propose(b"d", timeout=SECONDS).revision
    for id, node in group.nodes.items():
        node.read_barrier(raft_engine.at_least(revision), SECONDS)
        assert group.machines[id].applied == [b"a", b"b", b"c", b"d"]

    # A server that restarts with the same arguments resumes as a member.
    group.nodes.pop(3).close()
    group.start(3)
    group.nodes[3].read_barrier(raft_engine.at_least(revision), SECONDS)
    assert group.machines[3].applied == [b"a", b"b", b"c", b"d"]

    # So does one that was removed, once it is added again.
    group.start(gone)
    group.change(AddMember(gone, group.addresses[gone]))
    until(lambda: group.machines[gone].applied == [b"a", b"b", b"c", b"d"], "the returning server to catch up")


def test_a_leadership_transfer_loses_no_commands(group):
    leader = group.lead()
    first = next(id for id, node in group.nodes.items() if node is leader)
    leader.propose(b"a", timeout=SECONDS)

    leader.transfer_leadership(3 - first, timeout=SECONDS)
    assert leader.status().leader == 3 - first
    assert leader.status().transferring_to is None

    group.lead().propose(b"b", timeout=SECONDS)
    group.lead().transfer_leadership(timeout=SECONDS)
    assert group.lead() is leader
    assert leader.propose(b"c", timeout=SECONDS).result == b"3"

    with pytest.raises(raft_engine.InvalidRequestError):
        leader.transfer_leadership(77, timeout=SECONDS)
    with pytest.raises(raft_engine.NotLeaderError):
        group.nodes[3 - first].transfer_leadership(timeout=SECONDS)
    with pytest.raises(raft_engine.InvalidRequestError):
        leader.cancel_transfer(timeout=SECONDS)
    with pytest.raises(raft_engine.NotLeaderError):
        group.nodes[3 - first].cancel_transfer(timeout=SECONDS)


def test_invalid_changes_are_rejected(group):
    group.lead()
    group.assert_rejected(RemoveMember(9))
    group.assert_rejected(SetSettings(raft_engine.GroupSettings(lease=9.0)))
    with pytest.raises(TypeError):
        group.lead().change_members(["add"])
    with pytest.raises(ValueError):
        group.lead().change_members([RemoveMember(1)], timeout=-1.0)
    with pytest.raises(raft_engine.InvalidRequestError):
        group.lead().cancel_change(timeout=SECONDS)


def test_a_change_is_aborted_if_the_new_server_is_down(group):
    with pytest.raises(raft_engine.AbortedError) as caught:
        group.lead().change_members([AddMember(4, group.addresses[4])], timeout=2.0)
    assert caught.value.retriable


def test_leases_work_and_settings_can_be_changed(group):
    leader = group.lead()
    settings = leader.status().settings
    assert settings == raft_engine.GroupSettings(lease=0.2)
    revision = leader.propose(b"a", timeout=SECONDS).revision
    assert group.lead().read_barrier(raft_engine.LEASE, SECONDS) >= revision
    assert group.lead().query(b"a", raft_engine.LEASE, SECONDS) == b"1"
    group.change(SetSettings(raft_engine.GroupSettings(max_sessions=5)))
    assert group.lead().status().settings == raft_engine.GroupSettings(max_sessions=5)
    assert group.lead().query(b"a", raft_engine.LEASE, SECONDS) == b"1"


def test_the_wall_time_can_be_reset(group):
    group.change(raft_engine.ResetWallTime())
    group.lead().propose(b"a", timeout=SECONDS)
    assert group.lead().status().wall_time_fault is None


async def test_a_change_can_be_cancelled(group):
    group.lead().propose(b"a", timeout=SECONDS)
    group.start(3)
    leader = group.lead()
    learner = AddMember(3, group.addresses[3], role=MemberRole.LEARNER)
    assert await leader.aio.change_members([learner], timeout=SECONDS) > 0

    waits = asyncio.create_task(leader.aio.change_members([AddMember(4, group.addresses[4])]))
    await asyncio.sleep(0)  # Let the task submit its request.
    assert await leader.aio.cancel_change(SECONDS) > 0
    with pytest.raises(raft_engine.RequestCancelledError):
        await waits

    assert await leader.aio.transfer_leadership(timeout=SECONDS) is None
    status = until(
        lambda: (status := group.lead().status()).followers.get(3) and status, "the leader to hear from the learner"
    )
    assert status.members[2].role is MemberRole.LEARNER


def test_conflicting_start_arguments_are_rejected(group):
    server = group.nodes[1].server
    initial_members = [raft_engine.Member(1, group.addresses[1])]
    with pytest.raises(ValueError):
        server.start_group(Journal(), initial_members, 2, join=["127.0.0.1:1"])
    with pytest.raises(ValueError):
        server.start_group(Journal(), group=2, group_settings=raft_engine.GroupSettings(), join=["127.0.0.1:1"])
    with pytest.raises(ValueError):
        server.start_group(Journal(), [raft_engine.Member(1, "a:1", role=MemberRole.LEARNER)], 2)
