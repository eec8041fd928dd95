#!/usr/bin/env python3
"""Tests that no watcher silently misses a write that a shard has accepted without its root.

    isolated_shard_test.py PROGRAMS [TEST ...]
"""
import json
import sys
import unittest

from launch.cluster import Cluster, encode
from launch.process import open_url, wait_for


def put(node, key):
    return int(node.put(key, "value")["header"]["revision"])


def revision_of(node, key):
    return int(node.call("kv/range", {"key": encode(key)})["header"]["revision"])


class IsolatedShardTest(unittest.TestCase):
    programs = None

    def setUp(self):
        cluster = self.enterContext(Cluster(self.programs, size=1))
        cluster.start()
        self.root, = cluster.nodes
        self.shard, = self.enterContext(Cluster(self.programs, name="s1", size=1)).nodes
        self.start(self.shard)
        for command in (["add", "s1", f"--shard-endpoints=http://{self.shard.client_address}"],
                        ["move", "/app", "--to=s1", "--observe=0s"]):
            result = cluster.synodctl("shard", *command)
            self.assertEqual(result.returncode, 0, result.stderr)
        cluster.balancer.kill()
        put(self.root, "/root")
        put(self.shard, "/app")

    def start(self, node):
        node.start()
        node.wait_until_ready()

    def watch(self, node, key, start_revision):
        """Returns a function that waits for the next response after the confirmation."""
        request = {"create_request": {"key": encode(key), "start_revision": start_revision}}
        stream = self.enterContext(
            open_url(f"http://{node.client_address}/v3/watch", json.dumps(request)))

        def receive():
            return json.loads(stream.readline())["result"]
        self.assertEqual(receive().get("canceled"), None)
        return receive

    def check_watches_again(self, node, key, cancellation):
        self.assertEqual(cancellation.get("canceled"), True)
        safe_start = int(cancellation["compact_revision"])
        wait_for("a safe revision", lambda: revision_of(node, key) + 1 >= safe_start)
        receive = self.watch(node, key, revision_of(node, key) + 1)
        written = put(node, key)
        self.assertEqual(int(receive()["events"][0]["kv"]["mod_revision"]), written)

    def test_cancels_watcher_of_shard_from_revision_of_root(self):
        self.shard.kill()
        seen = max(put(self.root, "/root") for _ in range(5))
        self.root.kill()
        self.start(self.shard)
        self.assertLessEqual(put(self.shard, "/app"), seen)

        self.shard.kill()  # The evidence must be durable.
        self.start(self.root)
        self.start(self.shard)
        wait_for("an alignment", lambda: revision_of(self.shard, "/app") >= seen)
        self.check_watches_again(self.shard, "/app", self.watch(self.shard, "/app", seen + 1)())

    def test_cancels_existing_watcher_of_root_from_revision_of_shard(self):
        self.root.kill()
        seen = max(put(self.shard, "/app") for _ in range(3))
        self.shard.kill()
        self.start(self.root)
        self.assertLessEqual(put(self.root, "/root"), seen)
        for _ in range(5):
            put(self.root, "/other")
        receive = self.watch(self.root, "/root", seen + 1)

        self.start(self.shard)
        self.check_watches_again(self.root, "/root", receive())

    def test_earlier_watcher_continues(self):
        receive = self.watch(self.shard, "/app", revision_of(self.shard, "/app") + 1)
        self.root.kill()
        written = [put(self.shard, "/app")]
        self.start(self.root)
        wait_for("the new map", lambda: "without the root" in self.shard.log_path.read_text())
        written.append(put(self.shard, "/app"))
        self.assertEqual([int(receive()["events"][0]["kv"]["mod_revision"]) for _ in written],
                         written)


if __name__ == "__main__":
    IsolatedShardTest.programs = sys.argv[1]
    unittest.main(argv=[sys.argv[0], *sys.argv[2:]], verbosity=2)
