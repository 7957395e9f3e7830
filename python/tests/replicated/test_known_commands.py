"""A member does not propose a command that was added without a new version, because other members may lack it."""

import asyncio

import pytest
from cluster import SECONDS, until
from raft_engine import Lock, Rejected, command, testing

from .test_clients import connect
from .test_replicated import close_without_snapshot, open_shop, open_shops
from .test_versions import New, Old


class Careless(Old):
    nightly: Lock

    @command
    def clear(self) -> None:
        self.total = 0


class Corrected(Old):
    @command(version=2)
    def clear(self) -> None:
        self.total = 0


class Group:
    """Three members that have applied a command."""

    def __init__(self, cluster, kind):
        self.cluster, self.addresses = cluster, cluster.addresses(3)
        self.shops = open_shops(cluster, kind, self.addresses)
        self.check_all_are_running()

    def deploy(self, kind, *ids):
        """Stop these members, start them with another class, and return the first one."""
        for id in ids:
            self.shops[id].close()
        for id in ids:
            self.shops[id] = open_shop(self.cluster, kind, id, self.addresses, client_listen="127.0.0.1:0")
        return self.shops[ids[0]]

    def check_all_are_running(self):
        for shop in self.shops.values():
            shop.add(1, timeout=SECONDS)


@pytest.mark.parametrize("close", [Old.close, close_without_snapshot])
def test_an_unversioned_new_command_is_rejected_until_it_has_a_version(cluster, caplog, close):
    group = Group(cluster, Old)
    close(group.shops[1])

    for _ in range(2):  # A restart does not make the command known.
        shop = group.deploy(Careless, 1)
        with pytest.raises(Rejected, match=r"`clear`.*@command\(version=2\)"):
            shop.clear(timeout=SECONDS)
        with pytest.raises(Rejected, match="`clear`"):
            asyncio.run(shop.clear.aio(timeout=SECONDS))
        with pytest.raises(Rejected, match=r"`nightly`.*field\(version=2\)"), shop.nightly.hold(timeout=SECONDS):
            pass
        group.check_all_are_running()
    assert "@command(version=2)" in caplog.text

    for id in group.addresses:
        shop = group.deploy(Corrected, id)
    shop.clear(timeout=SECONDS)
    group.check_all_are_running()


def test_old_and_new_members_reject_an_unversioned_command_from_a_client(cluster):
    group = Group(cluster, Old)
    for kind, message in ((Old, "do not support version 1 of command clear"), (Careless, "version=2")):
        member = group.deploy(kind, 1)
        member.read_barrier(SECONDS)
        with pytest.raises(Rejected, match=message):
            connect(cluster, member, Careless).clear(timeout=SECONDS)
        group.check_all_are_running()


def test_a_version_that_the_group_already_has_is_not_new(cluster):
    class Reusing(New):
        @command(version=2)
        def clear(self) -> None: ...

    group = Group(cluster, New)
    close_without_snapshot(group.shops[1])
    with pytest.raises(Rejected, match="version=3"):
        group.deploy(Reusing, 1).clear(timeout=SECONDS)


def test_a_release_that_was_rolled_back_does_not_make_its_commands_known(cluster):
    class Reusing(New):
        @command(version=2)
        def clear(self) -> None: ...

    group = Group(cluster, Old)
    group.deploy(Corrected, 1)
    group.deploy(Old, 1)
    shop = group.deploy(New, 1, 2, 3)
    until(lambda: shop.group_version == 2, "the upgrade")
    with pytest.raises(Rejected, match="version=3"):
        group.deploy(Reusing, 1).clear(timeout=SECONDS)


def test_replay_reports_an_unversioned_new_command(cluster):
    Group(cluster, Old).shops[1].close()
    with pytest.raises(TypeError, match=r"@command\(version=2\)"):
        testing.replay(cluster.directory / "1", Careless)
    assert testing.replay(cluster.directory / "1", Corrected).group_version == 2


def test_the_removal_of_a_command_can_be_rolled_back(cluster):
    group = Group(cluster, Careless)
    group.deploy(Old, 1, 2, 3)
    group.check_all_are_running()
    group.deploy(Careless, 1, 2, 3).clear(timeout=SECONDS)


def test_the_only_member_can_add_commands_without_a_version(cluster):
    addresses = cluster.addresses(1)
    with open_shop(cluster, Old, 1, addresses) as shop:
        shop.add(1, timeout=SECONDS)
    testing.replay(cluster.directory / "1", Careless)
    open_shop(cluster, Careless, 1, addresses).clear(timeout=SECONDS)


def test_deleting_the_file_accepts_the_current_commands(cluster):
    group = Group(cluster, Old)
    for id in group.addresses:
        (cluster.directory / str(id) / "python-commands.json").unlink()
    group.deploy(Careless, 1, 2, 3).clear(timeout=SECONDS)


@pytest.mark.parametrize("problem", ["corrupt", "unwritable"])
def test_a_problem_with_the_file_does_not_prevent_the_start(cluster, caplog, problem):
    addresses, file = cluster.addresses(1), cluster.directory / "1" / "python-commands.json"
    with open_shop(cluster, Old, 1, addresses) as shop:
        shop.add(1, timeout=SECONDS)
    if problem == "corrupt":
        file.write_text("[[")
    else:
        file.unlink()
        file.mkdir()

    open_shop(cluster, Careless, 1, addresses).clear(timeout=SECONDS)
    assert file.name in caplog.text


def test_a_parameter_that_was_added_without_a_version_is_rejected(cluster):
    class Extended(Old):
        @command
        def add(self, amount: int, bonus: int = 0) -> int:
            self.total += amount + bonus
            return self.total

    group = Group(cluster, Old)
    with pytest.raises(Rejected, match=r"`add`.*@command\(version=2\)"):
        group.deploy(Extended, 1).add(1, timeout=SECONDS)

    group.deploy(Old, 1)
    group.check_all_are_running()
