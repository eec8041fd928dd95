"""Two Patroni members with PostgreSQL, and a client that writes to the primary."""
import base64
import contextlib
import json

import psycopg2

from application import Application, expect_equal
from launch.cluster import encode
from launch.process import ROOT, TIMEOUT_SECONDS, fetch, free_address, request, wait_for

PATRONI = ROOT / "build/clients/python/bin/patroni"
POSTGRESQL = ROOT / "build/third_party/usr/lib/postgresql/15/bin"
CONFIG_KEY = "/service/demo/config"
LEADER_KEY = "/service/demo/leader"

# PostgreSQL refuses to run as root, so a user namespace gives the caller another ID. Patroni
# detaches PostgreSQL, so only a PID namespace ensures that killing a member ends all its processes.
UNSHARE_FLAGS = ["--map-user=1000", "--map-group=1000", "--pid", "--ipc", "--mount-proc",
                 "--kill-child"]


class Member:
    def __init__(self, name):
        self.name = name
        self.api_address = free_address()
        self.sql_address = free_address()

    def config(self, directory, etcd_address):
        return {
            "scope": "demo",
            "name": self.name,
            "etcd3": {"hosts": etcd_address},
            "restapi": {"listen": self.api_address, "connect_address": self.api_address},
            # With the default interval of 10 s, most faults would end between two calls to Synod.
            "bootstrap": {"dcs": {"loop_wait": 1}},
            "postgresql": {
                "listen": self.sql_address,
                "connect_address": self.sql_address,
                "bin_dir": str(POSTGRESQL),
                "data_dir": str(directory / self.name),
                "pgpass": str(directory / f"{self.name}.pgpass"),
                "authentication": {"superuser": {"username": "postgres"},
                                   "replication": {"username": "replicator"}},
                # These settings leave no files in /run and /dev/shm.
                "parameters": {"unix_socket_directories": "", "dynamic_shared_memory_type": "sysv"},
            },
        }

    def status(self):
        return json.loads(fetch(f"http://{self.api_address}/patroni"))

    def connect(self):
        connection = psycopg2.connect(f"postgresql://postgres@{self.sql_address}",
                                      connect_timeout=TIMEOUT_SECONDS)
        connection.autocommit = True
        return contextlib.closing(connection)

    def query(self, statement):
        """Returns the only value of the result."""
        with self.connect() as connection, connection.cursor() as cursor:
            cursor.execute(statement)
            return cursor.fetchone()[0]


class PatroniCluster(Application):
    name = "patroni"
    prefix = "/service"
    # The undo reverts the whole prefix. It reports that it skips the members' leased keys.
    undo_exit_code = 5

    def start(self):
        self._primary = self._start_member("pg1", "primary")
        self._replica = self._start_member("pg2", "replica")
        wait_for("streaming replication",
                 lambda: self._replica.status().get("replication_state") == "streaming")
        self._initial_leadership = self._leadership()
        self._work_mem_kb = 100
        self._rows = 0
        # A demotion, however short, closes this connection.
        self._cursor = self.enter_context(self._primary.connect()).cursor()
        self._cursor.execute("CREATE TABLE numbers (n integer PRIMARY KEY)")

    def operate(self):
        self._cursor.execute("INSERT INTO numbers VALUES (%s)", [self._rows])
        self._rows += 1
        fetch(f"http://{self._primary.api_address}/primary")  # The health check of a SQL proxy.

    def verify(self):
        # The replica learns about this change only from its watch.
        self._work_mem_kb += 1
        change = {"postgresql": {"parameters": {"work_mem": f"{self._work_mem_kb}kB"}}}
        status, body = request(f"http://{self._primary.api_address}/config",
                               json.dumps(change).encode(), method="PATCH")
        expect_equal(f"the status of the configuration change ({body})", status, 200)
        wait_for("both Patroni members to apply the configuration",
                 lambda: self._work_mem_values() == {f"{self._work_mem_kb}kB"})
        rows = self._rows
        wait_for("the replica to receive all rows",
                 lambda: self._replica.query("SELECT count(*) FROM numbers") >= rows)
        expect_equal("Patroni's leadership", self._leadership(), self._initial_leadership)

    def damage(self):
        config = json.loads(base64.b64decode(self._get(CONFIG_KEY)["value"]))
        config["postgresql"]["parameters"]["work_mem"] = "1TB"
        return int(self.balancer.put(CONFIG_KEY, json.dumps(config))["header"]["revision"])

    def is_damaged(self):
        return self._work_mem_values() != {f"{self._work_mem_kb}kB"}

    def _start_member(self, name, role):
        member = Member(name)
        path = self.directory / f"{name}.yml"
        path.write_text(json.dumps(member.config(self.directory, self.balancer.client_address)))
        server = self.start_server(name, "unshare", *UNSHARE_FLAGS, str(PATRONI), str(path))
        server.wait_for_url(f"http://{member.api_address}/{role}")
        return member

    def _get(self, key):
        return self.balancer.call("kv/range", {"key": encode(key)})["kvs"][0]

    def _work_mem_values(self):
        return {member.query("SHOW work_mem") for member in (self._primary, self._replica)}

    def _leadership(self):
        """Returns a value that also differs if the leader has lost its lock and regained it."""
        lock = self._get(LEADER_KEY)
        statuses = [member.status() for member in (self._primary, self._replica)]
        return {"leader": base64.b64decode(lock["value"]),
                "lock": (lock["create_revision"], lock["lease"]),
                "members": [(status["role"], status["timeline"], status["postmaster_start_time"])
                            for status in statuses]}
