"""The running digest, and the detection of edited commands through consistency checks."""

from __future__ import annotations

import functools
import re
import signal
import sys
from collections.abc import Callable

import msgspec
import pytest
import raft_engine
from cluster import SECONDS, Process, until
from raft_engine import Dict, Lock, RaftError, Rejected, Replicated, command, query, recover, testing
from raft_engine.operator import Operator
from raft_engine.replicated._command import command_bytes

from .test_replicated import close_without_snapshot, copy_of, open_shop


class Shop(Replicated):
    orders: Dict[str, int]
    nightly: Lock

    @command
    def order(self, name: str, count: int) -> None:
        self.orders[name] = count

    @command
    def act(self, what: str, detail: int) -> int:
        if what == "write":
            self.orders["key"] = detail
        elif what == "timer":
            self.after(1, self.order, "timer", detail)
        elif what == "reject":
            raise Rejected(f"reason {detail}")
        elif what == "reject with code":
            raise Rejected("reason", detail)
        elif what == "fail":
            self.orders["key"] = detail
            raise (ValueError if detail else KeyError)(detail)
        return detail if what == "return" else 0

    @query
    def count(self) -> int:
        return len(self.orders)


class Edited(Shop):
    @command
    def order(self, name: str, count: int) -> None:
        if count > 5:
            raise Rejected("at most five")
        self.orders[name] = count


# ---- The running digest ----


def entry(revision: int, name: str, *arguments: object) -> raft_engine.Command:
    """Return a command, or a tick if the name is empty. Revisions are one second apart."""
    data = command_bytes(name, 1, msgspec.msgpack.encode(arguments)) if name else b""
    return raft_engine.Command(revision, 1, revision * 10**9, data, revision * 10**9, is_tick=not name, version=1)


def digest_after(*entries: raft_engine.Command) -> bytes:
    machine = Shop()._core.machine
    list(machine.apply(entries))
    return machine.digest()


ACTIONS = ("write", "timer", "return", "reject with code", "reject", "fail")
LOG = [
    *(entry(revision, "act", what, revision) for revision, what in enumerate(ACTIONS, 1)),
    entry(7, "nightly.take", 1, 1.0, "ann"),
    entry(9, ""),
    entry(10, "nightly.release", 1),
]


def test_the_digest_covers_outcomes_and_writes_but_not_the_text_of_errors():
    digests = {what: {digest_after(entry(1, "act", what, detail)) for detail in (0, 1)} for what in ACTIONS}
    assert [len(digests[what]) for what in ACTIONS] == [2, 2, 2, 2, 1, 1]
    assert digests["reject"] != digests["fail"]
    assert len({digest_after(entry(1, "nightly.take", 1, 1.0, name)) for name in ("ann", "bob")}) == 2


def test_the_digest_does_not_depend_on_batches_or_restore_points():
    for split in range(len(LOG) + 1):
        shop = Shop()
        list(shop._core.machine.apply(LOG[:split]))
        machine = copy_of(shop)._core.machine
        for command_ in LOG[split:]:
            list(machine.apply([command_]))
        assert machine.digest() == digest_after(*LOG), split


def test_the_digest_is_the_same_in_every_release():
    # Existing logs contain digests, so a change in how they are computed would stop every replica that replays one.
    assert digest_after(*LOG).hex() == "ee62cd2aec38e17c008c619256ecffec1c9503c4b67c3fac96792a1cae5ffde9"


def test_the_digest_does_not_read_the_state(monkeypatch):
    shop = Shop()
    shop.order("ann", 1)
    monkeypatch.setattr(Dict, "_capture", None)
    assert shop._core.machine.digest()


def test_a_snapshot_in_an_unknown_format_is_rejected(monkeypatch):
    shop, header = Shop(), msgspec.msgpack.encode(("", (5, 6)))
    monkeypatch.setattr(shop._core.machine, "snapshot", lambda: [b"raftobj0", bytes([len(header), 0, 0, 0]), header])
    with pytest.raises(ValueError, match="Start the server with the release that wrote it"):
        copy_of(shop)


def test_the_simulator_finds_a_faulty_restore_that_the_running_digest_misses(monkeypatch):
    monkeypatch.setattr(Dict, "_restore", lambda self, parts: None)
    report = testing.simulate(Shop, lambda shop, random: shop.order(str(random.random()), 1), seeds=range(20))
    assert report.difference is not None


# ---- Consistency checks ----


def is_checked(status: Callable[[], raft_engine.GroupStatus], index: int) -> bool:
    """Return whether a server has applied its whole log, including a check that was requested after `index`."""
    now = status()
    check = now.consistency_check
    return check is not None and check.index > index and now.applied_index == now.last_index


def test_checks_are_enabled_by_default_and_replay_compares_their_digests(cluster):
    addresses = cluster.addresses(1)
    shop = open_shop(cluster, Shop, 1, addresses)
    shop.order("ann", 9, timeout=SECONDS)
    last = shop.node.status().last_index
    shop.act("return", 0)  # The order may have been checked already, so cause another check.
    until(lambda: is_checked(shop.node.status, last), "an automatic check")
    close_without_snapshot(shop)

    directory = cluster.directory / "1"
    with pytest.raises(raft_engine.StoppedError, match="revision"):
        testing.replay(directory, Edited)
    with pytest.raises(raft_engine.StoppedError, match="revision"):
        open_shop(cluster, Edited, 1, addresses)

    testing.determinism_check(Shop, directory, hash_seeds=[1])
    assert dict(testing.replay(directory, Shop).orders) == {"ann": 9}
    assert dict(open_shop(cluster, Shop, 1, addresses).orders) == {"ann": 9}


