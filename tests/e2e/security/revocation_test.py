#!/usr/bin/env python3
"""Tests `synodctl tls revoke` against a node and a balancer.

    revocation_test.py BUILD_DIR [UNITTEST_ARGUMENT...]
"""
import http.client
import json
import os
import pathlib
import shutil
import ssl
import subprocess
import sys
import unittest

from launch.cluster import Cluster, encode
from launch.process import TIMEOUT_SECONDS, wait_for

BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
PROGRAMS = pathlib.Path(os.environ.get("SYNOD_E2E_BIN_DIR", BUILD / "bin"))


class RevocationTest(unittest.TestCase):
    def setUp(self) -> None:
        self.cluster = self.enterContext(Cluster(PROGRAMS, size=1))
        self.node, self.balancer = self.cluster.nodes[0], self.cluster.balancer
        self.directory = self.cluster.directory / "tls"
        self.directory.mkdir()
        self.list = self.directory / "revoked.crl"
        self.tls("ca")
        self.tls("member", "127.0.0.1")
        self.tls("client", "app", "other")

    def run_in_directory(self, *command: str | pathlib.Path, code: int = 0) -> str:
        result = subprocess.run(command, cwd=self.directory, capture_output=True, text=True,
                                timeout=TIMEOUT_SECONDS, check=False)
        self.assertEqual(result.returncode, code, result.stdout + result.stderr)
        return result.stdout + result.stderr

    def tls(self, *arguments: str, code: int = 0) -> str:
        return self.run_in_directory(PROGRAMS / "synodctl", "tls", *arguments, code=code)

    def start_servers(self) -> None:
        """Only the node gets the list."""
        self.tls("revoke")
        files = {"cert": "server.crt", "key": "server.key", "trusted-ca": "ca.crt"}
        flags = [f"{flag}-file={self.directory}/127.0.0.1/{file}" for flag, file in files.items()]
        url = f"https://{self.node.client_address}"
        self.node.flags += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}",
                            f"--client-crl-file={self.list}", *(f"--{flag}" for flag in flags)]
        self.balancer.flags += [prefix + flag for prefix in ("--", "--backend-") for flag in flags]
        self.cluster.start()

    def connect(self, address: str, certificate: str, key: str) -> http.client.HTTPSConnection:
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(self.directory / "ca.crt")
        context.load_cert_chain(self.directory / certificate, self.directory / key)
        connection = http.client.HTTPSConnection(address, context=context, timeout=TIMEOUT_SECONDS)
        self.addCleanup(connection.close)
        return connection

    def writes(self, connection: http.client.HTTPConnection) -> bool:
        try:
            connection.request("POST", "/v3/kv/put", json.dumps({"key": encode("k")}))
            with connection.getresponse() as response:
                return "revision" in response.read().decode() and response.status == 200
        except (http.client.HTTPException, OSError):
            return False

    def is_accepted(self, certificate: str, key: str) -> list[bool]:
        """Tries the node and the balancer."""
        return [self.writes(self.connect(server.client_address, certificate, key))
                for server in (self.node, self.balancer)]

    def test_servers_reject_every_certificate_of_the_key(self) -> None:
        self.start_servers()
        # The directory keeps no trace of the first certificate.
        first = shutil.copy(self.directory / "app.crt", self.cluster.directory / "first.crt")
        self.tls("renew", "app.crt")
        established = self.connect(self.node.client_address, str(first), "app.key")
        self.assertTrue(self.writes(established))
        self.assertEqual(self.is_accepted(str(first), "app.key"), [True, True])

        self.tls("revoke", "app.crt")
        wait_for("the revocation", lambda: not any(self.is_accepted("app.crt", "app.key")))
        self.assertEqual(self.is_accepted(str(first), "app.key"), [False, False])
        self.assertFalse(self.writes(established))
        self.assertEqual(self.is_accepted("other.crt", "other.key"), [True, True])

        # A later revocation keeps this one, and a new key is not affected.
        shutil.copy(self.directory / "app.key", self.cluster.directory / "first.key")
        self.tls("client", "app")
        self.tls("revoke", "other.crt")
        wait_for("the revocation", lambda: not any(self.is_accepted("other.crt", "other.key")))
        self.assertEqual(self.is_accepted(str(first), "../first.key"), [False, False])
        self.assertEqual(self.is_accepted("app.crt", "app.key"), [True, True])

    def test_renewal_skips_revoked_certificates(self) -> None:
        self.tls("revoke", "app.crt", "127.0.0.1/peer.crt")
        before = (self.directory / "app.crt").read_text()
        output = self.tls("renew")
        self.assertIn("Wrote other.crt", output)
        self.assertIn("skipping 127.0.0.1/peer.crt, which is revoked", output)
        self.assertIn("app.crt is revoked", self.tls("renew", "app.crt", code=3))
        self.assertEqual((self.directory / "app.crt").read_text(), before)

    def test_renewal_honors_the_list_of_another_tool(self) -> None:
        (self.directory / "index.txt").touch()
        (self.directory / "openssl.cnf").write_text(
            "[ca]\ndefault_ca = own\n[own]\ndatabase = index.txt\ndefault_md = sha256\n")
        ca = "openssl", "ca", "-config", "openssl.cnf", "-cert", "ca.crt", "-keyfile", "ca.key"
        self.run_in_directory(*ca, "-revoke", "app.crt")
        self.run_in_directory(*ca, "-gencrl", "-crldays", "1", "-out", "openssl.crl")
        self.assertNotIn("Wrote app.crt", self.tls("renew"))

    def test_openssl_verifies_the_list_of_each_ca(self) -> None:
        self.tls("revoke", "app.crt")
        self.tls("revoke", "app.crt", "127.0.0.1/peer.crt")
        self.assertEqual(self.list.read_text().count("BEGIN"), 2)
        verify = "openssl", "verify", "-crl_check", "-CRLfile", self.list, "-CAfile"
        self.run_in_directory(*verify, "ca.crt", "other.crt")
        for files in ("ca.crt", "app.crt"), ("peer-ca.crt", "127.0.0.1/peer.crt"):
            self.assertIn("certificate revoked", self.run_in_directory(*verify, *files, code=2))

    def test_failed_command_leaves_the_list_alone(self) -> None:
        self.tls("revoke", "app.crt")
        whole = self.list.read_text()
        self.assertIn("is a CA", self.tls("revoke", "other.crt", "ca.crt", code=3))
        self.assertIn("does not exist", self.tls("revoke", "other.crt", "typo.crt", code=1))
        self.assertEqual(self.list.read_text(), whole)

        for length in 0, 100, whole.rindex("BEGIN"), len(whole) - 40:
            self.list.write_text(whole[:length])
            self.tls("revoke", "other.crt", code=3)
            self.assertEqual(self.list.read_text(), whole[:length])
        self.tls("renew", code=3)


if __name__ == "__main__":
    unittest.main()
