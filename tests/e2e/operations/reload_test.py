#!/usr/bin/env python3
"""Changes every key of both servers, and checks that a reload applies it or is rejected.

    reload_test.py BUILD_DIR [UNITTEST_ARGUMENT...]
"""
import dataclasses
import functools
import json
import os
import pathlib
import re
import signal
import socket
import ssl
import subprocess
import sys
import unittest
from collections.abc import Callable
from typing import Any

from launch.cluster import Balancer, Cluster, Server
from launch.process import ROOT, TIMEOUT_SECONDS, free_address, wait_for

BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
PROGRAMS = pathlib.Path(os.environ.get("SYNOD_E2E_BIN_DIR", BUILD / "bin"))
OUTCOME = re.compile(r"(?:configuration reloaded|failed to reload configuration).*\n")
ACCEPTED = "configuration reloaded"
HEALTH = [{"service": "grpc.health.v1.Health"}]

Config = dict[str, Any]


def run(*command: object, stdin: str = "") -> str:
    result = subprocess.run(list(map(str, command)), input=stdin, capture_output=True, text=True,
                            timeout=TIMEOUT_SECONDS, check=False)
    return result.stdout + result.stderr


def allowed_keys(program: str, config: Config) -> list[str]:
    """Returns the keys that the program lists in its error for the unknown key in `config`."""
    output = run(PROGRAMS / program, "--config-file=/dev/stdin", stdin=json.dumps(config))
    return output.split("allowed: ")[1].splitlines()[0].split(", ")


def other_values(program: str) -> Config:
    """Returns a value for each key that has its type, and is not its default."""
    text = run(PROGRAMS / program, "--help")
    entries = re.findall(r"^  --(\S+) ?(.*)\n((?: {6}.*\n)+)", text, re.MULTILINE)
    help_of = {key: (kind, " ".join(description.split())) for key, kind, description in entries}
    values: Config = {}
    for key in allowed_keys(program, {"?": 1}):
        kind, description = help_of[key]
        default = re.search(r"\(default: (\S+)\)$", description)
        if not kind:
            values[key] = "on by default" not in description
        elif re.fullmatch(r"([a-z_]+|TLS[\d.]+)(\|[\w.]+)+", kind):
            values[key] = next(choice for choice in kind.split("|") if choice != default[1])
        else:
            values[key] = "4321ms" if "DURATION" in kind else "4321"
    return values


class ConfiguredServer:
    """Moves all flags of a server into a file, so that none of them overrides a key."""

    def __init__(self, server: Server, config: Config | None = None) -> None:
        self.server = server
        self.path = server.log_path.with_suffix(".json")
        flags = [flag.removeprefix("--").partition("=") for flag in server.default_flags()]
        self.config = {key: value or True for key, _, value in flags} | (config or {})
        self.path.write_text(json.dumps(self.config))
        server.default_flags = lambda: [f"--config-file={self.path}"]

    def start(self) -> None:
        self.server.start()
        self.server.wait_until_ready()

    def reload(self, changes: Config | None = None) -> str:
        """Returns the logged outcome. The value None removes a key."""
        config = self.config | (changes or {})
        self.path.write_text(json.dumps({k: v for k, v in config.items() if v is not None}))
        with self.server.log_path.open() as log:
            start = log.seek(0, os.SEEK_END)
            self.server.send_signal(signal.SIGHUP)

            def outcome() -> re.Match[str] | None:
                log.seek(start)
                return OUTCOME.search(log.read())
            return wait_for("the outcome of the reload", outcome, interval=0.002)[0]

    def state(self, pool: str = "") -> Config:
        return json.loads(self.server.get(f"/state?pool={pool}"))


