"""etcd's Go client with auto-sync, which is given two balancers. See tests/clients/go/autosync."""
from application import Application, expect_equal
from launch.cluster import Balancer, encode
from launch.process import ROOT, fetch, free_address, request, wait_for

PROGRAM = ROOT / "build/clients/autosync"
SETTING_KEY = "/autosync/settings/a"


class AutoSyncClient(Application):
    name = "go"
    prefix = "/autosync"
    undo_flags = ("--only-deleted",)  # Keeps the counter that the client writes in the meantime.

    def start(self):
        second = Balancer(self.balancer.cluster, "second-balancer")
        self.callback(second.kill)
        second.start()
        second.wait_until_ready()
        self._endpoints = {f"http://{server.client_address}" for server in (self.balancer, second)}
        self.balancer.put(SETTING_KEY, "value")
        address = free_address()
        self._url = f"http://{address}"
        server = self.start_server(self.name, PROGRAM, address, self.balancer.client_address,
                                   second.client_address)
        server.wait_for_url(f"{self._url}/endpoints")

    def operate(self):
        expect_equal("the result of the calls", request(f"{self._url}/operate"), (200, ""))

    def verify(self):
        # Only the member list supplies the endpoints with a scheme.
        wait_for(f"the Go client to use {self._endpoints}",
                 lambda: set(fetch(f"{self._url}/endpoints").split()) == self._endpoints)

    def damage(self):
        return self.delete_prefix("/autosync/settings/")

    def is_damaged(self):
        return "kvs" not in self.balancer.call("kv/range", {"key": encode(SETTING_KEY)})
