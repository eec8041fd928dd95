#!/usr/bin/env python3
"""Serves the Greeter service."""
import argparse
from concurrent import futures

import grpc

import greeter_pb2
import greeter_pb2_grpc


class Greeter(greeter_pb2_grpc.GreeterServicer):
    def __init__(self, address):
        self._address = address

    def Greet(self, request, context):
        return greeter_pb2.GreetResponse(greeting=f"Hello, {request.name}", server=self._address)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("address", help="HOST:PORT to listen on")
    args = parser.parse_args()

    server = grpc.server(futures.ThreadPoolExecutor())
    greeter_pb2_grpc.add_GreeterServicer_to_server(Greeter(args.address), server)
    server.add_insecure_port(args.address)
    server.start()
    server.wait_for_termination()


if __name__ == "__main__":
    main()
