"""Checks that Patroni does not notice a switch from etcd. See run.sh.

    switch.py PROGRAMS
"""
import signal
import sys

from application import Client, expect_equal
from launch.process import wait_for
from launch.standby import EtcdWithStandby
from patroni_cluster import PatroniCluster

OPERATIONS_AFTER_SWITCH = 160  # Takes longer than the TTL of Patroni's lock.


def main():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))  # Runs the cleanup.
    with EtcdWithStandby(sys.argv[1]) as stores:
        stores.start_etcd()
        stores.start_standby()
        patroni = stores.enter_context(PatroniCluster(stores.synod))
        patroni.start()
        client = stores.enter_context(Client(patroni))
        patroni.verify()
        logs = {path: path.stat().st_size for path in stores.synod.directory.glob("pg*.log")}

        print(stores.switch(), end="")
        target = client.operations + OPERATIONS_AFTER_SWITCH
        wait_for("operations", lambda: client.operations >= target, timeout=120)
        patroni.verify()
        expect_equal("the list of failed operations", client.failures, [])
        # Patroni logs an error for each failed request, and for each watch that ends.
        errors = [line for path, size in logs.items()
                  for line in path.read_bytes()[size:].splitlines() if b"ERROR" in line]
        expect_equal("the list of Patroni's errors", errors, [])
        print(f"passed: {client.operations} operations")


if __name__ == "__main__":
    main()
