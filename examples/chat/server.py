#!/usr/bin/env python3
"""A replica that hosts chat rooms, and is a candidate for the scheduler."""
import argparse
import base64
import collections
import pathlib
import signal
import sys
import threading
from collections.abc import Iterator
from concurrent import futures
from typing import Any

import grpc

sys.path += [str(pathlib.Path(__file__).parent.with_name(name)) for name in ("chat", "shop")]
from register import Store, StoreError, registered  # noqa: E402

pb, services = grpc.protos_and_services("chat.proto")
MAX_CALLS = 100
SHUTDOWN_SECONDS = 2


def encode(data: str | bytes) -> str:
    return base64.b64encode(data.encode() if isinstance(data, str) else data).decode()


def created_at(key: str, revision: int | str) -> dict[str, Any]:
    """Returns a comparison. Revision 0 means that the key does not exist."""
    return {"key": encode(key), "target": "CREATE", "result": "EQUAL", "create_revision": revision}


def call_store(store: Store, context: grpc.ServicerContext, method: str,
               request: dict[str, Any]) -> dict[str, Any]:
    try:
        return store.call(method, request)
    except StoreError as error:
        context.abort(grpc.StatusCode.UNAVAILABLE, f"store: {error}")
        raise


class Room:
    def __init__(self) -> None:
        self.messages: list[Any] = []
        self.changed = threading.Condition()


class Rooms:
    """Listeners get new messages from memory, because all calls of a room reach one replica."""

    def __init__(self, store: Store, address: str) -> None:
        self._store = store
        self._address = address
        self._rooms: dict[str, Room] = collections.defaultdict(Room)

    def _catch_up(self, context: grpc.ServicerContext, prefix: str, room: Room) -> None:
        """Loads what other replicas have stored while they had the room."""
        found = call_store(self._store, context, "kv/range", {
            "key": encode(f"{prefix}{len(room.messages) + 1:012}"),
            "range_end": encode(prefix + "~")})
        room.messages += [pb.Message.FromString(base64.b64decode(entry["value"]))
                          for entry in found.get("kvs", [])]
        room.changed.notify_all()

    def _find(self, context: grpc.ServicerContext) -> tuple[str, Room]:
        name = str(dict(context.invocation_metadata()).get("room", ""))
        if not name.isalnum():
            context.abort(grpc.StatusCode.INVALID_ARGUMENT, "a room has only letters and digits")
        return f"chat/rooms/{name}/", self._rooms[name]

    def Post(self, request: Any, context: grpc.ServicerContext) -> Any:
        prefix, room = self._find(context)
        with room.changed:
            # The balancers see a move moments apart, so the former replica may have written too.
            while True:
                message = pb.Message(number=len(room.messages) + 1, text=request.text,
                                     replica=self._address)
                key = f"{prefix}{message.number:012}"
                put = {"key": encode(key), "value": encode(message.SerializeToString())}
                if call_store(self._store, context, "kv/txn", {
                        "compare": [created_at(key, 0)],
                        "success": [{"request_put": put}]}).get("succeeded"):
                    break
                self._catch_up(context, prefix, room)
            room.messages.append(message)
            room.changed.notify_all()
        return message

    def Listen(self, request: Any, context: grpc.ServicerContext) -> Iterator[Any]:
        prefix, room = self._find(context)
        sent = max(request.after, 0)
        with room.changed:
            self._catch_up(context, prefix, room)
        while context.is_active():
            with room.changed:
                room.changed.wait_for(lambda: len(room.messages) > sent, timeout=1)  # noqa: B023
                news = room.messages[sent:]
            sent += len(news)
            yield from news


class Scheduler:
    def __init__(self, store: Store, address: str) -> None:
        self._store = store
        self._address = address

    def Assign(self, request: Any, context: grpc.ServicerContext) -> Any:
        # The balancer names the winner's key. Once that is gone, this replica cannot write.
        metadata = dict(context.invocation_metadata())
        is_elected = created_at(str(metadata["synod-election-key"]),
                                str(metadata["synod-election-revision"]))
        job = f"chat/jobs/{request.job}"
        assign_once = {
            "compare": [created_at(job, 0)],
            "success": [{"request_put": {"key": encode(job), "value": encode(self._address)}}]}
        response = call_store(self._store, context, "kv/txn", {
            "compare": [is_elected],
            "success": [{"request_txn": assign_once}, {"request_range": {"key": encode(job)}}]})
        if not response.get("succeeded"):
            context.abort(grpc.StatusCode.UNAVAILABLE, "this replica has been deposed")
        stored = response["responses"][1]["response_range"]["kvs"][0]["value"]
        return pb.Assignment(replica=base64.b64decode(stored).decode())


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("store", help="the URL of a balancer or a node")
    parser.add_argument("address", help="HOST:PORT to listen on")
    args = parser.parse_args()
    stop_signals = {signal.SIGINT, signal.SIGTERM}
    signal.pthread_sigmask(signal.SIG_BLOCK, stop_signals)

    store = Store(args.store)
    server = grpc.server(futures.ThreadPoolExecutor(MAX_CALLS), maximum_concurrent_rpcs=MAX_CALLS,
                         options=[("grpc.so_reuseport", 0)])
    services.add_RoomsServicer_to_server(Rooms(store, args.address), server)
    services.add_SchedulerServicer_to_server(Scheduler(store, args.address), server)
    server.add_insecure_port(args.address)
    server.start()
    # The oldest key wins an election, so a registration is also a campaign.
    with registered(store, "rooms", args.address), registered(store, "scheduler", args.address):
        signal.sigwait(stop_signals)
    server.stop(SHUTDOWN_SECONDS).wait()


if __name__ == "__main__":
    main()
