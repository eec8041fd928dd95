#!/usr/bin/env python3
"""Gives the programs flags and files as people and their tools write them.

    typed_input_test.py BUILD_DIR [UNITTEST_ARGUMENT...]
"""
import json
import os
import pathlib
import shlex
import signal
import subprocess
import sys
import tempfile
import unittest

from launch.cluster import Cluster
from launch.process import TIMEOUT_SECONDS, free_address, wait_for

BUILD = pathlib.Path(sys.argv.pop(1)).resolve()
PROGRAMS = pathlib.Path(os.environ.get("SYNOD_E2E_BIN_DIR", BUILD / "bin"))
BYTE_ORDER_MARK = "\ufeff"
NESTED_LISTS = "[" * 130_000 + "]" * 130_000


def members(count):
    return ",".join(f"n{i}=http://127.0.0.1:{i}" for i in range(1, count + 1))


class ProgramTestCase(unittest.TestCase):
    def setUp(self):
        self.directory = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))

    def write(self, text):
        path = self.directory / "input"
        path.write_text(text, encoding="utf-8")
        return path

    def run_program(self, program, *arguments, code=0, stdin="", environment=None):
        """Checks the exit code, and returns all output."""
        result = subprocess.run(
            [PROGRAMS / program, *arguments], input=stdin, stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT, encoding="utf-8", errors="replace", env=environment or {},
            cwd=self.directory, timeout=TIMEOUT_SECONDS, check=False)
        self.assertEqual(result.returncode, code, result.stdout[:1000])
        return result.stdout


class ConfigurationTest(ProgramTestCase):
    def accept(self, program, *flags):
        self.run_program(program, "--check-config", *flags)

    def reject(self, program, *flags):
        return self.run_program(program, "--check-config", *flags, code=1)

    def config(self, text):
        return f"--config-file={self.write(text)}"

    def test_duration_needs_a_unit_except_in_etcds_millisecond_flags(self):
        self.assertIn('--removed-data-retention: "7" has no unit',
                      self.reject("synod-node", "--removed-data-retention=7"))
        self.assertIn("has no unit",
                      self.reject("synod-balancer", "--backends=a.test:1", "--drain-timeout=30"))
        self.accept("synod-node", "--removed-data-retention=7d", "--scrub-interval=0",
                    "--heartbeat-interval=200", "--election-timeout=2000")

    def test_yaml_key_without_a_space_after_its_colon_is_an_error(self):
        flag = self.config("client-transport-security: {client-cert-auth:true}")
        self.assertIn('key "client-cert-auth:true" has no value', self.reject("synod-node", flag))

    def test_yaml_error_names_characters_from_pasting(self):
        for text, cause in (("client-transport-security:\n\tauto-tls: no\n", "instead of tabs"),
                            ("name:\xa0a\ndata-dir: b\n", "line 1 contains a non-breaking space"),
                            ("```yaml\nname: a\n```\n", "Markdown code fence")):
            self.assertIn(cause, self.reject("synod-node", self.config(text)))

    def test_yaml_numbers_may_have_exponents_and_underscores(self):
        self.accept("synod-node", self.config(
            "quota-backend-bytes: 8.589934592e+09\nsnapshot-count: 10_000\n"
            "corrupt-check-time: 6e+11\n"))

    def test_pool_accepts_yaml_booleans(self):
        config = self.config("pools: {a: {backends: 'a.test:1', generic: no}}")
        self.accept("synod-balancer", config)

    def test_blank_list_of_allowed_names_is_an_error(self):
        files = [f"--{name}-file={self.write('')}" for name in ("cert", "key", "trusted-ca")]
        self.assertIn("must list at least one name",
                      self.reject("synod-node", "--listen-client-urls=https://127.0.0.1:1", *files,
                                  "--client-cert-allowed-cn= , "))

    def test_member_list_may_have_spaces(self):
        self.accept("synod-node", "--name=n2",
                    "--initial-cluster=n1=http://127.0.0.1:1/, n2=HTTP://127.0.0.1:2")

    def test_new_cluster_has_at_most_63_members(self):
        self.accept("synod-node", "--name=n1", f"--initial-cluster={members(63)}")
        flags = ["--name=n1", f"--initial-cluster={members(64)}"]
        self.assertIn("lists 64 members; the limit is 63", self.reject("synod-node", *flags))
        self.accept("synod-node", *flags, "--initial-cluster-state=existing")

    def test_unprintable_member_name_is_rejected(self):
        self.assertIn(r'--name: "n\x1b[2J" contains a control character',
                      self.reject("synod-node", "--name=n\x1b[2J"))
        self.assertIn("is not valid UTF-8", self.reject("synod-node", b"--name=n\xff"))

    def test_deep_nesting_in_a_string_is_an_error(self):
        for key in ("routes", "pools"):
            flag = self.config(json.dumps({"backends": "a.test:1", key: NESTED_LISTS}))
            self.assertIn(f"{key}: is nested too deeply", self.reject("synod-balancer", flag))

    def test_aws_profile_with_a_byte_order_mark_is_not_ignored(self):
        # The invalid region stops the command before it sends a request.
        profile = "[default]\r\nregion = not a region\r\n"
        path = self.directory / "config"
        environment = {"AWS_CONFIG_FILE": str(path), "AWS_EC2_METADATA_DISABLED": "true",
                       "AWS_ENDPOINT_URL": f"http://{free_address()}"}
        for encoding, error in (("utf-8-sig", "the S3 region must be"), ("utf-16", "UTF-16")):
            path.write_text(profile, encoding=encoding)
            self.assertIn(error, self.run_program("synodctl", "backup", "list", "s3://bucket",
                                                  environment=environment, code=1))

    def test_aws_profile_that_cannot_be_examined_is_not_ignored(self):
        path = self.directory / "loop"
        path.symlink_to(path)
        environment = {"AWS_CONFIG_FILE": str(path), "AWS_EC2_METADATA_DISABLED": "true",
                       "AWS_ENDPOINT_URL": f"http://{free_address()}"}
        self.assertIn(f"{path} cannot be read",
                      self.run_program("synodctl", "backup", "list", "s3://bucket",
                                       environment=environment, code=1))

    def test_container_credentials_are_not_fetched_over_plain_http_from_any_host(self):
        # 0.0.0.0 is not a loopback address, but a request to it would not leave this machine.
        address = free_address()
        url = f"http://0.0.0.0:{address.rpartition(':')[2]}/credentials"
        environment = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": url, "HOME": str(self.directory),
                       "AWS_EC2_METADATA_DISABLED": "true", "AWS_ENDPOINT_URL": f"http://{address}"}
        self.assertIn("must use https://, or http:// with a loopback or link-local address",
                      self.run_program("synodctl", "backup", "list", "s3://bucket",
                                       environment=environment, code=1))


