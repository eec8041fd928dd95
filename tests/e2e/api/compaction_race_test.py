#!/usr/bin/env python3
"""Tests a transaction that writes and reads an old revision while another client compacts it.

    compaction_race_test.py PROGRAMS SLOW_DISK_LIBRARY
"""
import concurrent.futures
import sys
import unittest
import urllib.error

from launch.cluster import Cluster, encode

ROUNDS = 20


class CompactionRaceTest(unittest.TestCase):
    def test_transaction_succeeds_or_has_no_effect(self):
        programs, slow_disk = sys.argv[1:3]
        cluster = self.enterContext(Cluster(programs, size=1))
        pool = self.enterContext(concurrent.futures.ThreadPoolExecutor())
        node, = cluster.nodes
        # The commands that arrive during a slow sync would share the next slot.
        delay_file = cluster.directory / "delay"
        delay_file.write_text("20")
        node.environment = {"LD_PRELOAD": slow_disk, "SLOW_DISK_FILE": str(delay_file)}
        node.start()
        node.wait_until_ready()

        for number in range(ROUNDS):
            key = encode(f"key-{number}")
            old_revision = node.put("read", "old")["header"]["revision"]
            new_revision = node.put("read", "new")["header"]["revision"]
            read = {"request_range": {"key": encode("read"), "revision": old_revision}}
            others = [pool.submit(node.put, "other", "")]
            operations = [{"request_put": {"key": key}}, read]
            txn = pool.submit(node.call, "kv/txn", {"success": operations})
            others.append(pool.submit(node.call, "kv/compaction", {"revision": new_revision}))
            try:
                pair, = txn.result()["responses"][1]["response_range"]["kvs"]
                self.assertEqual(pair["value"], encode("old"))
            except urllib.error.HTTPError as error:
                self.assertIn(b"required revision has been compacted", error.read())
                self.assertNotIn("kvs", node.call("kv/range", {"key": key}))
            for other in others:
                other.result()


if __name__ == "__main__":
    unittest.main(argv=sys.argv[:1])
