"""Real Valkey servers with the module: `make -C examples/valkey test`."""

import collections
import contextlib
import itertools
import os
import random
import threading
import time
import unittest

from servers import BUILD, Client, Error, Server, free_port, leader_of, start_group, wait_for

KILLS = int(os.environ.get("RAFT_TEST_VALKEY_KILLS", 6))
# Snapshots are frequent, and the log is short: a server that was away needs one.
SHORT_LOG = "snapshot_log_bytes", 20_000, "segment_bytes", 1 << 20, "cache_bytes", 4096
# K is a key, N a small number, V a value, T a time to live. All types meet in the same keys.
COMMANDS = """set K V,set K V px T,set K V ex T nx get,set K V keepttl,setex K T V,psetex K T V,getex K px T,getex K persist,get K
append K V,incr K,incrbyfloat K N,mset K V K V,mget K K,getdel K,del K K,exists K,type K,rename K K,renamenx K K,dbsize
expire K T,pexpire K T gt,expire K T nx,expire K -1,pexpireat K N,persist K,set K V ex 0,set K V px x,expire K,setbit K N 1
hset K V V,hincrby K V N,hdel K V,hget K V,hlen K,lpush K V V,rpush K V,rpop K,lmove K K left right,lrange K 0 -1,ltrim K 0 N
sadd K V V V,srem K V,smove K K V,sunionstore K K K,scard K,sismember K V
zadd K N V,zincrby K N V,zpopmin K,zunionstore K 2 K K,zrange K 0 -1 withscores""".replace("\n", ",").split(",")


def draw(rng, commands, times):
    choices = {"K": ["k1", "k2", "k3", "k4", "k5", "k6"], "N": range(1, 9), "V": ["1", "b", "", "ex", "c\0\r\n"], "T": times}
    return [rng.choice(choices[word]) if word in choices else word for word in rng.choice(commands).split()]


def assert_equal_replicas(test, servers):
    for server in servers:
        wait_for("a server that has caught up", lambda: isinstance(server("DBSIZE"), int))
    check_result = wait_for("a check result", lambda: (it := leader_of(servers)("RAFT", "DIGESTS")) and not isinstance(it, Error) and it)
    test.assertEqual(check_result, "agreed")
    for server in servers:
        test.assertNotIn("BUG REPORT", server.log())


