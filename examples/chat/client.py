#!/usr/bin/env python3
"""Calls the chat through one balancer."""
import argparse
import pathlib
import sys
import time
from typing import Any

import grpc

sys.path.append(str(pathlib.Path(__file__).parent))
pb, services = grpc.protos_and_services("chat.proto")
TIMEOUT_SECONDS = 15
RECONNECT_DELAY_SECONDS = 0.1


def listen(rooms: Any, room: str) -> None:
    """Follows the room from one replica to the next."""
    last = 0
    while True:
        try:
            for message in rooms.Listen(pb.ListenRequest(after=last), metadata=[("room", room)]):
                print(f"{message.number}: {message.text}", flush=True)
                last = message.number
        except grpc.RpcError as error:
            if error.code() != grpc.StatusCode.UNAVAILABLE:
                raise
        time.sleep(RECONNECT_DELAY_SECONDS)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("balancer", help="HOST:PORT")
    parser.add_argument("command", choices=["post", "listen", "assign"])
    parser.add_argument("name", help="of the room or the job")
    parser.add_argument("text", nargs="?", default="")
    args = parser.parse_args()

    channel = grpc.insecure_channel(args.balancer)
    try:
        if args.command == "listen":
            listen(services.RoomsStub(channel), args.name)
        elif args.command == "post":
            print(services.RoomsStub(channel).Post(
                pb.PostRequest(text=args.text), TIMEOUT_SECONDS, [("room", args.name)]).replica)
        else:
            print(services.SchedulerStub(channel).Assign(
                pb.AssignRequest(job=args.name), TIMEOUT_SECONDS).replica)
    except grpc.RpcError as error:
        sys.exit(f"{error.code().name}: {error.details()}")


if __name__ == "__main__":
    main()
