"""Common etcd recipes, implemented with etcd3. They tolerate node failures."""
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import etcd3
import grpc

import rounds


def retry(work):
    return rounds.retry(work, etcd3.Etcd3Exception, grpc.RpcError)


def run_two_workers(work):
    with ThreadPoolExecutor() as pool:
        list(pool.map(work, ["first", "second"]))


class Recipes:
    """One round of recipes on the keys under `prefix`."""

    def __init__(self, client, prefix):
        self.client, self.prefix = client, prefix

    def run(self):
        self.configuration()
        self.registration()
        self.leadership()
        self.transfers()

    def configuration(self):
        """Checks that a watcher receives each version exactly once and in order."""
        key = self.prefix + "configuration"
        revision = retry(lambda: self.client.get_response(key)).header.revision
        for version in range(3):
            self.write_at(version, configuration=version)
            event = retry(lambda: self.client.watch_once(key, timeout=2, start_revision=revision + 1))
            assert event.version == version + 1
            revision = event.mod_revision

    def registration(self):
        """Checks that a service key exists only for the lifetime of its lease."""
        with self.lease() as lease:
            self.write_at(0, lease, service=8080)
            assert retry(lease.refresh)[0].TTL == 60
            assert retry(lambda: lease.keys) == [f"{self.prefix}service".encode()]
        assert self.read("service") == (0, 0)

    def leadership(self):
        """Uses a leased key as a lock. An increment is lost if both workers hold it at once."""
        def lead(_):
            with self.lease() as lease:
                while self.read("leader")[0] != lease.id:
                    self.write_at(0, lease, leader=lease.id)
                steps, version = self.read("steps")
                self.write_at(version, steps=steps + 1)
        run_two_workers(lead)
        assert self.read("steps") == (2, 2)

    def transfers(self):
        """Checks that each transfer is applied exactly once, using a receipt key per transfer."""
        def transfer(receipt):
            while self.read(receipt) == (0, 0):
                (payer, version), (payee, _) = self.read("payer"), self.read("payee")
                self.write_at(version, payer=payer - 10, payee=payee + 10, **{receipt: 10})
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

    def write_at(self, version, lease=None, **numbers):
        """Writes the keys if the first is at `version`, which makes retries idempotent."""
        tx = self.client.transactions
        puts = [tx.put(self.prefix + name, str(number), lease) for name, number in numbers.items()]
        retry(lambda: self.client.transaction([tx.version(puts[0].key) == version], puts, []))
