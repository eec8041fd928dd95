#!/usr/bin/env -S python3 -B
"""Tests elected and exclusive pools. Prints the length of each handover, but asserts no time.

    [SYNOD_E2E_SEED=N] owners_test.py BUILD_DIR [UNITTEST_ARGUMENT...]
"""
import base64
import collections
import contextlib
import itertools
import os
import random
import threading
import time
import unittest

from front_door import Code, FrontDoorTest, Replica, frozen, outcome
from launch.cluster import encode
from launch.process import wait_for

SEED = int(os.environ.get("SYNOD_E2E_SEED", "1"))
SERVICE = [{"service": "test.Service"}]
RETRY = {"maxAttempts": 5, "initialBackoff": "0.02s", "maxBackoff": "0.2s", "backoffMultiplier": 2,
         "retryableStatusCodes": ["UNAVAILABLE"]}
ROOMS = [f"room{i}" for i in range(12)]
Result = collections.namedtuple("Result", "start end outcome")


@contextlib.contextmanager
def repeating(*steps, interval=0.01):
    """Repeats each step in its own thread. Yields the list of their results."""
    results = []
    stop = threading.Event()

    def repeat(step):
        while not stop.wait(interval):
            start = time.monotonic()
            value = step()
            results.append(Result(start, time.monotonic(), value))

    threads = [threading.Thread(target=repeat, args=(step,)) for step in steps]
    for thread in threads:
        thread.start()
    try:
        yield results
    finally:
        stop.set()
        for thread in threads:
            thread.join()


class Candidate(Replica):
    """Stays in the election, and makes a fenced write for each call."""

    def __init__(self, test, ttl):
        self.is_awake = threading.Event()
        self.is_awake.set()
        self.commits = []  # The revision of each write, and the election key that it has compared.
        self._test = test
        self._ttl = ttl
        self._lease = None
        self._lock = threading.Lock()
        super().__init__(self._write)
        self.campaign()

    def campaign(self):
        with self._lock, contextlib.suppress(OSError):
            store = self._test.store
            if not self.is_awake.is_set() or (
                    self._lease and store("lease/keepalive", {"ID": self._lease}).get("TTL")):
                return
            lease = store("lease/grant", {"TTL": self._ttl})["ID"]
            store("kv/put", {"key": encode(f"s/job/{int(lease):x}"), "value": encode(self.address),
                             "lease": lease})
            self._lease = lease

    def resign(self):
        with self._lock:
            self._test.store("lease/revoke", {"ID": self._lease})
            self._lease = None

    @contextlib.contextmanager
    def paused(self):
        """To the others, a pause and a partition look the same."""
        self.is_awake.clear()
        try:
            yield
        finally:
            self.is_awake.set()

    @contextlib.contextmanager
    def killed(self):
        with self.paused():
            self.stop()
            yield
            self.start()

    def _write(self, metadata):
        self.is_awake.wait()
        key = metadata["synod-election-key"]
        try:
            response = self._test.store("kv/txn", {
                "compare": [{"key": encode(key), "target": "CREATE", "result": "EQUAL",
                             "create_revision": metadata["synod-election-revision"]}],
                "success": [{"request_put": {"key": encode("work")}}]})
        except OSError:
            return Code.UNAVAILABLE
        if not response.get("succeeded"):
            return Code.UNAVAILABLE
        self.commits.append((response["header"]["revision"], key))
        return None


class ElectionTest(FrontDoorTest):
    def start_candidates(self, ttl):
        self.candidates = [Candidate(self, ttl) for _ in range(3)]
        for candidate in self.candidates:
            self.addCleanup(candidate.stop)
        self.apply({"job": {"backends": "etcd-election:///s/job"}},
                   [{"name": SERVICE, "pool": "job", "retryPolicy": RETRY}])

    def winner(self, revision=0):
        """Returns the key and the candidate."""
        request = {"key": encode("s/job/"), "range_end": encode("s/job0"), "revision": revision}
        keys = wait_for("a winner", lambda: self.store("kv/range", request).get("kvs"))
        oldest = min(keys, key=lambda entry: int(entry["create_revision"]))
        return base64.b64decode(oldest["key"]).decode(), next(
            c for c in self.candidates if encode(c.address) == oldest["value"])

    def await_service(self, doors):
        wait_for("the winner to serve", lambda: {door.send(timeout=5) for door in doors}
                 == {self.winner()[1].address})

    def test_graceful_handover_fails_no_call_and_ends_streams(self):
        self.start_candidates(ttl=600)
        first = self.candidates[0]
        self.assertEqual(self.reached(**{"synod-election-key": "forged"}), {first.address})
        self.assertEqual({value for _, _, metadata in first.calls for name, value in metadata
                          if name == "synod-election-key"}, {self.winner()[0]})
        self.assertRegex(self.lb("status", "--pool=job"), "^pool job\nHealthy")

        with repeating(*(door.send for door in self.doors)) as results:
            for _ in range(5):
                _, winner = self.winner()
                streams = [door.open_stream() for door in self.doors]
                winner.resign()
                self.await_service(self.doors)
                self.assertEqual({outcome(next, stream) for stream in streams}, {Code.UNAVAILABLE})
                winner.campaign()
        self.assertEqual([result for result in results if isinstance(result.outcome, Code)], [])
        print(f"longest of {len(results)} calls: {max(r.end - r.start for r in results):.3f} s")

    def test_cut_off_balancer_stops_routing(self):
        self.start_candidates(ttl=2)
        self.enterContext(repeating(*(c.campaign for c in self.candidates), interval=0.3))
        self.await_service(self.doors)
        with self.doors[0].cut_off():
            wait_for("the expiry", lambda: self.doors[0].send() == Code.UNAVAILABLE)
            self.await_service(self.doors[1:])
        self.await_service(self.doors)

    def test_no_deposed_replica_commits_under_random_faults(self):
        self.start_candidates(ttl=2)
        self.enterContext(repeating(*(c.campaign for c in self.candidates), interval=0.3))
        chance = random.Random(SEED)

        @contextlib.contextmanager
        def killed(server):
            server.kill()
            yield
            server.start()
            server.wait_until_ready()

        def send(door):
            with contextlib.suppress(ValueError):  # A restart has closed the channel.
                return door.send(timeout=2)

        with repeating(*(lambda door=door: send(door) for door in self.doors), interval=0.03):
            for _ in range(6):
                key, winner = self.winner()
                door, *others = chance.sample(self.doors, 3)
                leader = self.cluster.leader()
                faults = [chance.choice([winner.paused, winner.killed])(),
                          chance.choice([killed(door), frozen(door), door.cut_off()]),
                          chance.choice([killed(leader), frozen(leader), contextlib.nullcontext()])]
                with contextlib.ExitStack() as stack:
                    for fault in chance.sample(faults, 3):
                        stack.enter_context(fault)
                    wait_for("another winner", lambda key=key: self.winner()[0] != key)
                    self.await_service(others)
                self.await_service(self.doors)

        commits = [commit for candidate in self.candidates for commit in candidate.commits]
        self.assertGreaterEqual(len({key for _, key in commits}), 6)
        for candidate in self.candidates:
            for revision, key in candidate.commits:
                self.assertEqual(self.winner(revision), (key, candidate))
        print(f"seed {SEED}: {len(commits)} writes, each by the winner of its revision")


