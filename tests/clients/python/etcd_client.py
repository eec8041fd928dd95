"""Tests a cluster with etcd3, the most popular Python client.

See ../support/clients.h for the arguments.
"""
import sys
from urllib.parse import urlparse

import etcd3
import grpc

from recipes import Recipes
from rounds import rounds


def check_put_and_get(client):
    client.put("python/a", "1")
    client.put("python/b", "2")
    value, metadata = client.get("python/a")
    assert (value, metadata.key) == (b"1", b"python/a")
    assert client.put("python/a", "3", prev_kv=True).prev_kv.value == b"1"
    newest_first = client.get_prefix("python/", sort_order="descend", sort_target="mod")
    assert [value for value, _ in newest_first] == [b"3", b"2"]
    assert client.delete("python/b") and not client.delete("python/b")
    assert client.get("python/b") == (None, None)


def check_transactions(client):
    tx = client.transactions
    for expected in [True, False]:
        succeeded, responses = client.transaction(
            compare=[tx.value("python/a") == "3"],
            success=[tx.put("python/a", "4")],
            failure=[tx.get("python/a")])
        assert succeeded == expected
    (((value, _),),) = responses
    assert value == b"4"
    assert client.replace("python/a", "4", "5") and not client.replace("python/a", "4", "6")


def check_compaction(client):
    revision = client.get_response("python/a").header.revision
    client.compact(revision)
    try:
        client.compact(revision)
    except grpc.RpcError as error:
        assert error.code() == grpc.StatusCode.OUT_OF_RANGE
        assert "has been compacted" in error.details()
    else:
        raise AssertionError("compacting the same revision twice succeeded")


def check_status(client):
    assert sorted(member.name for member in client.members) == ["n1", "n2", "n3"]
    status = client.status()
    assert status.version.startswith("3.") and status.leader.name in ["n1", "n2", "n3"]
    assert list(client.list_alarms()) == []


def main(endpoint, ca_file, stop_file=None):
    url = urlparse(endpoint)
    with etcd3.client(url.hostname, url.port, ca_cert=ca_file or None, timeout=10) as client:
        if stop_file is None:
            for check in [check_put_and_get, check_transactions, check_compaction, check_status]:
                check(client)
        for name in rounds(stop_file):
            Recipes(client, f"python-{name}/").run()


main(*sys.argv[1:])
