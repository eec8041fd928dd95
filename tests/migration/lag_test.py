#!/usr/bin/env -S python3 -B
"""Tests that a follower does not stall etcd by catching up. See migration.py for the arguments."""
import itertools

import grpc
from google.protobuf.wrappers_pb2 import BytesValue

from migration import MigrationTest, addresses, main


class LagTest(MigrationTest):
    MEMBERS = 1

    def write_revisions(self, count: int, value: bytes) -> None:
        """Puts the key "k" `count` times."""
        # A PutRequest has the value in field 2, and a BytesValue in field 1.
        request = b"\n\1k\x12" + BytesValue(value=value).SerializeToString()[1:]
        with grpc.insecure_channel(addresses(self.etcd.nodes),
                                   [("grpc.enable_http_proxy", 0)]) as channel:
            call = channel.unary_unary("/etcdserverpb.KV/Put")
            for batch in itertools.batched(range(count), 500, strict=False):
                for result in [call.future(request) for _ in batch]:
                    result.result()

    def test_follower_stops_if_it_is_too_many_revisions_behind(self) -> None:
        self.start_etcd("--unsafe-no-fsync")
        self.start_standby()
        self.write_revisions(20_001, b"value")
        self.expect_failure("20001 revisions behind etcd", "--verify")
        self.expect_failure("import a new snapshot")
        self.assertEqual(self.etcd.nodes[0].metrics()["etcd_debugging_mvcc_events_total"].sum(), 0)

    def test_follower_stops_if_it_is_too_many_bytes_behind(self) -> None:
        self.start_etcd("--unsafe-no-fsync")
        self.start_standby()
        self.write_revisions(1000, bytes(32 << 10))
        self.write_revisions(9000, b"value")
        self.expect_failure("9000 revisions behind etcd", "--verify")


if __name__ == "__main__":
    main()
