"""The Python callers. See callers.go for the workload and history.go for the output.

Usage: callers.py ENDPOINTS CA_FILE HISTORY_FILE. Runs until standard input is closed.
"""
import itertools
import json
import random
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import etcd3
import grpc

CALLERS = 16
KEY_COUNT = 64
CALL_TIMEOUT_SECONDS = 10
MAX_THINK_SECONDS = 0.05


def state(value, metadata):
    return {"Version": metadata.version, "Value": value.decode()} if metadata else {"Version": 0}


def execute(client, call):
    """Returns the previous state of the key and whether the call wrote to it."""
    key = call["Key"]
    if call["Kind"] == "get":
        return state(*client.get(key)), False
    if call["Kind"] == "put":
        previous = client.put(key, call["Value"], prev_kv=True).prev_kv
        return state(previous.value, previous), True
    tx = client.transactions
    succeeded, responses = client.transaction(
        compare=[tx.version(key) == call["Expected"]],
        success=[tx.get(key), tx.put(key, call["Value"])],
        failure=[tx.get(key)])
    return state(*next(iter(responses[0]), (None, None))), succeeded


def execute_with_login(client, call):
    """Logs in again and repeats the call if the token has expired, as the other clients do."""
    try:
        return execute(client, call)
    except grpc.RpcError as error:
        if error.code() != grpc.StatusCode.UNAUTHENTICATED:
            raise
    request = etcd3.etcdrpc.AuthenticateRequest(name="root", password="root")
    token = etcd3.etcdrpc.AuthStub(client.channel).Authenticate(request, client.timeout).token
    client.metadata, client.call_credentials = (("token", token),), None
    return execute(client, call)


class Callers:
    def __init__(self, history):
        self.history = history
        self.lock = threading.Lock()
        self.values = itertools.count()
        self.stopping = threading.Event()

    def run(self, client):
        while not self.stopping.is_set():
            key = f"key/{random.randrange(KEY_COUNT)}"
            if random.random() < 0.5:
                self.record(client, Kind="put", Key=key)
                continue
            seen = self.record(client, Kind="get", Key=key)
            if seen and random.random() < 0.5:
                self.record(client, Kind="cas", Key=key, Expected=seen["Version"])

    def record(self, client, **call):
        """Makes a call and returns the state that it saw, or None if it failed."""
        time.sleep(random.uniform(0, MAX_THINK_SECONDS))
        if call["Kind"] != "get":
            with self.lock:
                call["Value"] = f"python-{next(self.values)}"
        call["Start"] = time.monotonic_ns()
        try:
            call["Seen"], call["Wrote"] = execute_with_login(client, call)
        except (etcd3.Etcd3Exception, grpc.RpcError) as error:
            cause = error if isinstance(error, grpc.RpcError) else error.__context__
            call["Error"] = f"{cause.code().name}: {cause.details()}"
        call["End"] = time.monotonic_ns()
        with self.lock:
            print(json.dumps(call), file=self.history)
        return call.get("Seen")


def main(endpoints, ca_file, history_file):
    security = {"ca_cert": ca_file, "user": "root", "password": "root"} if ca_file else {}
    # An etcd3 client has a single endpoint, so the callers are spread over one client for each.
    clients = [
        etcd3.client(*endpoint.split(":"), timeout=CALL_TIMEOUT_SECONDS, **security)
        for endpoint in endpoints.split(",")
    ]
    with open(history_file, "w") as history, ThreadPoolExecutor(CALLERS) as pool:
        callers = Callers(history)
        futures = [pool.submit(callers.run, clients[i % len(clients)]) for i in range(CALLERS)]
        sys.stdin.read()
        callers.stopping.set()
        for future in futures:
            future.result()


main(*sys.argv[1:])
