#!/usr/bin/env python3
"""Waits to be elected, runs one job per second as the leader, and then resigns."""
import argparse
import sys
import threading
import time

import grpc

from connect import TIMEOUT_SECONDS, connect
from etcd import election_pb2, election_pb2_grpc, kv_pb2, kv_pb2_grpc, lease_pb2, lease_pb2_grpc

TTL_SECONDS = 5


def keep_alive(leases, lease_id, stop):
    """Renews the lease every second until `stop` is set."""
    request = lease_pb2.LeaseKeepAliveRequest(ID=lease_id)
    while not stop.wait(1):
        try:
            next(leases.LeaseKeepAlive(iter([request]), timeout=2))
        except grpc.RpcError as error:
            print(f"cannot renew the lease: {error.details()}", file=sys.stderr)


def put_if_leader(kv, leader, key, value):
    """Writes the key and returns True, unless the leadership has ended.

    A lease can expire at any time, for example while this process is paused. Only a check in the
    same transaction as the write is reliable.
    """
    request = kv_pb2.TxnRequest()
    request.compare.add(key=leader.key, target="CREATE", result="EQUAL", create_revision=leader.rev)
    request.success.add(request_put=kv_pb2.PutRequest(key=key, value=value))
    return kv.Txn(request, timeout=TIMEOUT_SECONDS).succeeded


def lead(channel, lease_id, name, jobs):
    print(f"{name}: campaigning")
    request = election_pb2.CampaignRequest(name=b"scheduler", lease=lease_id, value=name.encode())
    leader = election_pb2_grpc.ElectionStub(channel).Campaign(request).leader  # Blocks.
    print(f"{name}: elected")

    kv = kv_pb2_grpc.KVStub(channel)
    for job in range(1, jobs + 1):
        if not put_if_leader(kv, leader, b"last-job", f"{job} by {name}".encode()):
            sys.exit(f"{name}: lost the leadership")
        time.sleep(1)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("name")
    parser.add_argument("jobs", type=int)
    args = parser.parse_args()
    sys.stdout.reconfigure(line_buffering=True)
    channel = connect()

    leases = lease_pb2_grpc.LeaseStub(channel)
    lease = leases.LeaseGrant(lease_pb2.LeaseGrantRequest(TTL=TTL_SECONDS), timeout=TIMEOUT_SECONDS)
    stop = threading.Event()
    threading.Thread(target=keep_alive, args=(leases, lease.ID, stop)).start()
    try:
        lead(channel, lease.ID, args.name, args.jobs)
    finally:
        stop.set()

    # Revoking the lease deletes the leader's key, so the next candidate is elected at once.
    leases.LeaseRevoke(lease_pb2.LeaseRevokeRequest(ID=lease.ID), timeout=TIMEOUT_SECONDS)
    print(f"{args.name}: resigned")


if __name__ == "__main__":
    main()
