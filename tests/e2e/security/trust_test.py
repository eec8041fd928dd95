#!/usr/bin/env python3
"""Tests certificate trust: removed CAs, SPIFFE IDs, and clients without a certificate.

    trust_test.py BUILD_DIR [UNITTEST_ARGUMENT...]
"""
import http.client
import json
import os
import pathlib
import ssl
import subprocess
import sys
import unittest

from launch.cluster import Cluster, Server, encode
from launch.process import TIMEOUT_SECONDS, free_address, request, wait_for

BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
PROGRAMS = pathlib.Path(os.environ.get("SYNOD_E2E_BIN_DIR", BUILD / "bin"))
CART = "spiffe://shop.test/cart"


class TrustTestCase(unittest.TestCase):
    size = 1

    def setUp(self) -> None:
        self.cluster = self.enterContext(Cluster(PROGRAMS, size=self.size))
        self.directory = self.cluster.directory
        self.node, self.balancer = self.cluster.nodes[0], self.cluster.balancer
        for ca in "old", "new":
            self.openssl(f"{ca}-ca", "-addext", "basicConstraints=critical,CA:TRUE")
            self.issue(ca, ca)

    def openssl(self, name: str, *options: str) -> None:
        subprocess.run(
            ["openssl", "req", "-x509", "-config", "/dev/null", "-newkey", "ec", "-noenc",
             "-pkeyopt", "ec_paramgen_curve:P-256", "-subj", f"/CN={name}",
             "-keyout", f"{name}.key", "-out", f"{name}.crt", *options],
            cwd=self.directory, check=True, capture_output=True, timeout=TIMEOUT_SECONDS)

    def issue(self, name: str, ca: str, names: str = "IP:127.0.0.1") -> None:
        self.openssl(name, "-CA", f"{ca}-ca.crt", "-CAkey", f"{ca}-ca.key",
                     "-addext", f"subjectAltName={names}")

    def trust(self, file: str, *cas: str) -> pathlib.Path:
        """Replaces a file of trusted CAs, and returns its path."""
        temporary = self.directory / "temporary"
        temporary.write_text("".join((self.directory / f"{ca}-ca.crt").read_text() for ca in cas))
        return temporary.rename(self.directory / file)

    def identity(self, prefix: str, name: str) -> list[str]:
        return [f"--{prefix}cert-file={self.directory}/{name}.crt",
                f"--{prefix}key-file={self.directory}/{name}.key"]

    def serve_tls(self, node: Server, name: str) -> None:
        url = f"https://{node.client_address}"
        node.flags += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}",
                       *self.identity("", name)]

    def backend_states(self, pool: str = "") -> list[str]:
        state = json.loads(self.balancer.get(f"/state?pool={pool}"))
        return [backend["state"] for backend in state["backends"]]

    def await_log(self, server: Server, text: str) -> None:
        wait_for(text, lambda: text in server.log_path.read_text())


