"""Commands that 1.0.0-rc.1 logged keep their effect, and replicas that differ afterward are noticed."""

from raft_engine import Command, Dict, Replicated, command
from raft_engine.replicated._machine import RESTART_DIGEST


class Cache(Replicated):
    items: Dict[str, int]

    @command
    def touch(self, key: str, new: str = "") -> None:
        count = self.items.pop(key, 0)
        self.items.update(dict.fromkeys(new, 0))
        self.items[key] = count + 1


def converted():
    cache = Cache()
    cache._core.machine.start_in_rc_1()
    return cache


def restart_digest(cache):
    list(cache._core.machine.apply([Command(100, 1, 0, RESTART_DIGEST)]))
    return cache._core.machine.digest()


def test_a_reinserted_key_keeps_its_place_only_in_the_commands_of_rc_1():
    cache = converted()
    for key in "abca":
        cache.touch(key)
    cache.touch("b", "d")
    assert list(cache.items.items()) == [("a", 2), ("b", 2), ("c", 1), ("d", 0)]

    restart_digest(cache)
    cache.touch("a")
    assert list(cache.items) == ["b", "c", "d", "a"]


def test_the_restarted_digest_covers_the_whole_state():
    caches = [converted() for _ in range(3)]
    for cache, key in zip(caches, "aab"):
        cache.touch(key)
    first, same, other = map(restart_digest, caches)
    assert first == same != other
