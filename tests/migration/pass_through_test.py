#!/usr/bin/env -S python3 -B
"""Tests balancers with --etcd-endpoints during a switch. See migration.py for the arguments."""
import base64
import contextlib
import http.client
import itertools
import json
import signal
import subprocess
import threading
from concurrent import futures

from launch.cluster import Balancer, encode
from launch.process import (
    TIMEOUT_SECONDS,
    Process,
    fetch,
    free_address,
    request,
    wait_for,
)
from migration import (
    ETCDCTL,
    PROGRAMS,
    SWITCH_STEPS,
    MigrationTest,
    Relay,
    Writer,
    addresses,
    call_any,
    main,
    next_result,
    open_stream,
    put,
    read,
    rejection,
    watch,
)


class Counter:
    """Writes a key through one balancer and reads it through another, and never retries."""

    def __init__(self, key, writer, reader):
        self.key = key
        self.count = 0
        self._servers = writer, reader
        self._stopping = threading.Event()
        self._executor = futures.ThreadPoolExecutor(1)

    def __enter__(self):
        self._result = self._executor.submit(self._run)
        self.await_writes()
        return self

    def __exit__(self, *_):
        self._stopping.set()
        self._executor.shutdown()
        self._result.result()

    def await_writes(self):
        target = self.count + 5
        wait_for("writes", lambda: self.count >= target or self._result.done())

    def _run(self):
        writer, reader = self._servers
        while not self._stopping.wait(0.002):
            error = rejection(writer, "kv/put", put(self.key))
            assert not error, error
            self.count += 1
            # The version shows a lost or repeated write as well as a stale read.
            version = int(read(reader, self.key)["version"])
            assert version == self.count, f"version {version} after {self.count} writes"