class ExclusiveTest(FrontDoorTest):
    def setUp(self):
        super().setUp()
        self.replicas = self.add_replicas(5)
        for replica in self.replicas[:2]:
            self.register("chat", replica)
        self.register("canary", self.replicas[4])
        self.split(100)
        self.await_backends("chat", self.replicas[:2])

    def split(self, share):
        pools = {name: {"backends": f"etcd:///s/{name}", "policy": "ring_hash", "exclusive": True,
                        "hash-metadata-key": "room"} for name in ("chat", "canary")}
        self.apply(pools, [{"name": SERVICE, "split": {"chat": share, "canary": 100 - share},
                            "retryPolicy": RETRY}])

    def owners(self):
        """Returns the replica of each room, or None unless all balancers agree."""
        found = {room: {door.send(room=room) for door in self.doors} for room in ROOMS}
        is_agreed = all(len(owners) == 1 and isinstance(*owners, str) for owners in found.values())
        return {room: owners.pop() for room, owners in found.items()} if is_agreed else None

    def longest_overlap(self, since):
        """Returns how long a replica still got a room's calls after another had got one."""
        longest = 0
        for room in ROOMS:
            calls = sorted((at, replica.address) for replica in self.replicas
                           for at, _, metadata in replica.calls
                           if at > since and ("room", room) in metadata)
            new = [at for at, address in calls if address == calls[-1][1]]
            old = [at for at, address in calls if address != calls[-1][1]]
            longest = max(longest, max(old, default=0) - new[0])
        return longest

    def test_keys_have_one_replica_and_streams_follow_them(self):
        a, b, c, d, _ = self.replicas

        def scale_up(replica, expected):
            self.register("chat", replica)
            self.await_backends("chat", expected)

        def kill():
            b.stop()
            self.deregister("chat", b)
            self.await_backends("chat", [c, d])

        rooms = itertools.cycle(ROOMS)
        steps = [lambda door=door: door.send(room=next(rooms)) for door in self.doors]
        moves = 0
        with repeating(*steps, interval=0.002):
            for change in (lambda: scale_up(c, [a, b, c]), lambda: scale_up(d, [a, b, c, d]),
                           lambda: self.lb("drain", a.address), kill, lambda: self.split(50),
                           lambda: self.lb("undrain", a.address), lambda: self.split(100)):
                streams = [(room, door.open_stream(room=room))
                           for room in ROOMS for door in self.doors]
                start = time.monotonic()
                change()
                owners = wait_for("all balancers to agree", self.owners)
                for room, stream in streams:
                    if stream.replica != owners[room]:
                        self.assertEqual(outcome(next, stream), Code.UNAVAILABLE)
                        moves += 1
                for room, stream in streams:
                    self.assertEqual(stream.cancel(), stream.replica == owners[room])
                print(f"two replicas got one room for {self.longest_overlap(start):.3f} s")
        self.assertGreater(moves, 0)

    def test_no_other_replica_stands_in(self):
        self.assertEqual(self.reached(rom="typo"), {Code.INVALID_ARGUMENT})
        owners = self.owners()
        lost = next(replica for replica in self.replicas if replica.address == owners["room0"])
        lost.stop()
        for door in self.doors:
            self.assertIn(door.send(room="room0", timeout=1),
                          (Code.UNAVAILABLE, Code.DEADLINE_EXCEEDED))
        lost.start()
        self.assertEqual(wait_for("the replica's return", self.owners), owners)

        result = self.run_synodctl(f"--admin=http://{self.doors[0].admin_grpc_address}",
                                   "lb", "drain", lost.address, "--local")
        self.assertIn("is exclusive", result.stdout)
        self.assertEqual(self.owners(), owners)


if __name__ == "__main__":
    unittest.main(verbosity=2)
