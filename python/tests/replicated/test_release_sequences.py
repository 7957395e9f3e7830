"""Deploys and rolls back random releases, one member at a time, while callers of every release keep writing.

No acknowledged write may be lost or change its meaning, and no running member may stop. EXAMPLES sets the number of
sequences.
"""

import contextlib
import dataclasses
import enum
import os
import secrets
from typing import Annotated

import msgspec
import raft_engine
from cluster import SECONDS, Cluster, until
from hypothesis import HealthCheck, Phase, given, settings
from hypothesis import strategies as st
from raft_engine import Config, Dict, Replicated, SchemaError, command, migration
from support import SETTINGS


@dataclasses.dataclass(frozen=True)
class Release:
    """Describes a class. `prices` is the name of its main field, which holds multiples of 1/`unit`."""

    version: int = 1
    prices: str = "prices_1"
    previous_prices: str = ""
    unit: int = 1
    is_broken: bool = False
    has_text_price: bool = False
    states: tuple[str, ...] = ("NEW", "PAID")
    notes: tuple[str, ...] = ()
    default: str = "first"
    maximum: int = 100
    extras: tuple[str, ...] = ()
    is_reordered: bool = False


def changed(release, change, number):
    """Return a release with one change. `number` makes new names unique."""
    migrated = {"version": release.version + 1, "previous_prices": release.prices, "unit": release.unit * 2}
    changes = {
        "add a field": {"extras": (*release.extras, f"extra_{number}")},
        "omit a field": {"extras": release.extras[1:]},
        "add an attribute": {"notes": (*release.notes, f"note_{number}")},
        "add an enum member": {"states": (*release.states, f"STATE_{number}")},
        "relax a constraint": {"maximum": release.maximum * 10},
        "change a default": {"default": f"default {number}"},
        "reorder parameters": {"is_reordered": not release.is_reordered},
        "renumber the enum": {"states": release.states[::-1]},
        "rename without a migration": {"prices": f"prices_{number}"},
        "retype without a migration": {"has_text_price": not release.has_text_price},
        "migrate in place": migrated,
        "migrate to a new name": migrated | {"prices": f"prices_{number}"},
        "migrate to a new type": migrated | {"has_text_price": not release.has_text_price},
        "migrate with a bug": migrated | {"is_broken": True},
    }
    return list(changes) if change is None else dataclasses.replace(release, **changes[change])


def class_of(release):
    State = enum.Enum("State", release.states)
    price = str if release.has_text_price else int
    attributes = [("price", price), ("state", State), ("count", Annotated[int, msgspec.Meta(le=release.maximum)])]
    Item = dataclasses.make_dataclass(
        "Item", [*attributes, *((n, str, release.default) for n in release.notes)], frozen=True
    )

    def store(self, key, amount, state, count, note):
        notes = dict.fromkeys(release.notes[-1:], note) if note else {}
        getattr(self, release.prices)[key] = Item(price(amount * release.unit), state, count, **notes)
        for extra in release.extras:
            getattr(self, extra)[key] = amount

    def put(self, *, key: str, amount: int, state: State, count: int, note: str = "") -> list[str]:
        store(self, key, amount, state, count, note)
        return [*release.notes[-1:], *release.extras] if note else list(release.extras)

    def reordered(self, *, count: int, state: State, amount: int, key: str, note: str = "", new: int = 0) -> list[str]:
        return put(self, key=key, amount=amount, state=state, count=count, note=note)

    def decrement(self, key: str) -> None:
        item = getattr(self, release.prices)[key]
        getattr(self, release.prices)[key] = dataclasses.replace(item, count=item.count - 1)

    def convert(self, old):
        for key, item in getattr(old, release.previous_prices).items():
            getattr(self, release.prices)[key] = item.__replace__(price=price(int(item.price) * 2))
        if release.is_broken:
            raise ZeroDivisionError
        if release.previous_prices != release.prices:
            delattr(old, release.previous_prices)

    namespace = {
        "__annotations__": {
            release.prices: Dict[str, Item],
            "salt": str,
            **dict.fromkeys(release.extras, Dict[str, int]),
        },
        "salt": secrets.token_hex(4),
        "put": command(reordered if release.is_reordered else put),
        "decrement": command(decrement),
        "State": State,
    }
    if release.version > 1:
        namespace["_convert"] = migration(version=release.version)(convert)
    return type("App", (Replicated,), namespace)