class PassThroughTest(MigrationTest):
    def start_all(self):
        self.start_etcd()
        self.start_standby()
        return self.start_balancer("lb1"), self.start_balancer("lb2")

    def start_etcdctl(self, balancer, *arguments):
        client = Process(ETCDCTL, self.synod.directory / f"etcdctl-{arguments[0]}.log")
        client.flags = [f"--endpoints={balancer.client_address}", *arguments]
        self.addCleanup(client.kill)
        client.start()
        return client

    def switch_through(self, balancer):
        self.expect_success("Switched", "--switch", f"--endpoints={balancer.client_address}")

    def test_calls_and_streams_continue(self):
        first, second = self.start_all()
        idle_watch = self.enterContext(watch(first, "idle"))
        busy_watch = self.enterContext(watch(second, "a"))
        for lease in (1, 2):
            first.call("lease/grant", {"ID": lease, "TTL": 600})
        held = first.call("lock/lock", {"name": encode("lock"), "lease": 1})
        executor = self.enterContext(futures.ThreadPoolExecutor(1))
        waiter = executor.submit(second.call, "lock/lock", {"name": encode("lock"), "lease": 2})
        queued = wait_for("the waiter", lambda: first.call(
            "kv/range", {"key": encode("lock/2")}).get("kvs"))[0]
        first.call("election/campaign", {"name": encode("e"), "lease": 1, "value": encode("one")})
        observer = self.enterContext(open_stream(first, "election/observe", {"name": encode("e")}))
        next_result(observer)
        first.call("lease/grant", {"ID": 3, "TTL": 9})
        renewer = self.start_etcdctl(second, "lease", "keep-alive", "3")

        with Counter("a", first, second) as a, Counter("b", second, first) as b:
            self.assertIn("version", read(self.etcd.nodes[0], "a"))
            revision = read(first, "a")["mod_revision"]
            self.expect_success("Equal", "--verify")
            first.call("kv/compaction", {"revision": revision})
            self.synod.balancer.call("kv/compaction", {"revision": revision})
            self.switch_through(first)
            for member in self.etcd.nodes:
                member.kill()
            a.await_writes()
            b.await_writes()

        versions = []
        while len(versions) < a.count:
            versions += [int(event["kv"]["version"]) for event in next_result(busy_watch)["events"]]
        self.assertEqual(versions, list(range(1, a.count + 1)))
        second.put("idle", "value")
        self.assertEqual(next_result(idle_watch)["events"][0]["kv"]["key"], encode("idle"))

        second.call("kv/put", put("e/1", "two", lease=1))
        self.assertEqual(next_result(observer)["kv"]["value"], encode("two"))
        self.assertFalse(waiter.done())
        second.call("lock/unlock", {"key": held["key"]})
        self.assertEqual(waiter.result(TIMEOUT_SECONDS)["key"], queued["key"])
        renewals = renewer.log_path.read_text().count("keepalived")
        wait_for("a renewal", lambda: renewer.log_path.read_text().count("keepalived") > renewals)

    def queue(self, server):
        """Returns the keys and creation revisions of the candidates for "lock", in their order."""
        keys = server.call("kv/range", {"key": encode("lock/"), "range_end": encode("lock0"),
                                        "sort_target": "CREATE", "sort_order": "ASCEND"})
        return [(kv["key"], kv["create_revision"]) for kv in keys.get("kvs", [])]

    def enqueue(self, balancers, count, path="lock/lock"):
        """Returns the futures of `count` candidates, of which the first is the holder."""
        executor = futures.ThreadPoolExecutor(count)
        self.addCleanup(executor.shutdown, wait=False)
        calls = []
        for lease, balancer in zip(range(1, count + 1), itertools.cycle(balancers)):
            balancer.call("lease/grant", {"ID": lease, "TTL": 600})
            calls.append(executor.submit(balancer.call, path,
                                         {"name": encode("lock"), "lease": lease}))
            wait_for("the candidate", lambda: len(self.queue(balancers[0])) == len(calls))
        return calls

    def expect_turns(self, balancer, calls, queue):
        """Expects that the candidates still form `queue`, and succeed one at a time."""
        for position, call in enumerate(calls):
            self.assertEqual(self.queue(balancer), queue[position:])
            call.result(TIMEOUT_SECONDS)
            self.assertFalse(any(later.done() for later in calls[position + 1:]))
            balancer.call("lock/unlock", {"key": queue[position][0]})

    def test_candidates_keep_their_order(self):
        balancers = self.start_all()
        calls = self.enqueue(balancers, 7, "election/campaign")
        queue = self.queue(balancers[0])
        self.switch_through(balancers[0])
        self.expect_turns(balancers[0], calls, queue)

    def test_lock_has_one_holder_after_an_abort_with_a_stalled_member(self):
        self.start_etcd()
        self.start_standby()
        stalled, healthy = self.etcd.followers()
        self.etcd.nodes.sort(key=lambda member: member is not healthy)
        balancers = [self.start_balancer(member.name + "-lb",
                                         f"--etcd-endpoints={member.client_address}")
                     for member in (healthy, stalled)]
        calls = self.enqueue(balancers, 7)
        queue = self.queue(healthy)

        stalled.send_signal(signal.SIGSTOP)
        self.interrupt_at_fence(lambda command: command.kill())
        self.expect_success("etcd is not fenced", "--abort")
        stalled.send_signal(signal.SIGCONT)
        self.expect_turns(stalled, calls, queue)

    def test_waiting_call_without_a_lease_fails_instead_of_losing_its_place(self):
        first, _ = self.start_all()
        self.enqueue([first], 1)
        with futures.ThreadPoolExecutor(1) as executor:
            waiter = executor.submit(rejection, first, "lock/lock", {"name": encode("lock")})
            wait_for("the waiter", lambda: len(self.queue(first)) == 2)
            self.switch_through(first)
            first.call("lease/revoke", {"ID": 1})
            self.assertIn("cannot keep its place", waiter.result(TIMEOUT_SECONDS))

    def test_candidate_that_gives_up_during_the_fence_leaves_no_key(self):
        first, _ = self.start_all()
        for lease in (1, 2):
            first.call("lease/grant", {"ID": lease, "TTL": 600})
        first.call("lock/lock", {"name": encode("lock"), "lease": 1})
        waiter = http.client.HTTPConnection(first.client_address, timeout=TIMEOUT_SECONDS)
        waiter.request("POST", "/v3/lock/lock", json.dumps({"name": encode("lock"), "lease": 2}))
        key = {"key": encode("lock/2")}
        wait_for("the waiter", lambda: "kvs" in first.call("kv/range", key))

        def give_up_and_crash(command):
            waiter.close()
            command.kill()

        self.interrupt_at_fence(give_up_and_crash)
        self.switch_through(first)
        wait_for("the key's removal", lambda: "kvs" not in first.call("kv/range", key))

    def test_watcher_that_is_catching_up_misses_nothing(self):
        first, _ = self.start_all()
        # etcd sends the history in batches of 1,000 revisions, whose headers are ahead of them.
        value = "x" * 10_000
        with futures.ThreadPoolExecutor(8) as executor:
            list(executor.map(lambda _: self.etcd.nodes[0].put("key", value), range(3100)))
        stream = self.enterContext(open_stream(
            first, "watch", {"create_request": {"key": encode("key"), "start_revision": 1}}))
        self.switch_through(first)
        first.put("key", "last")

        events = []
        while not events or events[-1]["kv"]["value"] != encode("last"):
            events += next_result(stream).get("events", [])
        self.assertEqual([int(event["kv"]["version"]) for event in events], list(range(1, 3102)))

    def test_clients_do_not_depend_on_the_standby(self):
        first, second = self.start_all()
        first.call("lease/grant", {"ID": 1, "TTL": 600})
        with Counter("a", first, second) as counter:
            for node in self.synod.nodes:
                node.send_signal(signal.SIGSTOP)
            late = self.start_balancer("late")
            late.put("b", "value")
            self.assertEqual(late.call("lease/keepalive", {"ID": 1})["result"]["TTL"], "600")
            for node in self.synod.nodes:
                node.kill()
            counter.await_writes()
        self.assertEqual(read(self.etcd.nodes[1], "b")["version"], "1")

    def test_balancer_that_misses_the_switch_serves_nothing_stale(self):
        first, paused = self.start_all()
        cut_off = self.start_balancer("cut-off", f"--backends={free_address()}",
                                      "--retry-max-wait=0")
        cut_off.call("lease/grant", {"ID": 1, "TTL": 600})
        paused.put("key", "old")
        stream = self.enterContext(watch(cut_off, "key"))
        paused.send_signal(signal.SIGSTOP)
        self.switch_through(first)
        first.put("key", "new")
        paused.send_signal(signal.SIGCONT)

        self.assertEqual(read(paused, "key")["value"], encode("new"))
        with futures.ThreadPoolExecutor(2) as executor:
            errors = executor.map(lambda call: rejection(cut_off, *call),
                                  [("kv/range", {"key": encode("key")}), ("kv/put", put("key"))])
            for error in errors:
                self.assertIn("cannot tell whether Synod has taken over", error)
        self.assertIn(b"cannot tell whether Synod has taken over", stream.readline())

    def test_held_writes_outlast_an_abort_and_a_killed_balancer(self):
        first, second = self.start_all()
        with Counter("a", first, first) as counter:
            self.interrupt_at_fence(lambda command: command.kill())
            self.assertIn("version", read(second, "a"))
            self.expect_success("etcd is not fenced", "--abort")
            counter.await_writes()
            self.assertIn("Switched", self.interrupt_at_fence(lambda _: second.kill()))
            counter.await_writes()
        second.start()
        second.wait_until_ready()
        self.assertEqual(int(read(second, "a")["version"]), counter.count)

    def test_balancer_may_die_at_every_step(self):
        first, victim = self.start_all()
        steps = [*SWITCH_STEPS, "Switch"]  # The last one is the commit.

        def restart_victim(method, _):
            if not steps or method != steps[0]:
                return False
            del steps[0]
            victim.kill()
            victim.start()
            wait_for("the balancer", lambda: read(victim, "a"))
            return True

        # The command reaches the standby through the victim too, and loses each step's response.
        relays = [[self.enterContext(contextlib.closing(Relay(server, restart_victim)))]
                  for server in (self.etcd.nodes[0], victim)]
        with Counter("a", first, first) as counter, Writer([victim]) as writer:
            writer.await_writes(3)
            command = self.start_command(*relays, "--switch")
            wait_for("the switch", lambda: not command.is_running())
            self.assertIn("Switched", command.log_path.read_text())
            self.assertEqual(steps, [])
            counter.await_writes()
            writer.await_writes(3)
        self.expect_acknowledged_keys(writer)
        self.assertIn("corrupt", rejection(self.etcd.nodes[0], "kv/put", put("late")))

    def test_alarms_members_and_users_before_the_switch(self):
        first, _ = self.start_all()
        members = first.call("cluster/member/list", {})["members"]
        self.assertIn(f"http://{first.client_address}",
                      [url for member in members for url in member.get("clientURLs", [])])
        wait_for("the diagnosis", lambda: "standby of etcd" in self.synod.synodctl("doctor").stdout)
        self.assertIn("standby", rejection(first, "auth/role/add", {"name": "role"}))
        large = base64.b64encode(bytes(1_400_000)).decode()
        first.call("kv/put", {"key": encode("large"), "value": large})
        self.assertEqual(read(first, "large")["value"], large)
        self.assertIn("key is not provided", rejection(first, "kv/put", {}))
        renewals = fetch(f"http://{first.client_address}/v3/lease/keepalive", '{"ID":7}' * 20_000)
        self.assertEqual(renewals.count("result"), 20_000)
        self.assertIn("JSON", rejection(first, "kv/put", []))

        call_any(self.etcd, "maintenance/alarm",
                 {"action": "ACTIVATE", "memberID": 1, "alarm": "NOSPACE"})
        self.assertIn("space exceeded", rejection(first, "kv/put", put("key")))
        self.expect_failure("etcd has a NOSPACE alarm", "--switch")

    def test_health_is_that_of_the_store_in_use(self):
        self.start_etcd()
        self.start_standby()
        working = self.start_balancer("working")
        mistyped = Balancer(self.synod, "mistyped")
        mistyped.flags.append(f"--etcd-endpoints=http://{free_address()}")
        self.addCleanup(mistyped.kill)
        mistyped.start()
        for path in ("/readyz", "/health"):
            wait_for(path, lambda path=path: request(mistyped.metrics_url + path)[0] == 503)
        self.assertIn('"critical"', mistyped.get("/diagnosis"))

        self.switch_through(working)
        mistyped.wait_until_ready()
        mistyped.put("key", "value")

    def test_reload_cannot_remove_etcd(self):
        self.start_etcd()
        self.start_standby()
        path = self.synod.directory / "balancer.json"
        path.write_text(json.dumps({"etcd-endpoints": addresses(self.etcd.nodes)}))
        balancer = self.synod.balancer
        balancer.flags.append(f"--config-file={path}")
        balancer.restart()
        balancer.wait_until_ready()
        path.write_text("{}")
        balancer.send_signal(signal.SIGHUP)
        wait_for("the rejection", lambda: "--etcd-endpoints requires a restart" in
                 balancer.log_path.read_text())
        balancer.put("key", "value")
        balancer.stop()

    def test_tls_and_users(self):
        files = self.start_etcd_with_tls_and_users()
        self.start_standby(*(f"--{flag}" for flag in files))
        flags = [f"--etcd-{name}-file={flag.partition('=')[2]}"
                 for name, flag in zip(["trusted-ca", "cert", "key"], files, strict=True)]
        balancer = self.start_balancer("lb1", *flags)
        cut_off = self.start_balancer("cut-off", *flags, f"--backends={free_address()}",
                                      "--retry-max-wait=0")

        def etcdctl(server, *arguments):
            command = [ETCDCTL, f"--endpoints={server.client_address}", "--dial-timeout=30s",
                       *arguments]
            result = subprocess.run(command, capture_output=True, text=True,
                                    timeout=TIMEOUT_SECONDS, check=False)
            return result.stdout + result.stderr

        # The balancer's certificate has the name root, which its clients must not inherit.
        self.assertIn("user name is empty", etcdctl(balancer, "put", "key", "value"))
        self.assertIn("user name is empty", rejection(balancer, "kv/put", put("key")))
        user = "--user=root:secret"
        self.assertIn("OK", etcdctl(cut_off, user, "put", "key", "old"))
        watcher = self.start_etcdctl(balancer, "watch", "key", "--rev=1", user)
        wait_for("the first event", lambda: "old" in watcher.log_path.read_text())

        self.expect_success("Switched", "--switch", user, *(f"--etcd-{flag}" for flag in files))
        self.assertIn("OK", etcdctl(balancer, user, "put", "key", "new"))
        wait_for("the second event", lambda: "new" in watcher.log_path.read_text())
        self.assertEqual(watcher.log_path.read_text().count("PUT"), 2)
        self.assertIn("cannot tell", rejection(cut_off, "kv/range", {"key": encode("key")}))
        subprocess.run([PROGRAMS / "synod-bench", f"--endpoints={balancer.client_address}", user,
                        "--operation=kubernetes", "--keys=9", "--warmup=0s", "--duration=100ms"],
                       check=True, capture_output=True, timeout=TIMEOUT_SECONDS)


if __name__ == "__main__":
    main()
