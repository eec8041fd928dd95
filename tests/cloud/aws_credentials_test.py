#!/usr/bin/env python3
"""Tests the AWS credential chain and server-side encryption, with boto3 as the reference."""
import os
import time
import unittest.mock

from cloud_test_case import CloudTestCase, main

import boto3
from aws import ROLE, Aws
from launch.process import wait_for


class AwsCredentialsTest(CloudTestCase):
    def setUp(self):
        super().setUp()
        self.aws = self.enterContext(Aws())
        self.cluster = self.start_cluster()
        self.location = f"s3://{self.aws.bucket}/synod"
        self.environment |= {"AWS_ENDPOINT_URL": self.aws.url, "AWS_DEFAULT_REGION": "us-east-1"}

    def sources(self):
        """Returns the variables that select each source of credentials."""
        aws = self.aws
        token = self.directory / "token"
        token.write_text(aws.identity_token)
        config = self.directory / "config"
        config.write_text(f"""
[profile process]
s3 =
  addressing_style = path
credential_process = curl -sH "authorization: {aws.identity_token}" "{aws.url}/credentials?process"
[profile role]
role_arn = {ROLE}
source_profile = process
""")
        return {
            "instance": {"AWS_EC2_METADATA_SERVICE_ENDPOINT": aws.url},
            "container": {"AWS_CONTAINER_CREDENTIALS_FULL_URI": aws.url + "/credentials",
                          "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": str(token)},
            "web-identity": {"AWS_WEB_IDENTITY_TOKEN_FILE": str(token), "AWS_ROLE_ARN": ROLE},
            "process": {"AWS_CONFIG_FILE": str(config), "AWS_PROFILE": "process"},
            "role": {"AWS_CONFIG_FILE": str(config), "AWS_PROFILE": "role"},
        }

    def test_every_source_that_works_for_boto3(self):
        for name, variables in self.sources().items():
            with self.subTest(name), unittest.mock.patch.dict(os.environ,
                                                              self.environment | variables):
                boto3.Session().client("s3").put_object(Bucket=self.aws.bucket, Key=name, Body=b"")
                self.expect_error("no (backup|archive)", "backup", "verify", self.location)
                self.ctl("snapshot", "save", f"{self.location}-{name}.db")

    def test_agent_outlasts_three_expirations(self):
        self.environment |= self.aws.user_environment()
        self.aws.lifetime = 2
        first_token = self.aws.identity_token  # A prefix of the later ones.
        for name in ("instance", "web-identity"):
            self.aws.writers.clear()
            self.aws.identity_token += "-rotated"
            agent = self.start_agent(self.location, AWS_ACCESS_KEY_ID="", AWS_SECRET_ACCESS_KEY="",
                                     **self.sources()[name])
            wait_for("three expirations", lambda: self.put("key", name) and sum(
                self.aws.keys[key].expiry < time.time() for key in list(self.aws.writers)) >= 3)
            self.await_archived(self.location, self.put("key", "last"))
            agent.stop()
        self.assertEqual(len(self.windows(self.location)), 1)
        self.ctl("backup", "verify", self.location)
        log = agent.log_path.read_text()  # Both agents have appended to it.
        for key in self.aws.keys.values():
            for secret in (key.id, key.secret, key.token, first_token):
                self.assertNotIn(secret, log)

    def test_error_omits_the_token_that_the_server_repeats(self):
        self.environment |= self.aws.user_environment()
        self.aws.user.expiry = 0
        self.expect_error(r"ExpiredToken.*\[redacted\]", "backup", "list", self.location)

    def test_server_side_encryption(self):
        self.environment |= self.aws.user_environment()
        self.aws.required_encryption = "aws:kms"
        self.expect_error("--s3-sse", "snapshot", "save", self.location + ".db")
        for i in range(18):  # Requires a multipart upload.
            self.cluster.balancer.put(f"large/{i}", os.urandom(1 << 20))
        flag = "--s3-sse-kms-key-id=alias/backups"
        self.ctl("snapshot", "save", self.location + ".db", flag)
        self.ctl("snapshot", "status", self.location + ".db")
        self.start_agent(self.location, flag).stop()
        for entry in self.aws.s3.list_objects_v2(Bucket=self.aws.bucket)["Contents"]:
            head = self.aws.s3.head_object(Bucket=self.aws.bucket, Key=entry["Key"])
            self.assertEqual(head["SSEKMSKeyId"], "alias/backups", entry["Key"])

    def test_every_command_accepts_a_bucket(self):
        self.environment |= self.aws.user_environment()
        self.put("key", "value")
        for _ in range(3):
            self.ctl("snapshot", "save", f"--dir={self.location}-daily", "--keep=2")
        self.assertEqual(self.aws.s3.list_objects_v2(Bucket=self.aws.bucket)["KeyCount"], 2)
        self.start_agent(self.location).stop()
        self.ctl("backup", "export", self.location, self.location + ".db")
        self.ctl("del", "key")
        self.ctl("undo", "key", "--exact", f"--from={self.location}.db", "--apply")
        self.assertEqual(self.ctl("get", "key"), "key\nvalue\n")
        self.ctl("snapshot", "restore", self.location + "-daily", f"--data-dir={self.directory}/a")
        node = self.cluster.nodes[0]
        node.stop()
        self.ctl("recover", node.data_dir, f"--snapshot={self.location}-recovered.db")
        for i, suffix in enumerate(("", ".db", "-daily", "-recovered.db")):
            self.ctl("restore", self.location + suffix, "--", f"--data-dir={self.directory}/{i}")
        self.expect_error("missing", "restore", self.location + "-missing", "--",
                          f"--data-dir={self.directory}/b")


main()
