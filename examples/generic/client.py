#!/usr/bin/env python3
"""Calls the Greeter service over one connection and counts the responses of each server."""
import argparse
import collections

import grpc

import greeter_pb2
import greeter_pb2_grpc

CALLS = 60


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("address", help="HOST:PORT to connect to")
    args = parser.parse_args()

    with grpc.insecure_channel(args.address) as channel:
        greeter = greeter_pb2_grpc.GreeterStub(channel)
        request = greeter_pb2.GreetRequest(name="world")
        counts = collections.Counter(greeter.Greet(request, timeout=5).server for _ in range(CALLS))
    for server, count in sorted(counts.items()):
        print(f"{server} handled {count} calls")


if __name__ == "__main__":
    main()