class ReloadTestCase(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = self.enterContext(Cluster(PROGRAMS, size=1))
        self.directory = self.cluster.directory

    def start(self, server: Server, config: Config | None = None) -> ConfiguredServer:
        configured = ConfiguredServer(server, config)
        self.addCleanup(server.kill)
        configured.start()
        return configured

    def issue(self, ca: str, name: str, prefix: str = "") -> Config:
        """Issues a certificate, and returns the keys for using it and for trusting its CA."""
        subprocess.run([ROOT / "deploy/local/certificates.sh", self.directory / ca, name],
                       check=True, env=os.environ | {"SYNOD_PROGRAMS": str(PROGRAMS)})
        files = {"cert-file": f"{name}.crt", "key-file": f"{name}.key", "trusted-ca-file": "ca.crt"}
        return {prefix + key: str(self.directory / ca / file) for key, file in files.items()}

    def assert_names(self, outcome: str, key: str) -> None:
        self.assertRegex(outcome, rf"^failed .*changing .*--{key}[, ].*requires a restart")


class NodeReloadTest(ReloadTestCase):
    def test_names_every_changed_or_removed_key(self) -> None:
        node = self.start(self.cluster.nodes[0])
        values = other_values("synod-node")
        self.assertIn("client-cert-auth", values)
        values["max-wals"] = 7  # Only etcd has this flag.
        for key, value in values.items():
            self.assert_names(node.reload({key: value}), key)
        self.assert_names(node.reload({"listen-metrics-urls": None}), "listen-metrics-urls")

    def test_accepts_other_spellings_of_the_same_values(self) -> None:
        node = self.start(self.cluster.nodes[0], {"max-read-duration": "1m", "max-txn-ops": 128})
        outcome = node.reload({"max-read-duration": "60s", "max-txn-ops": None, "cors": ""})
        self.assertIn(ACCEPTED, outcome)

    def test_rejection_shows_in_verdict_and_metrics_until_the_file_is_restored(self) -> None:
        node = self.start(self.cluster.nodes[0])
        balancer = self.start(self.cluster.balancer)

        def rejected_seconds() -> float:
            samples = node.server.metrics()["synod_condition_duration_seconds"].samples
            return sum(value for key, value in samples if key["condition"] == "reload_rejected")

        def await_diagnosis(pattern: str) -> None:
            wait_for(pattern, lambda: re.search(pattern, json.dumps(balancer.state()["diagnosis"])))
        node.reload({"client-cert-auth": True})
        await_diagnosis("--client-cert-auth requires a restart.*n1 rejected its configuration")
        self.assertGreater(rejected_seconds(), 0)
        self.assertIn("--client-cert-auth", self.cluster.synodctl("doctor").stdout)

        # Every client can read the verdict.
        self.assertIn("s3cret", node.reload({"max-txn-ops": "s3cret"}))
        await_diagnosis("the file is invalid")
        self.assertNotIn("s3cret", node.server.get("/metrics") + balancer.server.get("/state"))

        self.assertIn(ACCEPTED, node.reload())
        await_diagnosis('"verdict": "healthy"')
        self.assertEqual(rejected_seconds(), 0)

    def test_rejects_a_replaced_token_key(self) -> None:
        key = self.directory / "jwt.key"
        key.write_text("a" * 32)
        node = self.start(self.cluster.nodes[0],
                          {"auth-token": f"jwt,sign-method=HS256,priv-key={key}"})
        self.assertIn(ACCEPTED, node.reload())
        key.write_text("b" * 32)
        self.assert_names(node.reload(), "auth-token")


class BalancerReloadTest(ReloadTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.node = self.start(self.cluster.nodes[0]).server

    def test_names_every_changed_key_outside_of_pools_and_routes_and_applies_nothing(self) -> None:
        balancer = self.start(self.cluster.balancer, {"policy": "random"})
        values = other_values("synod-balancer")
        pool_keys = allowed_keys("synod-balancer", {"pools": {"a": {"?": 1}}})
        for key in ["pools", "routes", "tls-profiles", *pool_keys]:
            del values[key]  # See PoolReloadTest.
        self.assertIn("client-cert-auth", values)
        for key, value in values.items():
            self.assert_names(balancer.reload({key: value, "policy": "weighted"}), key)
        self.assert_names(balancer.reload({"listen": None, "policy": "weighted"}), "listen")
        self.assertEqual(balancer.state()["policy"], "random")

    def test_rejection_shows_in_verdict_and_metrics_until_the_file_is_restored(self) -> None:
        tls = self.issue("ca", "balancer")
        mutual_tls = {"client-cert-auth": True, "trusted-ca-file": tls.pop("trusted-ca-file")}
        balancer = self.start(self.cluster.balancer, tls)
        for changes, verdict in (mutual_tls, "warning"), ({}, "healthy"):
            balancer.reload(changes)
            diagnosis = balancer.state()["diagnosis"]
            self.assertEqual(diagnosis["verdict"], verdict)
            self.assertEqual("--client-cert-auth" in json.dumps(diagnosis), bool(changes))
            metric = balancer.server.metrics()["synod_balancer_config_reload_failed"]
            self.assertEqual(metric.sum(), bool(changes))

    def test_rejects_an_edit_that_a_flag_or_a_variable_would_hide(self) -> None:
        self.cluster.balancer.flags.append("--policy=random")
        self.cluster.balancer.environment["SYNOD_BALANCER_DRAIN_TIMEOUT"] = "2s"
        balancer = self.start(self.cluster.balancer, {"policy": "weighted"})
        self.assertRegex(balancer.reload({"policy": "round_robin", "zone": "a"}),
                         "^failed .*policy.* has changed, but --policy overrides it")
        self.assertRegex(balancer.reload({"drain-timeout": "1s", "zone": "a"}),
                         "^failed .*drain-timeout.* SYNOD_BALANCER_DRAIN_TIMEOUT overrides it")
        self.assertEqual(balancer.state()["zone"], "")

        for zone, changes in enumerate([{}, {"drain-timeout": "2000ms"}, {"policy": None}]):
            self.assertIn(ACCEPTED, balancer.reload(changes | {"zone": str(zone)}))
            self.assertEqual([balancer.state()[key] for key in ("zone", "policy")],
                             [str(zone), "random"])

    def test_removed_pool_key_returns_to_its_default(self) -> None:
        balancer = self.start(self.cluster.balancer, {"policy": "random"})
        self.assertIn(ACCEPTED, balancer.reload({"policy": None}))
        self.assertEqual(balancer.state()["policy"], "performance")

    def test_names_the_key_of_an_unusable_file(self) -> None:
        balancer = self.start(self.cluster.balancer)
        tls = self.issue("ca", "balancer", "backend-")
        for key in tls:
            outcome = balancer.reload(tls | {key: "/missing"})
            self.assertRegex(outcome, f"^failed .*--{key}.*/missing")

    def test_renews_certificate_while_the_file_is_rejected(self) -> None:
        tls = self.issue("ca", "balancer")
        del tls["trusted-ca-file"]
        balancer = self.start(self.cluster.balancer, tls)
        self.assert_names(balancer.reload({"threads": 7}), "threads")
        self.issue("ca", "balancer")
        host, port = balancer.server.client_address.split(":")
        renewed = pathlib.Path(tls["cert-file"]).read_text()
        wait_for("the certificate",
                 lambda: ssl.get_server_certificate((host, int(port))) == renewed)


@dataclasses.dataclass
class PoolCase:
    """A pool, the keys that change in it, and a condition that holds only after that change."""
    pool: Config
    changes: Config
    has_effect: Callable[[str], bool]  # Receives the name of the pool.


class PoolReloadTest(ReloadTestCase):
    def setUp(self) -> None:
        super().setUp()
        self.address = self.start(self.cluster.nodes[0]).server.client_address
        self.alias = self.address.replace("127.0.0.1", "localhost")
        self.dead = free_address()

    def backends(self, pool: str, field: str) -> list[Any]:
        return [backend[field] for backend in self.balancer.state(pool)["backends"]]

    def has_state(self, state: str) -> Callable[[str], bool]:
        return lambda pool: state in self.backends(pool, "state")

    def shows(self, field: str, value: object) -> Callable[[str], bool]:
        return lambda pool: self.balancer.state(pool)[field] == value

    def curl(self, pool: str, count: int = 1) -> None:
        """Sends health checks through the route of `pool`."""
        url = f"http://{self.balancer.server.client_address}/grpc.health.v1.Health/Check"
        for _ in range(count):
            run("curl", "-s", "--noproxy", "*", "--http2-prior-knowledge", "-o", "/dev/null",
                "-H", "content-type: application/grpc", "-H", f"x-pool: {pool}", "-H", "x-user: a",
                "--data-binary", "@-", url, stdin="\0" * 5)

    def routing_cases(self) -> list[PoolCase]:
        one = {"backends": self.address}
        two = {"backends": f"{self.address},{self.alias}"}

        def uses_one_backend(pool: str) -> bool:
            self.curl(pool, count=20)
            self.assertEqual(sorted(self.backends(pool, "calls_total")), [0, 20])
            return True

        def starts_slowly(pool: str) -> bool:
            for backends in one, two:
                self.balancer.reload({"pools": self.pools | {pool: self.pools[pool] | backends}})
            wait_for("the new backend", lambda: self.backends(pool, "state") == ["ready"] * 2)
            return any("slow start" in text for text in self.backends(pool, "share_reason"))

        def refuses_policy(pool: str) -> bool:
            return "the registry alone decides" in run(
                PROGRAMS / "synodctl", "lb", "policy", "random", f"--pool={pool}",
                f"--admin={self.balancer.server.admin_grpc_address}")

        def has_call_limit(pool: str) -> bool:
            self.curl(pool)
            metrics = self.balancer.server.get("/metrics")
            return bool(re.search(rf'_limit{{.*pool="{pool}".*}} 4321\n', metrics))
        return [
            PoolCase(one, {"backends": self.alias},
                     lambda pool: self.backends(pool, "address") == [self.alias]),
            PoolCase(one, {"policy": "random"}, self.shows("policy", "random")),
            PoolCase(one, {"weights": f"{self.address}=5"},
                     lambda pool: self.backends(pool, "weight") == [5]),
            PoolCase(one, {"write-routing": "policy"}, self.shows("write_routing", "policy")),
            PoolCase(one, {"zone": "west"}, self.shows("zone", "west")),
            PoolCase(one, {"backend-zones": f"{self.address}=west"},
                     lambda pool: self.backends(pool, "zone") == ["west"]),
            PoolCase(two | {"policy": "ring_hash"}, {"hash-metadata-key": "x-user"},
                     uses_one_backend),
            PoolCase(one | {"slow-start": "0s"}, {"slow-start": "3s"}, starts_slowly),
            PoolCase({"backends": "etcd://backends/none", "policy": "ring_hash"},
                     {"exclusive": True}, refuses_policy),
            PoolCase(one, {"max-calls-per-backend": 4321}, has_call_limit),
        ]

    def ejection_cases(self) -> list[PoolCase]:
        failing = {"backends": f"{self.address},{self.alias},{self.dead}", "health-check": False,
                   "policy": "round_robin", "slow-start": "0s", "ejection-failures": 1,
                   "ejection-time": "1h", "max-ejection-time": "1h"}

        def ejects(times: int) -> Callable[[str], bool]:
            def has_ejected(pool: str) -> bool:
                self.curl(pool, count=3)
                events = json.loads(self.balancer.server.get(f"/history?pool={pool}"))["events"]
                return sum("is ejected" in event["title"] for event in events) >= times
            return has_ejected

        def is_checked(pool: str) -> bool:
            """Waiting for the effect would take as long as the ejections that it limits."""
            too_long = {pool: self.pools[pool] | {"ejection-time": "3h"}}
            return "(2h)" in self.balancer.reload({"pools": self.pools | too_long})
        return [
            PoolCase(failing | {"ejection-failures": 0}, {"ejection-failures": 1}, ejects(1)),
            PoolCase(failing, {"ejection-time": "100ms"}, ejects(2)),
            PoolCase(failing, {"max-ejection-time": "2h"}, is_checked),
        ]

    def health_check_cases(self) -> list[PoolCase]:
        # A second balancer counts the checks that have certain metadata.
        headers = {"authority": {":authority": "shop.test"}, "metadata": {"x-metadata": "1"},
                   "interval": {"x-interval": "1"}}
        relay = self.start(Balancer(self.cluster, "relay"), {
            "generic": True,
            "pools": {name: {"backends": self.address} for name in headers},
            "routes": [*({"name": HEALTH, "headers": headers[name], "pool": name}
                         for name in headers), {"name": HEALTH, "pool": "default"}]})
        relayed = {"backends": relay.server.client_address}
        silent = self.enterContext(socket.create_server(("127.0.0.1", 0)))

        def relays(name: str, count: int) -> Callable[[str], bool]:
            return lambda _: relay.state(name)["backends"][0]["calls_total"] >= count

        def notices_death(pool: str) -> bool:
            relay.server.kill()
            return self.has_state("down")(pool)
        return [
            PoolCase({"backends": self.dead}, {"health-check": False}, self.has_state("ready")),
            PoolCase({"backends": self.address}, {"health-check-service": "unknown"},
                     self.has_state("unhealthy")),
            PoolCase({"backends": f"127.0.0.1:{silent.getsockname()[1]}",
                      "health-check-timeout": "1h"},
                     {"health-check-timeout": "50ms"}, self.has_state("down")),
            PoolCase(relayed, {"backend-authority": "shop.test"}, relays("authority", 1)),
            PoolCase(relayed, {"health-check-metadata": "x-metadata=1"}, relays("metadata", 1)),
            PoolCase(relayed | {"health-check-metadata": "x-interval=1",
                                "health-check-interval": "1h"},
                     {"health-check-interval": "50ms"}, relays("interval", 5)),
            PoolCase(relayed | {"health-check-failures": 10**6}, {"health-check-failures": 1},
                     notices_death),
        ]

    def security_cases(self) -> list[PoolCase]:
        cluster = self.enterContext(Cluster(PROGRAMS, size=1))
        url = f"https://{cluster.nodes[0].client_address}"
        tls = self.issue("ca", "node")
        node = self.start(cluster.nodes[0], tls | {
            "listen-client-urls": url, "advertise-client-urls": url, "bcrypt-cost": 4}).server
        for command in "user add root:secret", "user grant-role root root", "auth enable":
            run(PROGRAMS / "synodctl", f"--endpoints={url}", f"--cacert={tls['trusted-ca-file']}",
                f"--cert={tls['cert-file']}", f"--key={tls['key-file']}", *command.split())
        secure = {"backends": node.client_address} | self.issue("ca", "balancer", "backend-")
        self.profiles = {"tls-profiles": {"shop": self.issue("ca", "profile", "backend-")}}
        foreign = self.issue("other-ca", "balancer", "backend-")
        foreign_ca = {"backend-trusted-ca-file": foreign.pop("backend-trusted-ca-file")}
        return [
            PoolCase({"backends": node.client_address}, {"tls-profile": "shop"},
                     self.has_state("ready")),
            PoolCase(secure, foreign_ca, self.has_state("down")),
            PoolCase(secure, foreign, self.has_state("down")),
            PoolCase(secure, {"backend-tls-server-name": "other.test"}, self.has_state("down")),
            PoolCase(secure | {"generic": False}, {"backend-user": "root:secret"},
                     self.shows("has_voucher", True)),
        ]

    def test_applies_every_key_of_a_pool_except_generic(self) -> None:
        cases = {next(iter(case.changes)): case for case in (
            self.routing_cases() + self.ejection_cases() + self.security_cases() +
            self.health_check_cases())}
        changed_keys = [key for case in cases.values() for key in case.changes]
        self.assertCountEqual([*changed_keys, "generic"],
                              allowed_keys("synod-balancer", {"pools": {"a": {"?": 1}}}),
                              "each key needs a case that observes its effect")
        self.balancer = self.start(self.cluster.balancer, {
            "generic": True,
            "pools": {name: case.pool for name, case in cases.items()},
            "routes": [{"name": HEALTH, "headers": {"x-pool": name}, "pool": name}
                       for name in cases if name != "backend-user"]})

        self.pools = {name: case.pool | case.changes for name, case in cases.items()}
        self.assertIn(ACCEPTED, self.balancer.reload({"pools": self.pools} | self.profiles))
        self.balancer.config |= self.profiles
        for name, case in cases.items():
            with self.subTest(name):
                wait_for("the effect", functools.partial(case.has_effect, name))

        self.pools["policy"] |= {"generic": False, "policy": "weighted"}
        self.assertRegex(self.balancer.reload({"pools": self.pools}),
                         "^failed .*pools.policy: changing .*generic.* requires a restart")
        self.assertEqual(self.balancer.state("policy")["policy"], "random")

        # At the top level, the same keys configure the default pool.
        del cases["exclusive"]  # It needs a second pool for its registry.
        for case in cases.values():
            self.assertIn(ACCEPTED, self.balancer.reload(
                case.pool | case.changes | {"generic": True, "pools": None, "routes": None}))


if __name__ == "__main__":
    unittest.main(verbosity=2)
