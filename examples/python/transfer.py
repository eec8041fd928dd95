#!/usr/bin/env python3
"""Moves an amount between two accounts once for each ID, however often it is run."""
import argparse
import sys
import time

import grpc

from connect import TIMEOUT_SECONDS, connect
from etcd import kv_pb2, kv_pb2_grpc

MAX_FAILURES = 6
RETRYABLE = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)


def read(kv, key):
    """Returns the key's entry, or None if it does not exist."""
    response = kv.Range(kv_pb2.RangeRequest(key=key.encode()), timeout=TIMEOUT_SECONDS)
    return response.kvs[0] if response.kvs else None


def add_write(request, key, mod_revision, value):
    """Adds a put, on the condition that the key is unchanged. A missing key has the revision 0."""
    request.compare.add(key=key.encode(), target="MOD", result="EQUAL", mod_revision=mod_revision)
    request.success.add(request_put=kv_pb2.PutRequest(key=key.encode(), value=value.encode()))


def try_transfer(kv, transfer_id, source, target, amount):
    """Returns False, without any effect, if another client changed a key in the meantime."""
    accounts = [(source, read(kv, source), -amount), (target, read(kv, target), amount)]

    # The marker is read last. If it is missing, the balances do not include this transfer.
    marker_key = f"transfers/{transfer_id}"
    description = f"{amount} from {source} to {target}"
    if (marker := read(kv, marker_key)) is not None:
        if marker.value != description.encode():
            sys.exit("the ID was used for another transfer")
        return True

    request = kv_pb2.TxnRequest()
    add_write(request, marker_key, 0, description)
    for account, entry, change in accounts:
        if entry is None:
            sys.exit(f"{account} does not exist")
        balance = int(entry.value) + change
        if balance < 0:
            sys.exit(f"{account} has insufficient funds")
        add_write(request, account, entry.mod_revision, str(balance))
    return kv.Txn(request, timeout=TIMEOUT_SECONDS).succeeded


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("id")
    parser.add_argument("source")
    parser.add_argument("target")
    parser.add_argument("amount", type=int)
    args = parser.parse_args()
    if not args.id or args.amount <= 0 or args.source == args.target:
        parser.error("expected an ID, two different accounts and a positive amount")

    kv = kv_pb2_grpc.KVStub(connect())
    failures = 0
    while True:
        try:
            if try_transfer(kv, args.id, args.source, args.target, args.amount):
                break
        except grpc.RpcError as error:
            failures += 1
            if error.code() not in RETRYABLE or failures == MAX_FAILURES:
                sys.exit(f"the outcome is unknown; repeat with the same ID: {error.details()}")
            print(f"starting over: {error.details()}", file=sys.stderr)
            time.sleep(0.1 * 2**failures)
    print(f"moved {args.amount} from {args.source} to {args.target}")


if __name__ == "__main__":
    main()
