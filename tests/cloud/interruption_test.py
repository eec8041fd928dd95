#!/usr/bin/env python3
"""Tests what synodctl leaves behind after a signal, a lost lock or a failed request to S3."""
import ctypes
import http.server
import os
import pty
import select
import signal
import subprocess
import threading
import urllib.error
import urllib.parse
import urllib.request

from cloud_test_case import PROGRAMS, CloudTestCase, main
from launch.process import TIMEOUT_SECONDS, wait_for


class Bucket(http.server.ThreadingHTTPServer):
    """An S3 bucket on loopback, in which parts of uploads and all ranged reads hang."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), BucketHandler)
        self.objects = {}
        self.read_errors = {}  # The status and the error code that a read of each key returns.
        self.open_uploads = 0
        self.is_stalled = threading.Event()
        self.is_closing = threading.Event()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def server_close(self):
        self.is_closing.set()
        self.shutdown()
        super().server_close()


class BucketHandler(http.server.BaseHTTPRequestHandler):
    def log_message(self, *_):
        pass

    def respond(self, status, body=b""):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def handle_request(self):
        bucket = self.server
        url = urllib.parse.urlsplit(self.path)
        key = url.path.removeprefix("/bucket/")
        query = dict(urllib.parse.parse_qsl(url.query, keep_blank_values=True))
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if "partNumber" in query or "Range" in self.headers:
            bucket.is_stalled.set()
            bucket.is_closing.wait()
        elif "uploads" in query:
            bucket.open_uploads += 1
            self.respond(200, b"<InitiateMultipartUploadResult><UploadId>1</UploadId>"
                              b"</InitiateMultipartUploadResult>")
        elif "uploadId" in query:
            bucket.open_uploads -= 1
            self.respond(204)
        elif "prefix" in query:
            entries = "".join(f"<Contents><Key>{name}</Key><Size>{len(data)}</Size></Contents>"
                              for name, data in bucket.objects.copy().items()
                              if name.startswith(query["prefix"]))
            self.respond(200, f"<ListBucketResult><IsTruncated>false</IsTruncated>{entries}"
                              "</ListBucketResult>".encode())
        elif self.command == "PUT":
            bucket.objects[key] = body
            self.respond(200)
        elif self.command == "DELETE":
            bucket.objects.pop(key, None)
            self.respond(204)
        elif key in bucket.read_errors:
            status, code = bucket.read_errors[key]
            self.respond(status, f"<Error><Code>{code}</Code></Error>".encode())
        elif key in bucket.objects:
            self.respond(200, bucket.objects[key])
        else:
            self.respond(404, b"<Error><Code>NoSuchKey</Code></Error>")

    do_GET = do_PUT = do_POST = do_DELETE = handle_request


class InterruptionTest(CloudTestCase):
    def setUp(self):
        super().setUp()
        self.bucket = self.enterContext(Bucket())
        self.temporary = self.directory / "tmp"
        self.temporary.mkdir()
        self.environment |= {
            "AWS_ENDPOINT_URL": f"http://127.0.0.1:{self.bucket.server_port}",
            "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret",
            "AWS_EC2_METADATA_DISABLED": "true", "TMPDIR": str(self.temporary)}

    def start_ctl(self, *arguments, launcher=(), **streams):
        # A shell ignores SIGINT in its background jobs, which may include this test.
        process = self.enterContext(subprocess.Popen(
            ["env", "--default-signal", *launcher, PROGRAMS / "synodctl", *arguments],
            env=os.environ | self.environment, cwd=self.directory, **streams))
        self.addCleanup(process.kill)
        return process

    def temporary_files(self):
        # A data directory keeps its empty lock file, which must exist until the process has ended.
        return [path for path in self.temporary.iterdir() if path.name != "LOCK"]

    def interrupt_transfer(self, number, *arguments):
        self.bucket.is_stalled.clear()
        process = self.start_ctl(*arguments)
        self.assertTrue(self.bucket.is_stalled.wait(TIMEOUT_SECONDS))
        self.assertTrue(self.temporary_files())
        process.send_signal(number)
        self.assertEqual(process.wait(TIMEOUT_SECONDS), -number)
        self.assertEqual(self.temporary_files(), [])

    def test_signal_leaves_neither_file_nor_open_upload(self):
        self.start_cluster()
        for key in range(17):  # The snapshot needs several parts.
            put = self.start_ctl("put", str(key), stdin=subprocess.PIPE, stdout=subprocess.DEVNULL)
            put.communicate(b"v" * 2**20, TIMEOUT_SECONDS)
        for number in (signal.SIGTERM, signal.SIGINT):
            self.interrupt_transfer(number, "snapshot", "save", "s3://bucket/a.db")
            self.assertEqual(self.bucket.open_uploads, 0)

    def test_signal_removes_download_and_work_directory(self):
        self.interrupt_transfer(signal.SIGHUP, "snapshot", "status", "s3://bucket/a.db")
        for _ in range(2):  # Nothing that remains prevents another attempt.
            self.interrupt_transfer(signal.SIGTERM, "restore", "s3://bucket/a.db", "--",
                                    "--name=n1", f"--data-dir={self.temporary}",
                                    "--initial-advertise-peer-urls=http://127.0.0.1:1")

    def test_archival_storage_class_is_not_damage(self):
        self.expect_failure_but_no_damage(403, "InvalidObjectState")

    def test_throttling_is_not_damage(self):
        self.expect_failure_but_no_damage(503, "SlowDown")

    def expect_failure_but_no_damage(self, status, code):
        self.start_cluster()
        location = "s3://bucket/archive"
        agent = self.start_agent(location, "--base-interval=1s", "--retention=1h")

        def has_two_bases():
            self.put("key", "value")
            return sum("/manifests/" in key for key in self.bucket.objects.copy()) > 1

        wait_for("two bases", has_two_bases)
        agent.stop()
        self.bucket.read_errors = {key: (status, code)
                                   for key in self.bucket.objects if "/parts/" in key}
        verify = self.try_ctl("backup", "verify", location)
        self.assertIn(code, verify.stderr)
        self.assertNotIn("damage", (verify.stdout + verify.stderr).lower())

        with Bucket() as unused:
            address = f"127.0.0.1:{unused.server_port}"

        def fetch(path):
            try:
                with urllib.request.urlopen(f"http://{address}{path}") as response:
                    return response.read().decode()
            except urllib.error.HTTPError as error:
                with error:
                    return f"{error.code} {error.read().decode()}"
            except OSError:
                return ""

        self.start_agent(location, "--retention=1ms", "--change-policy", "--base-interval=1s",
                         f"--listen-metrics={address}")
        wait_for("the failure", lambda: fetch("/readyz").startswith("503 the retention is failing"))
        self.assertRegex(fetch("/metrics"), r'failures_total{operation="retention"} [1-9]')
        self.assertNotIn("damage", (self.directory / "agent.log").read_text())

    def start_job_under_lock(self, script, ttl=600):
        """`script` starts "$0". Returns synodctl, its lease, and a descriptor of the job."""
        job = self.directory / "job"
        job.write_text("#!/bin/sh\ntrap '' TERM\necho $$ $ETCD_LOCK_KEY\nexec cat <&3\n")
        job.chmod(0o700)
        # The job reads the test's pipe, so that it ends with the test in any case.
        lock = self.start_ctl("lock", "l", f"--ttl={ttl}", "--", "bash", "-c",
                              f"exec 3<&0; {script}", job, stdin=subprocess.PIPE,
                              stdout=subprocess.PIPE, text=True)
        pid, key = lock.stdout.readline().split()
        # Readable once the process has exited. Some builds of Python lack os.pidfd_open().
        descriptor = ctypes.CDLL(None).pidfd_open(int(pid), 0)
        self.assertGreaterEqual(descriptor, 0)
        self.addCleanup(os.close, descriptor)
        return lock, key.removeprefix("l/"), descriptor

    def expect_job_stopped(self, lock, job):
        self.assertNotEqual(lock.wait(TIMEOUT_SECONDS), 0)
        self.assertTrue(select.select([job], [], [], 0)[0], "the job is still running")

    def test_lost_lock_stops_all_processes_of_the_command(self):
        self.start_cluster()
        for script in ("$0 & wait", "(setsid $0 &); read"):
            lock, lease, job = self.start_job_under_lock(script)
            self.ctl("lease", "revoke", lease)
            self.expect_job_stopped(lock, job)

    def test_deleted_key_stops_the_command(self):
        self.start_cluster()
        lock, _, job = self.start_job_under_lock("$0 & wait")
        self.ctl("del", "l/", "--prefix")
        self.expect_job_stopped(lock, job)

    def test_deleted_key_ends_lock_and_leadership(self):
        self.start_cluster()
        for command in (("lock", "l", "--ttl=600"), ("elect", "l", "value")):
            holder = self.start_ctl(*command, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                    text=True)
            self.ctl("del", holder.stdout.readline().strip())
            self.assertEqual(holder.wait(TIMEOUT_SECONDS), 1)
            self.assertIn("the key was deleted", holder.stderr.read())

    def test_exit_status_survives_ignored_sigchld(self):
        self.start_cluster()
        lock = self.start_ctl("lock", "l", "--ttl=600", "--", "sh", "-c", "exit 3",
                              launcher=("env", "--ignore-signal=CHLD"))
        self.assertEqual(lock.wait(TIMEOUT_SECONDS), 3)

    def test_terminated_lock_stops_all_processes_of_the_command(self):
        self.start_cluster()
        lock, _, job = self.start_job_under_lock("$0 & wait")
        lock.terminate()
        self.expect_job_stopped(lock, job)

    def test_command_stops_if_synodctl_is_killed(self):
        self.start_cluster()
        lock, _, job = self.start_job_under_lock("$0 & wait")
        lock.kill()
        self.assertTrue(select.select([job], [], [], TIMEOUT_SECONDS)[0])

    def test_command_of_frozen_synodctl_ends_before_the_next_holder_starts(self):
        self.start_cluster()
        lock, _, job = self.start_job_under_lock("$0 & wait", ttl=6)
        lock.send_signal(signal.SIGSTOP)
        self.start_job_under_lock("$0 & wait")
        self.assertTrue(select.select([job], [], [], 0)[0], "the job is still running")

    def test_command_under_lock_uses_the_terminal(self):
        self.start_cluster()
        master, terminal = pty.openpty()
        self.addCleanup(os.close, master)
        self.addCleanup(os.close, terminal)
        script = "trap 'exit 7' INT; read line < /dev/tty; echo $line; while :; do sleep 0.1; done"
        lock = self.start_ctl("lock", "l", "--ttl=600", "--", "sh", "-c", script,
                              launcher=("setsid", "--ctty"), stdin=terminal,
                              stdout=subprocess.PIPE)
        os.write(master, b"typed\n")
        self.assertEqual(lock.stdout.readline(), b"typed\n")
        os.write(master, b"\x03")
        self.assertEqual(lock.wait(TIMEOUT_SECONDS), 7)


if __name__ == "__main__":
    main()
