#!/usr/bin/env -S python3 -B
"""Checks random histories of clients across interrupted, aborted and repeated switches from etcd.

A seed selects the security settings, the stalled members and the moments of the interruptions. The
threads' timing is not reproducible. See migration.py for the arguments.
"""
import collections
import contextlib
import http.client
import itertools
import json
import random
import signal
import threading
import time
import unittest
import urllib.error
import urllib.request
from collections.abc import Iterator
from concurrent import futures
from typing import Any

from launch.cluster import Balancer, encode
from launch.process import TIMEOUT_SECONDS, Process, open_url, wait_for
from migration import ALL_KEYS, OPTIONS, PROGRAMS, MigrationTest, addresses, main, put

Json = dict[str, Any]

INTERRUPTIONS = 4
# Counted from the begin of a switch, the fence comes after 1 s, and the commit after 1.55 s.
SWITCH_SECONDS = 1.6
PAUSE_SECONDS = 0.05  # Between the calls of a client.


class CallError(Exception):
    """The outcome of the call is unknown."""


class Client:
    """Calls one balancer, and logs in again when its token is rejected."""

    def __init__(self, balancer: Balancer, has_user: bool) -> None:
        self._url = f"http://{balancer.client_address}/v3/"
        self._has_user = has_user
        self._token = ""

    def stream(self, path: str, message: Json) -> Iterator[Json]:
        try:
            if self._has_user and not self._token and path != "auth/authenticate":
                login = {"name": "app", "password": "secret"}
                self._token = self.call("auth/authenticate", login)["token"]
            request = urllib.request.Request(
                self._url + path, json.dumps(message).encode(),
                {"Authorization": self._token} if self._token else {})
            with open_url(request) as response:
                for line in response:
                    yield json.loads(line)
        except urllib.error.HTTPError as error:
            with error:
                text = error.read().decode()
            if "invalid auth token" in text:
                self._token = ""
            raise CallError(text) from error
        except (OSError, http.client.HTTPException) as error:
            raise CallError(repr(error)) from error

    def call(self, path: str, message: Json) -> Json:
        responses = list(self.stream(path, message))
        if not responses:
            raise CallError("no response")
        return responses[0]

    def repeat(self, path: str, message: Json, done: str | None = None) -> Json:
        """Repeats a call until it succeeds, or its error contains `done`."""
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            try:
                return self.call(path, message)
            except CallError as error:
                if done is not None and done in str(error):
                    return {}
                if time.monotonic() > deadline:
                    raise
            time.sleep(PAUSE_SECONDS)

    def log_out(self) -> None:
        self._token = ""


class Workload:
    """The loops of the clients, and what they have observed."""

    def __init__(self) -> None:
        self.stopping = threading.Event()
        self.acknowledged: dict[str, int] = {}  # The revisions, by key.
        self.holders: list[str] = []  # The keys with which the lock was held.
        self._held = threading.Lock()
        self._ids = itertools.count(1)

    def write(self, writer: Client, reader: Client) -> None:
        while not self.stopping.wait(PAUSE_SECONDS):
            key = f"key/{next(self._ids)}"
            with contextlib.suppress(CallError):
                header = writer.call("kv/put", put(key))["header"]
                self.acknowledged[encode(key)] = int(header["revision"])
                assert "kvs" in reader.call("kv/range", {"key": encode(key)}), f"{key} is missing"

    def lock(self, client: Client) -> None:
        while not self.stopping.is_set():
            lease = next(self._ids)
            client.repeat("lease/grant", {"ID": lease, "TTL": 600}, done="already exists")
            if (key := self._acquire(client, lease)) is not None:
                assert self._held.acquire(blocking=False), f"a second holder has lease {lease:x}"
                self.holders.append(key)
                time.sleep(2 * PAUSE_SECONDS)
                self._held.release()
            client.repeat("lease/revoke", {"ID": lease}, done="not found")

    @staticmethod
    def _acquire(client: Client, lease: int) -> str | None:
        """Like etcd's library, repeats the call only after a rejected token."""
        request = {"name": encode("lock"), "lease": lease}
        while True:
            try:
                return str(client.call("lock/lock", request)["key"])
            except CallError as error:
                if "invalid auth token" not in str(error):
                    return None

    @staticmethod
    def watch(client: Client, first_revision: int) -> list[Json]:
        """Returns the keys of all events, up to the put of the key "end"."""
        events: list[Json] = []
        last_progress = time.monotonic()
        while time.monotonic() < last_progress + TIMEOUT_SECONDS:
            start = int(events[-1]["mod_revision"]) + 1 if events else first_revision
            request = {"create_request": ALL_KEYS | {"start_revision": start}}
            with contextlib.suppress(CallError):
                for response in client.stream("watch", request):
                    if "result" not in response or response["result"].get("canceled"):
                        break
                    events += [event["kv"] for event in response["result"].get("events", [])]
                    last_progress = time.monotonic()
                    if events and events[-1]["key"] == encode("end"):
                        return events
            client.log_out()
            time.sleep(PAUSE_SECONDS)
        raise AssertionError("the watcher receives no events")


