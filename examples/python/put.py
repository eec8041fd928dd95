#!/usr/bin/env python3
"""Writes a key and reads it back."""
import argparse

from connect import TIMEOUT_SECONDS, connect
from etcd import kv_pb2, kv_pb2_grpc


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("key", type=str.encode)
    parser.add_argument("value", type=str.encode)
    args = parser.parse_args()
    kv = kv_pb2_grpc.KVStub(connect())

    written = kv.Put(kv_pb2.PutRequest(key=args.key, value=args.value), timeout=TIMEOUT_SECONDS)
    print(f"wrote revision {written.header.revision}")

    # Reads are linearizable, so this read reflects the write, whichever node serves it.
    for pair in kv.Range(kv_pb2.RangeRequest(key=args.key), timeout=TIMEOUT_SECONDS).kvs:
        print(f"{pair.key.decode()} = {pair.value.decode()}")


if __name__ == "__main__":
    main()
