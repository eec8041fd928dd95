"""Common etcd recipes, implemented with the etcd3 package. The recipes tolerate node failures."""
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import etcd3
import grpc

import rounds  # Local module with helpers that tolerate node failures.


def retry(work):
    return rounds.retry(work, etcd3.Etcd3Exception, grpc.RpcError)


def run_two_workers(work):
    with ThreadPoolExecutor() as pool:
        list(pool.map(work, ["first", "second"]))


class Recipes:
    """Runs each recipe once on the keys under `prefix`."""

    def __init__(self, client, prefix):
        self.client, self.prefix = client, prefix

    def run(self):
        self.check_config_watch()
        self.check_registration()
        self.check_leadership()
        self.check_transfers()

    def check_config_watch(self):
        """Checks that a watcher receives each version of a key exactly once and in order."""
        key = self.prefix + "configuration"
        revision = retry(lambda: self.client.get_response(key)).header.revision
        for version in range(3):
            self.put_if_version(version, configuration=version)
            event = retry(lambda: self.client.watch_once(key, timeout=2, start_revision=revision + 1))
            assert event.version == version + 1
            revision = event.mod_revision

    def check_registration(self):
        """Checks that a service's registration key exists only for the lifetime of its lease."""
        with self.lease() as lease:
            self.put_if_version(0, lease, service=8080)
            assert retry(lease.refresh)[0].TTL == 60
            assert retry(lambda: lease.keys) == [f"{self.prefix}service".encode()]
        assert self.read("service") == (0, 0)

    def check_leadership(self):
        """Checks that no increment is lost when two workers use a leased key as a lock."""
        def lead(_):
            with self.lease() as lease:
                while self.read("leader")[0] != lease.id:
                    self.put_if_version(0, lease, leader=lease.id)
                steps, version = self.read("steps")
                self.put_if_version(version, steps=steps + 1)
        run_two_workers(lead)
        assert self.read("steps") == (2, 2)

    def check_transfers(self):
        """Checks that each money transfer is applied exactly once. A receipt key marks it as done."""
        def transfer(receipt):
            while self.read(receipt) == (0, 0):
                (payer, version), (payee, _) = self.read("payer"), self.read("payee")
                self.put_if_version(version, payer=payer - 10, payee=payee + 10, **{receipt: 10})
        run_two_workers(transfer)
        assert (self.read("payer"), self.read("payee")) == ((-20, 2), (20, 2))

    @contextmanager
    def lease(self):
        lease = retry(lambda: self.client.lease(60))
        yield lease
        retry(lambda: lease.remaining_ttl < 0 or lease.revoke())

    def read(self, name):
        """Returns the integer value and the version of a key, or (0, 0) if it does not exist."""
        value, metadata = retry(lambda: self.client.get(self.prefix + name))
        return (int(value), metadata.version) if metadata else (0, 0)

    def put_if_version(self, version, lease=None, **numbers):
        """Writes the keys only if the first one is at `version`. This makes retries idempotent."""
        tx = self.client.transactions
        puts = [tx.put(self.prefix + name, str(number), lease) for name, number in numbers.items()]
        retry(lambda: self.client.transaction([tx.version(puts[0].key) == version], puts, []))
