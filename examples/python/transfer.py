#!/usr/bin/python3
"""Moves an amount between two accounts exactly once, even if a response is lost."""
import argparse
import sys
import time
import uuid

import grpc

from connect import TIMEOUT_SECONDS, connect
from etcd import kv_pb2, kv_pb2_grpc

MAX_ATTEMPTS = 6
RETRYABLE = (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED)


def commit(kv, request, revision):
    """Executes the transaction once. `revision` must come from a recent response."""
    # All attempts carry the same ID, so a retry receives the result of the first execution.
    metadata = [("synod-request-id", f"{revision}/{uuid.uuid4()}")]
    for attempt in range(1, MAX_ATTEMPTS + 1):
        try:
            return kv.Txn(request, metadata=metadata, timeout=TIMEOUT_SECONDS)
        except grpc.RpcError as error:
            if error.code() not in RETRYABLE or attempt == MAX_ATTEMPTS:
                sys.exit(f"the transfer may or may not have been applied: {error.details()}")
            print(f"retrying with the same request ID: {error.details()}", file=sys.stderr)
            time.sleep(0.1 * 2**attempt)


def try_transfer(kv, source, target, amount):
    """Returns False, without any effect, if another client changed an account in the meantime."""
    request = kv_pb2.TxnRequest()
    for account, change in ((source, -amount), (target, amount)):
        key = account.encode()
        read = kv.Range(kv_pb2.RangeRequest(key=key), timeout=TIMEOUT_SECONDS)
        if not read.kvs:
            sys.exit(f"{account} does not exist")
        pair = read.kvs[0]
        balance = int(pair.value) + change
        if balance < 0:
            sys.exit(f"{account} has insufficient funds")
        request.compare.add(key=key, target="MOD", result="EQUAL", mod_revision=pair.mod_revision)
        request.success.add(request_put=kv_pb2.PutRequest(key=key, value=str(balance).encode()))
    return commit(kv, request, read.header.revision).succeeded


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("source")
    parser.add_argument("target")
    parser.add_argument("amount", type=int)
    args = parser.parse_args()
    if args.amount <= 0 or args.source == args.target:
        parser.error("expected two different accounts and a positive amount")

    kv = kv_pb2_grpc.KVStub(connect())
    while not try_transfer(kv, args.source, args.target, args.amount):
        print("an account has changed; starting over", file=sys.stderr)
    print(f"moved {args.amount} from {args.source} to {args.target}")


if __name__ == "__main__":
    main()