class HistoryTest(MigrationTest):
    def __init__(self, seed: int) -> None:
        super().__init__("check_history")
        self.seed = seed
        self.random = random.Random(seed)
        self.security = ["tls and users", "none", "users"][seed % 3]
        self.command_flags: list[str] = []

    def __str__(self) -> str:
        return f"seed {self.seed} (security: {self.security})"

    def start_clusters(self) -> list[Balancer]:
        etcdctl_flags, balancer_flags = [], []
        if self.security == "tls and users":
            files = self.start_etcd_with_tls_and_users("--bcrypt-cost=4")
            etcdctl_flags = [f"--{flag}" for flag in files]
            self.command_flags = [f"--etcd-{flag}" for flag in files]
            tls = self.etcd.directory
            for node in self.synod.nodes:
                url = f"https://{node.client_address}"
                node.flags += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}",
                               f"--cert-file={tls}/localhost.crt",
                               f"--key-file={tls}/localhost.key"]
            self.synod.balancer.flags.append(f"--backend-trusted-ca-file={tls}/ca.crt")
            balancer_flags = [*self.synod.balancer.flags, f"--etcd-trusted-ca-file={tls}/ca.crt",
                              f"--etcd-cert-file={tls}/root.crt", f"--etcd-key-file={tls}/root.key"]
        else:
            self.start_etcd("--bcrypt-cost=4")
        if self.security == "users":
            self.etcdctl("user", "add", "root:secret")
            self.etcdctl("auth", "enable")
        if self.security != "none":
            etcdctl_flags.append("--user=root:secret")
            self.command_flags.append("--user=root:secret")
            for command in ("user add app:secret", "role add app", "user grant-role app app"):
                self.etcdctl(*etcdctl_flags, *command.split())
            self.etcdctl(*etcdctl_flags, "role", "grant-permission", "app", "readwrite", "",
                         "--prefix")
        self.start_standby(*etcdctl_flags)
        return [self.start_balancer(name, *balancer_flags) for name in ("lb1", "lb2")]

    def interrupt_switch(self) -> None:
        """Starts a switch, stalls members of either cluster, and kills the command."""
        command = Process(PROGRAMS / "synodctl", self.synod.directory / "switch.log")
        command.log_path.write_text("")
        command.flags = ["migrate", f"--follow={addresses(self.etcd.nodes)}", "--switch",
                         f"--endpoints={self.synod.balancer.client_address}", *self.command_flags]
        stalled = [self.random.choice(cluster.nodes) for cluster in (self.etcd, self.synod)
                   if self.random.random() < 0.6]
        stall_time = self.random.uniform(0, SWITCH_SECONDS)
        kill_time = self.random.uniform(max(stall_time, SWITCH_SECONDS / 2), SWITCH_SECONDS)
        aborts, resumes_first = self.random.random() < 0.7, self.random.random() < 0.3

        with contextlib.ExitStack() as stalls:
            stalls.callback(command.kill)
            command.start()
            wait_for("the switch to begin", lambda: not command.is_running() or
                     "Switching" in command.log_path.read_text(), interval=0.02)
            time.sleep(stall_time)
            for member in stalled:
                member.send_signal(signal.SIGSTOP)
                stalls.callback(member.send_signal, signal.SIGCONT)
            time.sleep(kill_time - stall_time)
            command.kill()
            if resumes_first:
                stalls.close()
            if aborts:
                self.repeat_command("--abort", "etcd is not fenced", "the switch is committed")

    def repeat_command(self, flag: str, *results: str) -> None:
        outputs = []

        def succeeds() -> bool:
            outputs.append(self.migrate(flag, *self.command_flags)[1])
            self.assertNotIn("may lack", outputs[-1])
            self.assertLess(len(outputs), 4, outputs)
            return any(result in outputs[-1] for result in results)
        wait_for(flag, succeeds)

    def check_history(self) -> None:
        balancers = self.start_clusters()
        clients = (Client(balancer, self.security != "none")
                   for balancer in itertools.cycle(balancers))
        checker = next(clients)
        first_revision = int(checker.repeat("kv/put", put("begin"))["header"]["revision"])
        workload = Workload()
        executor = futures.ThreadPoolExecutor(9)
        self.addCleanup(executor.shutdown, wait=False)
        self.addCleanup(workload.stopping.set)
        watchers = [executor.submit(workload.watch, next(clients), first_revision)
                    for _ in balancers]
        loops = [executor.submit(workload.write, next(clients), next(clients))]
        loops += [executor.submit(workload.lock, next(clients)) for _ in range(5)]
        loops += [executor.submit(workload.write, next(clients), next(clients))]

        def await_progress() -> None:
            writes, turns = len(workload.acknowledged) + 3, len(workload.holders) + 2
            wait_for("writes and holders", lambda: any(loop.done() for loop in loops) or
                     (len(workload.acknowledged) >= writes and len(workload.holders) >= turns))

        await_progress()
        for _ in range(INTERRUPTIONS):
            self.interrupt_switch()
        self.repeat_command("--switch", "Switched")
        await_progress()
        for member in self.etcd.nodes:
            member.kill()
        await_progress()
        workload.stopping.set()
        for loop in loops:
            loop.result(TIMEOUT_SECONDS)
        last_revision = int(checker.repeat("kv/put", put("end"))["header"]["revision"])

        stored = {kv["key"]: kv for kv in checker.repeat("kv/range", ALL_KEYS)["kvs"]}
        for key, revision in workload.acknowledged.items():
            self.assertEqual(int(stored[key]["mod_revision"]), revision)
        self.assertEqual({kv["version"] for kv in stored.values()}, {"1"})  # None was repeated.
        for watcher in watchers:
            events = watcher.result(TIMEOUT_SECONDS)
            # Each revision of this workload has exactly one event.
            self.assertEqual([int(event["mod_revision"]) for event in events],
                             list(range(first_revision, last_revision + 1)))
        # A candidate that had lost its place would have created its key twice.
        created = [event["key"] for event in events if event.get("version") == "1"]
        self.assertEqual(set(collections.Counter(created).values()), {1})
        self.assertEqual([key for key in created if key in workload.holders], workload.holders)


def load_tests(*_: object) -> unittest.TestSuite:
    return unittest.TestSuite(HistoryTest(seed) for seed in OPTIONS.seeds)


if __name__ == "__main__":
    main()
