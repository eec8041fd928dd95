"""Tests leader election and failover between two instances of Patroni's etcd3 backend.

See ../support/clients.h for the arguments.
"""
import os
import sys

from patroni.dcs import get_dcs
from patroni.exceptions import DCSError

from rounds import retry, rounds


def connect(name, scope, endpoint, ca_file):
    # pg1 uses only the given endpoint. pg2 discovers the addresses of all members and connects to
    # them directly, so it may pick a member that is down.
    endpoint_key = "proxy" if name == "pg1" else "url"
    return get_dcs({"etcd3": {endpoint_key: endpoint, "cacert": ca_file}, "name": name, "scope": scope,
                    "ttl": 30, "loop_wait": 10, "retry_timeout": 10})


def leader_of(dcs):
    leader = dcs.get_cluster().leader
    return leader and leader.name


def await_leader(dcs, leader):
    """Watches the leader key until `leader` holds it, in the same way as Patroni's HA loop."""
    while leader_of(dcs) != leader:
        assert dcs.watch(None, 10), f"timed out waiting for the leader to become {leader}"


def retry_until_true(step):
    """Retries `step` until it returns true, as Patroni's HA loop does during an outage."""
    def attempt():
        assert step()
    retry(attempt, AssertionError, DCSError)


def acquire_and_release_leader_key(leader, other):
    """Checks that `other` cannot take the key, and later sees that `leader` has released it."""
    retry_until_true(lambda: leader.attempt_to_acquire_leader() or leader_of(leader) == leader._name)
    retry_until_true(lambda: leader_of(other) == leader_of(leader) == leader._name)
    assert not retry(other.attempt_to_acquire_leader, DCSError)
    leader_info = retry(leader.get_cluster, DCSError).leader
    retry_until_true(lambda: leader.delete_leader(leader_info) or leader_of(leader) is None)
    retry_until_true(lambda: leader_of(other) is None and leader_of(leader) is None)


def check_cluster_lifecycle(first, second):
    assert first.initialize(create_new=True, sysid="7")
    assert not second.initialize(create_new=True, sysid="8")
    assert first.attempt_to_acquire_leader()
    assert not second.attempt_to_acquire_leader()
    for dcs, role in [(first, "primary"), (second, "replica")]:
        assert dcs.touch_member({"role": role, "conn_url": "postgres://a/b"})
    assert first.set_config_value('{"ttl":30}')
    await_leader(second, "pg1")

    cluster = first.get_cluster()
    assert cluster.initialize == "7" and cluster.config.data == {"ttl": 30}
    assert {member.name for member in cluster.members} == {"pg1", "pg2"}
    assert first.update_leader(cluster, last_lsn=42)
    while second.get_cluster().status.last_lsn != 42:
        second.watch(None, 0.1)

    # The leader steps down gracefully, and the other instance takes over.
    assert first.delete_leader(first.get_cluster().leader)
    await_leader(second, None)
    assert second.attempt_to_acquire_leader()
    await_leader(first, "pg2")
    # Revoking the new leader's lease deletes its leader key.
    second._client.call_rpc("/lease/revoke", {"ID": second._lease})
    await_leader(first, None)
    assert first.attempt_to_acquire_leader()
    await_leader(second, "pg1")
    assert first.delete_cluster()


def main(endpoint, ca_file, stop_file=None):
    scope = f"patroni-{os.getpid()}"
    first, second = (connect(name, scope, endpoint, ca_file) for name in ["pg1", "pg2"])
    if stop_file is None:
        return check_cluster_lifecycle(first, second)
    for _ in rounds(stop_file):
        acquire_and_release_leader_key(first, second)
        acquire_and_release_leader_key(second, first)


if __name__ == "__main__":
    main(*sys.argv[1:])