def test_a_determinism_check_does_not_pass_without_running_a_command(cluster):
    shop = open_shop(cluster, Shop, 1, cluster.addresses(1))
    shop.order("ann", 9, timeout=SECONDS)
    shop.close()

    with pytest.raises(ValueError, match="no commands"):
        testing.determinism_check(Shop, cluster.directory / "1", hash_seeds=[1])


def test_an_override_accepts_the_replayed_state_in_a_new_lineage_and_keeps_the_original(cluster):
    addresses = cluster.addresses(1)
    shop = open_shop(cluster, Shop, 1, addresses)
    shop.order("ann", 9, timeout=SECONDS)
    last, lineage = shop.node.status().last_index, shop.lineage
    shop.order("bob", 2)
    until(lambda: is_checked(shop.node.status, last), "an automatic check")
    close_without_snapshot(shop)

    directory = cluster.directory / "1"
    (group,) = recover.inspect(directory).groups
    position = (group.last_term, group.last_index)
    recover.recover(directory, cluster="shop", server=1, group=1, last=position, accept_replayed_state=True)

    edited = open_shop(cluster, Edited, 1, addresses)
    edited.order("eve", 1, timeout=SECONDS)
    assert dict(edited.orders) == {"bob": 2, "eve": 1}
    assert edited.lineage != lineage

    (original,) = directory.glob("original-*")
    assert dict(testing.replay(original, Shop).orders) == {"ann": 9, "bob": 2}


@pytest.mark.parametrize(("servers", "has_witness"), [(1, False), (3, False), (2, True)])
def test_an_unversioned_edit_is_detected_after_sigkill_and_can_be_rolled_back(cluster, servers, has_witness):
    (cluster.directory / "shop.py").write_text(
        f"import sys\nsys.path[:0] = {sys.path!r}\nfrom {__name__} import Edited, Shop\n"
    )
    addresses, ports = cluster.addresses(servers + has_witness), cluster.addresses(servers)
    if has_witness:
        file = cluster.directory / "witness.conf"
        file.write_text(f"cluster=shop\nid=3\nlisten={addresses[3]}\ndata_dir={cluster.directory / 'witness'}")
        Process(cluster, "witness", sys.executable, "-m", "raft_engine", "witness", file)

    def start(kind: str) -> list[Process]:
        common = [sys.executable, "-m", "raft_engine", "serve", f"shop:{kind}", "--cluster", "shop"]
        common += ["--members", ",".join(addresses.values()), "--set", "segment_bytes=1048576"]
        own = {id: ["--id", id, "--data-dir", f"shop-{id}", "--client-listen", ports[id]] for id in ports}
        return [Process(cluster, f"{kind}-{id}", *common, *own[id]) for id in ports]

    members = start("Shop")
    with raft_engine.connect(Shop, ports.values()) as shop:
        for count in range(1, 11):
            shop.order(f"customer {count}", count, timeout=SECONDS)

        operators = [Operator(addresses[id], cluster="shop") for id in ports]
        last = max(operator.group_status().last_index for operator in operators)
        shop.act("return", 0)  # The orders may have been checked already, so cause another check.
        until(lambda: all(is_checked(operator.group_status, last) for operator in operators), "a completed check")
    for member in members:
        member.end(signal.SIGKILL)

    # Once the others have stopped, the last server may be unable to learn that the check result is committed.
    members = start("Edited")
    until(lambda: sum(member.poll() == 1 for member in members) >= (servers + 1) // 2, "the servers to stop")
    for member in members:
        if member.end(signal.SIGTERM) == 1:
            assert re.search("^error: .*revision", member.log(), re.MULTILINE)

    start("Shop")
    for id, port in ports.items():
        with raft_engine.connect(Shop, [port]) as shop:
            assert shop.count(timeout=SECONDS) == 10
        operator = until(functools.partial(Operator, addresses[id], cluster="shop"), "the server", despite=RaftError)
        until(functools.partial(is_checked, operator.group_status, last), "the server to pass the check")


@pytest.mark.parametrize("on_divergence", ["stop", "resync"])
def test_a_canary_that_differs_from_the_majority_does_not_keep_its_state(cluster, on_divergence):
    addresses = cluster.addresses(3)
    first, _ = (open_shop(cluster, Shop, id, addresses) for id in (1, 2))
    canary = open_shop(cluster, Edited, 3, addresses, on_divergence=on_divergence)
    first.order("ann", 9, timeout=SECONDS)

    if on_divergence == "resync":
        until(lambda: "ann" in canary.orders, "the majority's state")
        return

    assert "revision" in until(lambda: canary.node.status().stopped, "the canary to stop")
    canary.close()
    with pytest.raises(raft_engine.StoppedError, match="revision"):
        testing.replay(cluster.directory / "3", Edited)
    assert dict(testing.replay(cluster.directory / "3", Shop).orders) == {"ann": 9}
