"""SeaweedFS with the filer's etcd store, and a client that writes, reads and lists files."""
import json
import pathlib
import random

from application import Application, expect_equal
from launch.process import ROOT, free_address, request, wait_for

WEED = ROOT / "build/third_party/seaweedfs/bin/weed"
ARCHIVED_FILES = 10


def free_port():
    return free_address().split(":")[1]


def content_of(path):
    return path * 100


class SeaweedFs(Application):
    name = "seaweedfs"
    prefix = "seaweedfs."
    undo_flags = ("--only-deleted",)  # Keeps the files that the client writes in the meantime.

    def start(self):
        (self.directory / "filer.toml").write_text(
            f'[etcd]\nenabled = true\nservers = "{self.balancer.client_address}"\n'
            f'key_prefix = "{self.prefix}"\ntimeout = "3s"\n')
        filer_port = free_port()
        self._url = f"http://127.0.0.1:{filer_port}"
        flags = [f"-dir={self.directory}", "-ip=127.0.0.1", "-master.peers=none",
                 f"-master.port={free_port()}", f"-volume.port={free_port()}",
                 "-volume.minFreeSpace=0", "-filer", f"-filer.port={filer_port}",
                 f"-filer.localSocket={self.directory}/filer.sock"]
        for component in ("master", "volume", "filer"):
            port = free_port()
            flags.append(f"-{component}.port.grpc={port}")
            # No flag moves this socket into the temporary directory.
            socket = pathlib.Path(f"/tmp/seaweedfs-{component}-grpc-{port}.sock")
            self.callback(socket.unlink, missing_ok=True)
        server = self.start_server("weed", WEED, "-logtostderr", f"-config_dir={self.directory}",
                                   "server", *flags)
        server.wait_for_url(self._url)
        wait_for("a writable volume", lambda: self._put("/probe")[0] == 201)
        self._files = []
        self._archive = [f"/archive/{i}" for i in range(ARCHIVED_FILES)]
        for path in self._archive:
            self._write(path)

    def operate(self):
        path = f"/files/{len(self._files):06}"
        self._write(path)
        self._files.append(path)
        self._check_file(path)
        self._check_file(random.choice(self._files))
        self._check_directory("/files/", self._files)

    def verify(self):
        self._check_directory("/archive/", self._archive)
        for path in self._archive:
            self._check_file(path)

    def damage(self):
        return self.delete_prefix(f"{self.prefix}/archive")

    def is_damaged(self):
        return request(self._url + self._archive[0])[0] == 404

    def _put(self, path):
        return request(self._url + path, content_of(path).encode(), method="PUT")

    def _write(self, path):
        status, body = self._put(path)
        expect_equal(f"the status of writing {path} ({body})", status, 201)

    def _check_file(self, path):
        expect_equal(path, request(self._url + path), (200, content_of(path)))

    def _check_directory(self, directory, paths):
        status, body = request(f"{self._url}{directory}?limit={len(paths) + 1}",
                               headers={"Accept": "application/json"})
        expect_equal(f"the status of listing {directory}", status, 200)
        listed = {entry["FullPath"] for entry in json.loads(body)["Entries"] or []}
        expect_equal(f"the set of missing or extra files in {directory}",
                     listed ^ set(paths), set())