class Group:
    """Three members, a client of every release so far, and the writes that they have seen acknowledged."""

    def __init__(self, cluster, random):
        self.cluster, self.random = cluster, random
        self.addresses, self.ports = cluster.addresses(3), cluster.addresses(3)
        self.members, self.releases, self.clients = {}, {}, []
        self.items, self.extras = {}, {}
        for id in self.addresses:
            self.start(id, Release())
        self.members[1].read_barrier(SECONDS)
        self.salt = self.members[1].salt
        self.add_client(Release())
        while not self.items:
            self.write()

    def start(self, id, release):
        own = SETTINGS | {"client_listen": self.ports[id]}
        config = Config("app", id, self.cluster.directory / str(id), self.addresses, settings=own)
        self.members[id] = self.cluster.enter_context(raft_engine.open(class_of(release), config))
        self.releases[id] = release

    def add_client(self, release):
        client = raft_engine.connect(class_of(release), self.ports.values())
        self.clients.append((self.cluster.enter_context(client), release))

    def deploy(self, id, release):
        """Restart a member with a release. If that is refused, restart it with its previous one and return False."""
        assert all(member.node.status().stopped is None for member in self.members.values())
        if self.random.random() < 0.3:
            with contextlib.suppress(raft_engine.BusyError):
                self.members[id].node.snapshot(SECONDS)
        self.members[id].read_barrier(SECONDS)
        self.members[id].close()
        try:
            self.start(id, release)
        except SchemaError:
            self.start(id, self.releases[id])
            return False
        self.members[id].read_barrier(SECONDS)
        for _ in range(4):
            self.write()
        return True

    def write(self):
        members = [(member, self.releases[id]) for id, member in self.members.items()]
        caller, release = self.random.choice([*members, *self.clients])
        with contextlib.suppress(SchemaError, TypeError):  # The leader's types or fields may not allow the call.
            if self.items and self.random.random() < 0.4:
                caller.decrement(key := self.random.choice(list(self.items)), timeout=SECONDS)
                self.items[key]["count"] -= 1
                return

            key, state = f"key {len(self.items)}", self.random.choice(list(caller.State))
            values = {"amount": self.random.randrange(100), "count": self.random.choice([0, release.maximum])}
            written = caller.put(key=key, state=state, note=key, **values, timeout=SECONDS)
            self.items[key] = values | {"state": state.name, "notes": [n for n in written if n.startswith("note")]}
            self.extras.update({(name, key): values["amount"] for name in written if name.startswith("extra")})

    def widened(self, release):
        """Return a release that has every type of the earlier ones, and can therefore read and migrate everything."""
        releases = [each for _, each in self.clients]
        return dataclasses.replace(
            release,
            states=max((each.states for each in releases), key=len),
            notes=tuple(dict.fromkeys(name for each in releases for name in each.notes)),
            maximum=max(each.maximum for each in releases),
            extras=tuple(dict.fromkeys(name for each in releases for name in each.extras)),
        )

    def check(self):
        """Compare what each member can read with the acknowledged writes, and return how many items it could read."""
        readable = 0
        for id, member in self.members.items():
            release = self.releases[id]
            with contextlib.suppress(SchemaError), member.frozen(timeout=SECONDS):
                assert member.salt == self.salt
                for (name, key), amount in self.extras.items():
                    assert name not in release.extras or getattr(member, name)[key] == amount

                field = getattr(member, release.prices)
                assert list(field) == list(self.items)
                for key, expected in self.items.items():
                    with contextlib.suppress(SchemaError):
                        item = field[key]
                        assert (int(item.price), item.count) == (expected["amount"] * release.unit, expected["count"])
                        assert item.state.name == expected["state"]
                        assert all(getattr(item, name, key) == key for name in expected["notes"])
                        readable += 1
        return readable


STEPS = st.lists(
    st.tuples(st.sampled_from(changed(Release(), None, 0)), st.integers(1, 3), st.booleans()), min_size=4, max_size=6
)


@settings(
    max_examples=int(os.environ.get("EXAMPLES", 8)),
    derandomize="EXAMPLES" not in os.environ,
    deadline=None,
    database=None,
    phases=[Phase.generate],
    suppress_health_check=list(HealthCheck),
)
@given(STEPS, st.randoms(use_true_random=True))
def test_no_sequence_of_releases_loses_a_write(steps, random):
    with Cluster(keep_after_failure=True) as cluster:
        group, current = Group(cluster, random), Release()
        for number, (change, reach, is_rolled_back) in enumerate(steps, 2):
            release = changed(group.widened(current) if change.startswith("migrate") else current, change, number)
            is_final = not is_rolled_back and not release.is_broken
            # A migration that has run cannot be rolled back.
            reach = 3 if is_final or release.is_broken else min(reach, 2 if release.version > current.version else 3)

            ids = random.sample(list(group.members), reach)
            deployed = [id for id in ids if group.deploy(id, release) and group.check() >= 0]
            if change in ("renumber the enum", "rename without a migration", "retype without a migration"):
                assert not deployed
            if deployed:
                group.add_client(release)

            if is_final and len(deployed) == 3:
                current = release
                until(lambda: all(m.group_version == release.version for m in group.members.values()), "the migration")
            else:
                assert all(group.deploy(id, current) for id in deployed)
            group.check()

        widest = group.widened(current)
        assert all(group.deploy(id, widest) for id in group.addresses)
        assert group.check() == 3 * len(group.items)