class RemovedCaTest(TrustTestCase):
    def connect(self, address: str, name: str) -> http.client.HTTPSConnection:
        """Returns a connection that fails instead of reconnecting."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.directory / "new-ca.crt")
        context.load_cert_chain(self.directory / f"{name}.crt", self.directory / f"{name}.key")
        connection = http.client.HTTPSConnection(address, context=context, timeout=TIMEOUT_SECONDS)
        self.addCleanup(connection.close)
        connection.connect()
        connection.auto_open = 0
        return connection

    def watch(self, connection: http.client.HTTPConnection) -> http.client.HTTPResponse:
        body = json.dumps({"create_request": {"key": encode("k")}})
        connection.request("POST", "/v3/watch", body)
        response = connection.getresponse()
        self.assertIn(b'"created":true', response.readline())
        return response

    def read_event(self, watch: http.client.HTTPResponse) -> str:
        """Returns an empty string if the connection has ended."""
        try:
            return watch.readline().decode()
        except (http.client.IncompleteRead, OSError):
            return ""

    def responds(self, connection: http.client.HTTPConnection) -> bool:
        try:
            connection.request("GET", "/version")
            return bool(connection.getresponse().read())
        except (http.client.HTTPException, OSError):
            return False

    def remove_old_ca(self, server: Server) -> None:
        self.trust("clients.crt", "new")
        self.await_log(server, "reloaded certificates")

    def check_watches_end(self, server: Server) -> None:
        old, new = (self.watch(self.connect(server.client_address, ca)) for ca in ("old", "new"))
        writer = self.connect(server.client_address, "new")
        self.remove_old_ca(server)
        writer.request("POST", "/v3/kv/put", json.dumps({"key": encode("k"), "value": encode("v")}))
        self.assertIn(encode("v"), self.read_event(new))
        self.assertEqual(self.read_event(old), "")

    def check_connections_end(self, server: Server, *addresses: str) -> None:
        self.openssl("issuing-ca", "-CA", "new-ca.crt", "-CAkey", "new-ca.key",
                     "-addext", "basicConstraints=critical,CA:TRUE")
        self.issue("chained", "issuing")
        with (self.directory / "chained.crt").open("a") as chain:
            chain.write((self.directory / "issuing-ca.crt").read_text())
        groups = [[self.connect(address, name) for name in ("old", "new", "chained")]
                  for address in addresses]
        for group in groups:
            self.assertEqual(list(map(self.responds, group)), [True, True, True])
        self.remove_old_ca(server)
        for group in groups:
            self.assertEqual(list(map(self.responds, group)), [False, True, True])

    def require_certificates(self, server: Server, prefix: str = "") -> None:
        server.flags += [*self.identity(prefix, "new"),
                         f"--{prefix}trusted-ca-file={self.trust('clients.crt', 'old', 'new')}"]

    def test_node_ends_watches(self) -> None:
        self.serve_tls(self.node, "new")
        self.require_certificates(self.node)
        self.node.start()
        self.node.wait_until_ready()
        self.check_watches_end(self.node)

    def test_node_ends_connections_to_metrics_port(self) -> None:
        self.serve_tls(self.node, "new")
        self.require_certificates(self.node)
        self.node.flags.append(f"--listen-metrics-urls=https://{self.node.metrics_address}")
        self.node.start()
        self.await_log(self.node, "ready to serve")
        self.check_connections_end(self.node, self.node.metrics_address)

    def test_balancer_ends_watches(self) -> None:
        self.require_certificates(self.balancer)
        self.cluster.start()
        self.check_watches_end(self.balancer)

    def test_balancer_ends_connections_to_service_and_admin_ports(self) -> None:
        service_address = free_address()
        self.require_certificates(self.balancer)
        self.balancer.flags.append(f"--service-listen={service_address}")
        self.cluster.start()
        self.check_connections_end(self.balancer, service_address)

        self.balancer.kill()
        self.balancer.log_path.unlink()
        self.balancer.flags = []
        self.require_certificates(self.balancer, "admin-")
        self.balancer.start()
        self.await_log(self.balancer, "serving")
        self.check_connections_end(self.balancer, self.balancer.metrics_address,
                                   self.balancer.admin_grpc_address)

    def test_balancer_leaves_backend(self) -> None:
        self.serve_tls(self.node, "old")
        pools = {"service": {"backends": self.node.client_address,
                             "backend-trusted-ca-file": str(self.trust("nodes.crt", "old", "new"))}}
        self.balancer.flags += [f"--backend-trusted-ca-file={self.directory}/nodes.crt",
                                "--retry-max-wait=0s", f"--pools={json.dumps(pools)}",
                                '--routes=[{"pool": "default"}]']
        self.cluster.start()
        connection = http.client.HTTPConnection(self.balancer.client_address,
                                                timeout=TIMEOUT_SECONDS)
        self.addCleanup(connection.close)
        watch = self.watch(connection)
        wait_for("the generic pool", lambda: self.backend_states("service") == ["ready"])

        self.trust("nodes.crt", "new")
        wait_for("the health checks",
                 lambda: self.backend_states() == self.backend_states("service") == ["down"])
        self.cluster.synodctl("put", "k", "v", f"--endpoints={self.node.client_address}",
                              f"--cacert={self.directory}/old-ca.crt").check_returncode()
        self.assertNotIn(encode("v"), self.read_event(watch))

        self.trust("nodes.crt", "old")
        wait_for("the return", lambda: self.backend_states() == ["ready"])


class RemovedPeerCaTest(TrustTestCase):
    size = 3

    def test_members_disconnect_from_peer(self) -> None:
        trusted = self.trust("peers.crt", "old", "new")
        for node, ca in zip(self.cluster.nodes, ("old", "new", "new"), strict=True):
            node.advertised_peer_url = f"https://{node.peer_address}"
            node.flags += [f"--listen-peer-urls={node.advertised_peer_url}",
                           f"--peer-trusted-ca-file={trusted}", *self.identity("peer-", ca)]
        self.cluster.start()
        self.trust("peers.crt", "new")
        wait_for("the isolation of n1",
                 lambda: request(self.node.metrics_url + "/health")[0] != 200)
        wait_for("a write", lambda: self.balancer.put("k", "v"))


class SpiffeTest(TrustTestCase):
    def start_backend(self, ca: str, names: str) -> str:
        node = self.enterContext(Cluster(PROGRAMS, size=1)).nodes[0]
        name = node.client_address.split(":")[1]
        self.issue(name, ca, names)
        self.serve_tls(node, name)
        node.start()
        node.wait_until_ready()
        return node.client_address

    def start_balancer(self, backends: str, *flags: str) -> None:
        self.balancer.flags = [
            f"--backends={backends}", f"--backend-tls-server-name={CART}", "--retry-max-wait=0s",
            f"--backend-trusted-ca-file={self.directory}/new-ca.crt", *flags]
        self.balancer.restart()
        self.balancer.wait_for_url(self.balancer.metrics_url + "/state")

    def can_read(self) -> bool:
        return self.cluster.synodctl("get", "k", "--command-timeout=1s").returncode == 0

    def test_reaches_backend_by_address_or_name_in_both_modes(self) -> None:
        address = self.start_backend("new", f"URI:{CART}")
        name = address.replace("127.0.0.1", "localhost")
        for backends, *flags in ((address,), (address, "--generic"),
                                 (name, "--generic", "--backend-authority=cart.test")):
            self.start_balancer(backends, *flags)
            wait_for("the health check", lambda: self.backend_states() == ["ready"])
            self.assertTrue(self.can_read(), flags)

    def test_rejects_every_other_certificate_in_checks_and_in_calls(self) -> None:
        backends = [self.start_backend(ca, names) for ca, names in (
            ("old", f"URI:{CART}"),
            ("new", f"URI:{CART}/admin,IP:127.0.0.1"),
            ("new", f"URI:{CART},URI:spiffe://shop.test/admin"),
            ("new", f"DNS:{CART},IP:127.0.0.1"))]
        self.start_balancer(",".join(backends), "--generic")
        wait_for("the health checks", lambda: self.backend_states() == ["down"] * len(backends))
        for backend in backends:
            self.start_balancer(backend, "--generic", "--health-check=false")
            self.assertFalse(self.can_read(), backend)

    def test_rejects_malformed_id_and_id_without_ca(self) -> None:
        ca = f"--backend-trusted-ca-file={self.directory}/new-ca.crt"
        for name in ("spiffe://shop.test", CART + "/", CART + "/../a", "spiffe://Shop.test/a",
                     "spiffe://shop.test/*", "https://shop.test/cart"):
            self.assertIn("nor a SPIFFE ID", check_config(f"--backend-tls-server-name={name}", ca))
        self.assertIn("requires --backend-trusted-ca-file",
                      check_config(f"--backend-tls-server-name={CART}"))


def check_config(*flags: str) -> str:
    result = subprocess.run(
        [PROGRAMS / "synod-balancer", "--backends=127.0.0.1:1", "--check-config", *flags],
        capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
    return result.stdout + result.stderr


class LentCertificateTest(TrustTestCase):
    def own_certificate(self, prefix: str) -> list[str]:
        return [*self.identity(prefix, "new"),
                f"--{prefix}trusted-ca-file={self.directory}/new-ca.crt"]

    def test_refuses_remote_anonymous_clients_unless_they_are_listed(self) -> None:
        backend = self.own_certificate("backend-")
        pool = dict(flag.removeprefix("--").split("=") for flag in ["--backends=a:1", *backend])
        pools = f"--pools={json.dumps({'cart': pool})}"
        routed = '--routes=[{"name": [{"service": "a.Cart"}], "pool": "cart"}, {"pool": "default"}]'
        remote, service = "--listen=0.0.0.0:2379", "--service-listen=[::]:50051"
        lent, valid = "cert-file would be lent to every client that can reach", "is valid"
        for flags, expected in [
                ([remote, *backend], f"--backend-{lent} --listen"),
                ([remote, *backend, *self.identity("", "new")], lent),
                ([remote, "--etcd-endpoints=a:1", *self.own_certificate("etcd-")],
                 f"--etcd-{lent}"),
                ([service, pools, routed], f"pools.cart.backend-{lent} --service-listen"),
                ([remote, *backend, "--allowed-clients=10.0.0.0/8", "--console-data",
                  "--admin-listen=0.0.0.0:2381"], "set --admin-trusted-ca-file"),
                ([remote, *backend, "--allowed-clients=everyone"], "--allowed-clients: "),
                (backend, valid),
                ([remote, backend[-1]], valid),
                ([remote, *backend, *self.own_certificate("")], valid),
                ([remote, *backend, "--allowed-clients=10.0.0.0/8"], valid),
                ([remote, pools, '--routes=[{"pool": "default"}]'], valid),
                ([service, *backend], valid)]:
            self.assertIn(expected, check_config(*flags), flags)

    def test_only_listed_clients_can_make_calls(self) -> None:
        self.balancer.flags.append("--allowed-clients=127.0.0.2")
        self.cluster.start()
        self.assertIn("127.0.0.1 is not listed in --allowed-clients",
                      self.cluster.synodctl("put", "k", "v").stderr)
        for source, status in ("127.0.0.1", 403), ("127.0.0.2", 200):
            connection = http.client.HTTPConnection(
                self.balancer.client_address, timeout=TIMEOUT_SECONDS, source_address=(source, 0))
            self.addCleanup(connection.close)
            connection.request("POST", "/v3/kv/range", json.dumps({"key": encode("k")}))
            response = connection.getresponse()
            self.assertEqual(response.status, status)
            self.assertNotIn(b"kvs", response.read())


if __name__ == "__main__":
    unittest.main(verbosity=2)