class ClusterTest(ProgramTestCase):
    @classmethod
    def setUpClass(cls):
        cls.cluster = cls.enterClassContext(Cluster(PROGRAMS, size=1))
        cls.config_file = cls.cluster.directory / "balancer.json"
        cls.config_file.write_text("{}")
        cls.cluster.balancer.flags.append(f"--config-file={cls.config_file}")
        cls.cluster.nodes[0].flags.append("--bcrypt-cost=4")
        cls.cluster.start()
        cls.address = cls.cluster.nodes[0].client_address

    def ctl(self, *arguments, **options):
        return self.run_program("synodctl", f"--endpoints={self.address}", *arguments, **options)

    def enable_authentication(self):
        self.ctl("user", "add", "root:secret")
        self.ctl("user", "grant-role", "root", "root")
        self.ctl("auth", "enable")
        self.addCleanup(self.ctl, "user", "delete", "root")
        self.addCleanup(self.ctl, "--user=root:secret", "auth", "disable")

    def test_leading_zeros_are_not_octal(self):
        self.assertIn("TTL(10s)", self.ctl("lease", "grant", "010"))
        for _ in range(10):
            revision = self.cluster.nodes[0].put("zeros", "")["header"]["revision"]
        self.assertIn(f'"mod_revision":{revision}',
                      self.ctl("get", "zeros", f"--rev=0{revision}", "-w", "json"))
        self.assertIn("to revision 10:", self.ctl("undo", "zeros", "--exact", "--to-revision=010"))

    def test_mistyped_flag_deletes_nothing(self):
        for key in ("m1", "m2", "m3"):
            self.ctl("put", key, "value")
        for arguments in (["--password=", "m1", "m3"], ["m", "--prefix="], ["m", "--from-key="],
                          ["m", "\u2013prefix"]):
            self.ctl("del", *arguments, code=128)
        self.assertEqual(self.ctl("get", "m", "--prefix", "--keys-only").split(),
                         ["m1", "m2", "m3"])

    def test_history_aligns_long_revisions(self):
        self.ctl("snapshot", "save", "db")
        with Cluster(PROGRAMS, size=1) as restored:
            node = restored.nodes[0]
            self.ctl("restore", "db", f"--bump-revision={10**13}", "--", *node.identity_flags())
            restored.start()
            node.put("wide", "value")
            for flags in ([], ["--prefix"]):
                lines = self.run_program("synodctl", f"--endpoints={node.client_address}",
                                         "history", "wide", *flags).splitlines()
                self.assertRegex(lines[0], r"^ {6}REVISION  APPROXIMATE")
                self.assertRegex(lines[1], r"^\d{14}  \S")

    def test_output_that_cannot_be_written_is_an_error(self):
        self.ctl("put", "export/small", "x")
        self.ctl("put", "export/large", "x" * 100_000)
        for command in ("get export/small", "get export/ --prefix -w json", "member list", "du",
                        "get export/ --prefix --stream", "watch export/small --rev=1", "--help",
                        "history export/large", "top --count=1"):
            with self.subTest(command), open("/dev/full", "wb") as full:
                result = subprocess.run(
                    [PROGRAMS / "synodctl", f"--endpoints={self.address}", *command.split()],
                    stdout=full, stderr=subprocess.PIPE, text=True, env={},
                    timeout=TIMEOUT_SECONDS, check=False)
                self.assertIn("cannot write to stdout", result.stderr)
                self.assertEqual(result.returncode, 1)

    def test_value_on_stdin_has_a_limit(self):
        self.assertIn("exceeds the limit of 64 MiB",
                      self.ctl("put", "key", stdin="x" * (65 << 20), code=3))

    def test_endpoints_may_have_spaces_slashes_and_capitals(self):
        self.run_program("synodctl", f"--endpoints=HTTP://{self.address}/, {self.address} ",
                         "endpoint", "health")

    def test_password_from_stdin_is_the_whole_line(self):
        self.ctl("user", "add", "u", "--interactive=false", stdin="correct horse\r\n")
        self.enable_authentication()
        self.ctl("--user=u:correct horse", "user", "get", "u")

    def test_password_file_may_have_a_byte_order_mark(self):
        self.enable_authentication()
        path = self.write(BYTE_ORDER_MARK + "secret\r\n")
        self.ctl("--user=root", f"--password-file={path}", "get", "a")

    def test_failed_login_names_a_space_after_the_password(self):
        self.enable_authentication()
        path = self.write("secret \n")
        self.assertIn("ends with a space",
                      self.ctl("--user=root", f"--password-file={path}", "get", "a", code=2))

    def test_identity_file_may_have_a_byte_order_mark(self):
        self.ctl("backup", "keygen", "key")
        key = (self.directory / "key").read_text()
        recipient = key.splitlines()[0].split()[-1]
        self.ctl("snapshot", "save", "db", f"--recipient={recipient}")
        self.ctl("snapshot", "status", "db", f"--identity={self.write(BYTE_ORDER_MARK + key)}")

    def test_command_to_paste_quotes_names(self):
        self.ctl("snapshot", "save", "db")
        output = self.ctl("snapshot", "restore", "db", "--name=n1;id", "--data-dir=my data")
        self.assertIn("--name='n1;id'", output)
        self.assertIn("--data-dir=my data", shlex.split(output.splitlines()[-1]))

        output = self.ctl("member", "add", "n2;id", "--learner",
                          f"--peer-urls=HTTP://{free_address()}/")
        self.addCleanup(self.ctl, "member", "remove", output.split()[1])
        self.assertIn("--name='n2;id'", output)

    def test_balancer_survives_a_reload_with_deep_nesting(self):
        balancer = self.cluster.balancer
        self.config_file.write_text(json.dumps({"routes": NESTED_LISTS}))
        balancer.send_signal(signal.SIGHUP)
        wait_for("the reload", lambda: not balancer.is_running()
                 or "nested too deeply" in balancer.log_path.read_text())
        balancer.put("after", "reload")


if __name__ == "__main__":
    unittest.main(verbosity=2)
