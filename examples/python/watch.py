#!/usr/bin/env python3
"""Prints the current value of a key and then every change to the key."""
import argparse
import sys
import time

import grpc

from connect import TIMEOUT_SECONDS, connect
from etcd import kv_pb2, kv_pb2_grpc, mvcc_pb2, watch_pb2, watch_pb2_grpc


def events(channel, key, revision):
    """Yields each event after `revision` once, and reopens the stream if it breaks."""
    watch = watch_pb2_grpc.WatchStub(channel)
    while True:
        create = watch_pb2.WatchCreateRequest(key=key, start_revision=revision + 1)
        try:
            for response in watch.Watch(iter([watch_pb2.WatchRequest(create_request=create)])):
                if response.compact_revision:
                    sys.exit(f"revision {revision + 1} has been compacted; read the key again")
                if response.canceled:
                    sys.exit(f"watch canceled: {response.cancel_reason}")
                for event in response.events:
                    revision = event.kv.mod_revision
                    yield event
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
        time.sleep(1)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("key", type=str.encode)
    args = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    channel = connect()

    kv = kv_pb2_grpc.KVStub(channel)
    current = kv.Range(kv_pb2.RangeRequest(key=args.key), timeout=TIMEOUT_SECONDS)
    for pair in current.kvs:
        print(f"{pair.key.decode()} = {pair.value.decode()}")

    # Continuing from the revision of the read leaves no gap between the read and the watch.
    for event in events(channel, args.key, current.header.revision):
        kind = mvcc_pb2.Event.EventType.Name(event.type)
        print(f"revision {event.kv.mod_revision}: {kind} {event.kv.value.decode()}")


if __name__ == "__main__":
    main()