class Commands(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.servers = start_group(cls.addClassCleanup)

    def setUp(self):
        self.clients = [Client(server.port) for server in self.servers]
        for client in self.clients:
            self.addCleanup(client.__exit__)
        self.assertEqual(self.clients[0]("FLUSHALL"), "OK")

    def tearDown(self):
        assert_equal_replicas(self, self.servers)

    def test_any_server_answers_as_a_valkey_without_the_module(self):
        plain = Server().start()
        self.addCleanup(plain.close)
        wait_for("an answer", lambda: plain("PING") == "PONG")
        rng = random.Random(1)
        with Client(plain.port) as model:
            for step in range(1500):
                if step == 750:
                    self.assertEqual({client("HELLO", 3)["proto"] for client in (model, *self.clients)}, {3})
                # Equal times would make GT depend on the milliseconds between two commands.
                words = draw(rng, COMMANDS, [1_000_000 * (step + 1)])
                got, expected = rng.choice(self.clients)(*words), model(*words)
                if isinstance(expected, Error):
                    self.assertEqual((type(got), got.split()[0]), (Error, expected.split()[0]), words)
                else:
                    self.assertEqual(got, expected, words)
                if step % 5 == 0 and len(words) > 1:
                    left = model("TTL", words[1])
                    self.assertAlmostEqual(self.clients[0]("TTL", words[1]), left, delta=0 if left < 0 else 60)

    def test_keys_expire_while_no_client_writes(self):
        first, second, third = self.clients
        first("SET", "stays", 1, "EX", 1000)
        first("SET", "persists", 1, "PX", 60_000)
        first("PERSIST", "persists")
        first("RPUSH", "list", 1)
        first("SET", "old name", 1)
        began = time.time()
        # Valkey reads an option only up to a NUL.
        for words in ("PEXPIRE", "list", 300), ("SET", "a", 1, "PX\0?", 300), ("PEXPIRE", "old name", 300), ("RENAME", "old name", "b"):
            first(*words)
        wait_for("that the keys expire", lambda: sorted(second("KEYS", "*")) == ["persists", "stays"])
        self.assertGreater(time.time() - began, 0.25)
        self.assertAlmostEqual(third("EXPIRETIME", "stays"), began + 1000, delta=60)
        self.assertEqual(third("TTL", "persists"), -1)

    def test_spop_takes_the_same_members_on_every_server(self):
        members = [f"member {number}" for number in range(600)]
        self.clients[0]("SADD", "set", *members)
        taken = self.clients[1]("SPOP", "set", 50) + [client("SPOP", "set") for client in self.clients * 10]
        self.assertEqual(len(set(taken)), 80)
        for client in self.clients:
            self.assertCountEqual(client("SMEMBERS", "set") + taken, members)
        self.assertEqual([client("SPOP", "none"), client("SPOP", "none", 2), len(client("SPOP", "set", 999))], [None, [], 520])
        client("ZADD", "sorted", 1, "a")
        self.assertRegex(client("SPOP", "sorted"), "^WRONGTYPE")

    def test_every_other_command_is_refused_and_changes_nothing(self):
        client = self.clients[0]
        client("SET", "k", "v")
        for command in ["xadd s * a 1", "eval return 0", "blpop l 0", "select 1", "swapdb 0 1", "copy k c db 1", "sort l", "save",
                        "hexpire h 1 fields 1 f", "restore r 0 x", "config set maxmemory 1", "replicaof 127.0.0.1 1", "nonsense",
                        "debug reload", "module unload raft", "raft.call debug reload", "raft.call", "watch k", "subscribe c"]:
            self.assertRegex(client(*command.split()), "^ERR '.*' is not available under Raft$", command)
        self.assertEqual([client("MULTI"), client("SET", "k", "w")], ["OK", "QUEUED"])
        self.assertEqual(client("EXEC"), ["ERR 'MULTI' is not available under Raft"])
        self.assertRegex(client("SET", "k", "x" * (8 << 20)), "at most 8 MiB")
        self.assertEqual([client("SELECT", 0), client("KEYS", "*"), client("GET", "k")], ["OK", ["k"], "v"])

    def test_a_pipeline_keeps_its_order(self):
        client = self.clients[1]
        for words in [("INCR", "n"), ("PING",), ("GET", "n")] * 50:
            client.send(*words)
        expected = [answer for number in range(1, 51) for answer in (number, "PONG", str(number))]
        self.assertEqual([client.receive() for _ in expected], expected)

    def test_valkey_benchmark_gets_no_error(self):
        tests = "set,get,incr,lpush,rpop,sadd,spop,hset,zadd,zpopmin,lrange_100,mset"
        self.assertGreaterEqual(len(self.servers[0].benchmark("-t", tests, "-n", 1000, "-r", 100)), 12)
        self.servers[1].benchmark("-n", 5000, "INCR", "counter")
        self.assertEqual(self.clients[2]("GET", "counter"), "5000")


class Failures(unittest.TestCase):
    def test_killed_leaders_lose_nothing_and_replicas_stay_equal(self):
        servers = start_group(self.addCleanup, *SHORT_LOG)
        is_over, counts, mistakes = threading.Event(), collections.Counter(), []

        def work(name):
            """Counts in a key of its own, at any server, and makes noise in the common keys."""
            rng, least, most = random.Random(name), 0, 0
            while not is_over.is_set():
                with contextlib.suppress(OSError), Client(rng.choice(servers).port) as client:
                    # The last write was at another server.
                    seen = client("GET", name)
                    if not isinstance(seen, Error) and not least <= int(seen or 0) <= most:
                        mistakes.append(f"{name} is {seen}, and not from {least} to {most}")
                    for _ in range(5):
                        client(*draw(rng, [*COMMANDS, "spop K", "spop K N"], range(1, 50)))
                        most += 1
                        answer = client("INCR", name)
                        if isinstance(answer, int):
                            mistakes.extend([] if least < answer <= most else [f"{name} became {answer} after {least}"])
                            least, counts[name] = answer, counts[name] + 1
                        elif not answer.startswith("UNKNOWN"):
                            most -= 1

        workers = [threading.Thread(target=work, args=(f"counter {number}",)) for number in range(8)]
        with contextlib.ExitStack() as stack:
            for worker in workers:
                worker.start()
                stack.callback(worker.join)
            stack.callback(is_over.set)
            for _ in range(KILLS):
                leader = leader_of(servers)
                leader.kill()
                goal = sum(counts.copy().values()) + 400
                wait_for("writes without the leader", lambda: sum(counts.copy().values()) >= goal)
                leader.start()
                assert_equal_replicas(self, servers)
        self.assertEqual(mistakes, [])
        self.assertTrue(any("Done loading RDB" in server.log() for server in servers), "no snapshot was restored")

        names = sorted(counts)
        before = servers[0]("MGET", *names)
        servers[0]("SET", "stays", 1, "EX", 1000)
        servers[0]("SET", "goes", 1, "PX", 200)
        for action, server in itertools.product((Server.kill, Server.start), servers):
            action(server)
        assert_equal_replicas(self, servers)
        self.assertEqual(servers[1]("MGET", *names), before)
        self.assertAlmostEqual(servers[2]("TTL", "stays"), 1000, delta=60)
        wait_for("that a key expires after a restart", lambda: servers[2]("EXISTS", "goes") == 0)

    def test_a_replica_that_differs_is_found_and_answers_no_more(self):
        servers = start_group(self.addCleanup)
        # This server cannot make a string of 2 MB: a setting changes what a command does.
        odd = next(server for server in servers if server is not leader_of(servers))
        odd.kill()
        odd.arguments = "--proto-max-bulk-len", "1mb", *odd.arguments
        odd.start()
        self.assertEqual(leader_of(servers)("SETRANGE", "k", 2_000_000, "x"), 2_000_001)
        wait_for("that it has applied the command", lambda: odd("EXISTS", "k") == 0)
        self.assertEqual(leader_of(servers)("RAFT", "DIGESTS"), "diverged")
        wait_for("that it stops", lambda: isinstance(odd("EXISTS", "k"), Error))

    def test_a_user_keeps_the_limits_of_its_acl(self):
        address = f"127.0.0.1:{free_port()}"
        user = "--user", "reader", "on", ">secret", "~open*", "+raft.call", "+get"
        with contextlib.closing(Server(*user, "--loadmodule", BUILD / "raft.so", 1, address, "bootstrap", address).start()) as server:
            wait_for("an answer", lambda: server("SET", "open", 1) == "OK")
            with Client(server.port) as client:
                self.assertEqual([client("AUTH", "reader", "secret"), client("GET", "open")], ["OK", "1"])
                self.assertRegex(client("SET", "open", 2), "NOPERM")
                self.assertRegex(client("GET", "closed"), "NOPERM")

    def test_the_module_refuses_a_valkey_that_keeps_or_drops_data(self):
        address = f"127.0.0.1:{free_port()}"
        module = "--loadmodule", BUILD / "raft.so", 1, address, "bootstrap", address
        for arguments, reason in [
            ((*module, "--appendonly", "yes"), "only Raft may change or keep the data"),
            ((*module, "--maxmemory", "1gb"), "only Raft may change or keep the data"),
            ((*module, "no_such_setting", 1), "no_such_setting"),
            (module[:3], "usage: "),
        ]:
            with contextlib.closing(Server(*arguments).start()) as server:
                self.assertEqual(server.process.wait(60), 1)
                self.assertIn(reason, server.log())
        with contextlib.closing(Server().start()) as server:
            wait_for("an RDB file", lambda: [server("SET", "k", 1), server("SAVE")] == ["OK", "OK"])
            server.kill()
            server.arguments = module
            self.assertEqual(server.start().process.wait(60), 1)
            self.assertIn("move its RDB file away", server.log())
