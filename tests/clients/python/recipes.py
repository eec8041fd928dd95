"""What programs do with etcd3. Nodes may die meanwhile."""
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import etcd3
import grpc

import rounds


def persist(work):
    return rounds.persist(work, etcd3.Etcd3Exception, grpc.RpcError)


def twice_at_once(work):
    with ThreadPoolExecutor() as pool:
        list(pool.map(work, ["first", "second"]))


class Recipes:
    """One round, on the keys below `home`."""

    def __init__(self, client, home):
        self.client, self.home = client, home

    def run(self):
        self.configuration()
        self.registration()
        self.leadership()
        self.transfers()

    def configuration(self):
        """A watcher hears of each version once and in order."""
        key = self.home + "configuration"
        heard = persist(lambda: self.client.get_response(key)).header.revision
        for version in range(3):
            self.write_at(version, configuration=version)
            event = persist(lambda: self.client.watch_once(key, timeout=2, start_revision=heard + 1))
            assert event.version == version + 1
            heard = event.mod_revision

    def registration(self):
        """A service is listed as long as its lease lasts."""
        with self.lease() as lease:
            self.write_at(0, lease, service=8080)
            assert persist(lease.refresh)[0].TTL == 60
            assert persist(lambda: lease.keys) == [f"{self.home}service".encode()]
        assert self.read("service") == (0, 0)

    def leadership(self):
        """A key with a lease is lock and election. One of two steps is lost when both hold it."""
        def lead(_):
            with self.lease() as lease:
                while self.read("leader")[0] != lease.id:
                    self.write_at(0, lease, leader=lease.id)
                steps, version = self.read("steps")
                self.write_at(version, steps=steps + 1)
        twice_at_once(lead)
        assert self.read("steps") == (2, 2)

    def transfers(self):
        """Each transfer leaves a receipt, and none is lost or made twice."""
        def transfer(receipt):
            while self.read(receipt) == (0, 0):
                (payer, version), (payee, _) = self.read("payer"), self.read("payee")
                self.write_at(version, payer=payer - 10, payee=payee + 10, **{receipt: 10})
        twice_at_once(transfer)
        assert (self.read("payer"), self.read("payee")) == ((-20, 2), (20, 2))

    @contextmanager
    def lease(self):
        lease = persist(lambda: self.client.lease(60))
        yield lease
        persist(lambda: lease.remaining_ttl < 0 or lease.revoke())

    def read(self, name):
        """The number that a key holds, and its version."""
        value, about = persist(lambda: self.client.get(self.home + name))
        return (int(value), about.version) if about else (0, 0)

    def write_at(self, version, lease=None, **numbers):
        """Writes if the first key has that version: once, however often it is tried."""
        tx = self.client.transactions
        puts = [tx.put(self.home + name, str(number), lease) for name, number in numbers.items()]
        persist(lambda: self.client.transaction([tx.version(puts[0].key) == version], puts, []))
