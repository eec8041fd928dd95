#!/usr/bin/env -S python3 -B
"""Tests the console's data page in headless Chromium, and the calls that the admin port relays.

    console_data_test.py --programs=DIR --screenshots=DIR [unittest arguments]
"""
import json
import pathlib
import socket
import subprocess

from launch.cluster import Cluster, encode
from launch.process import TIMEOUT_SECONDS, request, wait_for
from page_test_case import PageTestCase, main

_ENTER, _ESCAPE, _LEFT, _RIGHT, _DOWN = "\ue007", "\ue00c", "\ue012", "\ue014", "\ue015"
_LEASE = 0x7fffffffffffff01  # A JavaScript number cannot represent this ID.


class DataPageTest(PageTestCase):
    def new_cluster(self, *flags):
        self.cluster = self.enterContext(Cluster(self.options.programs, size=1))
        self.balancer = self.cluster.balancer
        self.balancer.flags += flags

    def start(self, *flags):
        self.new_cluster(*flags)
        self.cluster.start()

    def synodctl(self, command):
        result = self.cluster.synodctl(*command.split())
        self.assertEqual(result.returncode, 0, result.stderr)

    def start_secured(self):
        """Starts two shards with TLS and authentication. The balancer has every privilege."""
        def tls_flags(prefix, name):
            return [f"--{prefix}cert-file={self.tls}/{name}.crt",
                    f"--{prefix}key-file={self.tls}/{name}.key",
                    f"--{prefix}trusted-ca-file={self.tls}/ca.crt"]
        self.new_cluster("--console-data", "--backend-user=root:secret",
                         *tls_flags("backend-", "root"), *tls_flags("admin-", "admin")[:2])
        self.balancer.metrics_url = f"https://{self.balancer.metrics_address}"
        self.shard = self.enterContext(Cluster(self.options.programs, size=1)).nodes[0]
        for node, quota in (self.cluster.nodes[0], 10**9), (self.shard, 2 * 10**9):
            node.flags += [*tls_flags("", "admin"), f"--shard-trusted-ca-file={self.tls}/ca.crt",
                           f"--listen-client-urls=https://{node.client_address}",
                           f"--advertise-client-urls=https://{node.client_address}",
                           "--client-cert-auth", "--trusted-balancer-cn=root", "--bcrypt-cost=4",
                           f"--quota-backend-bytes={quota}"]
        self.shard.start()
        self.cluster.start()
        self.shard.wait_until_ready()
        self.balancer.put("/app/config", "before the move")
        self.synodctl(f"shard add s1 --shard-endpoints=https://{self.shard.client_address}")
        self.synodctl("shard move /app --to=s1 --observe=0s")
        self.balancer.put("/app/config", "after the move")
        self.put_with_lease(_LEASE, "/app/own")
        self.put_with_lease(7, "/app/shared", "/private/key")
        for command in ("user add root:secret", "user grant-role root root", "role add app",
                        "role grant-permission app read /app/ --prefix", "user add alice:secret",
                        "user grant-role alice app", "auth enable"):
            self.synodctl(command)

    def put_with_lease(self, lease, *keys):
        self.balancer.call("lease/grant", {"ID": str(lease), "TTL": 3600})
        for key in keys:
            self.balancer.call("kv/put", {"key": encode(key), "lease": str(lease)})

    def relay(self, path, body=None, **headers):
        url = self.balancer.metrics_url
        return request(f"{url}/v3/{path}", json.dumps(body or {}).encode(),
                       headers={"Origin": url, **headers})

    def open_page(self):
        self.browser.open(self.balancer.metrics_url + "/data")

    def log_in(self, user, password="secret"):
        self.expect("#login:not([hidden])", "Log in")
        self.browser.type("#user", user)
        self.browser.type("#password", password + _ENTER)

    def click(self, selector):
        wait_for(selector, lambda: self.browser.evaluate(
            f"!!document.querySelector({selector!r}) && !document.querySelector('[aria-busy]')"))
        self.browser.evaluate(  # The pager covers the bottom of a list.
            f"document.querySelector({selector!r}).scrollIntoView({{block: 'center'}})")
        self.browser.click(selector)

    def follow(self, panel, target):
        self.click(f'{panel} [data-target="{encode(target)}"]')

    def check_page(self, name, width=1360, color_scheme="light"):
        self.browser.emulate(width, color_scheme)
        self.check_rendering(f"data-{name}", self.balancer.metrics_url, width, color_scheme)

    def put_all(self, keys):
        for start in range(0, len(keys), 125):
            self.balancer.call("kv/txn", {"success": [
                {"request_put": {"key": encode(key), "value": encode(f"value of {key}")}}
                for key in keys[start:start + 125]]})

    def search(self, text):
        self.browser.type("#find-text", text + _ENTER)

    def count_calls(self, path):
        url = f"{self.balancer.metrics_url}/v3/{path}"
        return self.browser.evaluate(f"performance.getEntriesByName({url!r}).length")

    def test_browses_prefixes_deleted_keys_and_leases(self):
        self.start("--console-data")
        for start in 0, 125:
            self.balancer.call("kv/txn", {"success": [
                {"request_put": {"key": encode(f"/flat/{i:03}"), "value": encode("old")}}
                for i in range(start, start + 125)]})
        self.synodctl("compaction 3")
        self.synodctl("del /flat/249")
        self.put_with_lease(_LEASE, "/locks/a")
        self.synodctl(f"snapshot save {self.cluster.directory}/backup.db")
        self.browser.open(self.balancer.metrics_url)
        self.click("#data-link:not([hidden])")
        self.expect("#summary", r"Keys 250 .* Last backup \d+ \w+ ago revision 5 .* every minute")

        self.browser.evaluate("document.querySelector('#tree summary').focus()")
        self.browser.press(_RIGHT)
        self.expect("#tree", "flat/ 249 keys 000 .* 099 .* Page 1")
        self.browser.press(_DOWN + _DOWN + _ENTER)
        self.expect("#key-panel", "/flat/001 Copy Revision 2 .* old$")
        self.browser.press(_ESCAPE + _LEFT)
        self.expect("#tree", "^flat/ 249 keys locks/ 1 key$")

        self.follow("#treemap", "/flat/")
        self.click("#tree [name=Next]")
        self.expect("#tree", "^100 .* 199 ")
        self.click("#tree [name=Next]")
        self.expect("#tree", "^200 .* 249 deleted")
        self.follow("#tree", "/flat/249")
        self.expect("#value del", "^old$")
        self.browser.evaluate("history.go(-2)")
        self.expect("#treemap", "^flat/")

        self.click("#leases summary")
        self.expect("#leases", f"{_LEASE:x} granted for 3,600 s 1 key.* /locks/a")

        def shows_load():
            self.balancer.put("/hot/key", "value")
            self.balancer.call("lease/timetolive", {"ID": str(_LEASE)})
            self.browser.evaluate("document.dispatchEvent(new Event('visibilitychange'))")
            text = self.browser.text("#hot-prefixes")
            return "/hot/" in text and "calls without keys" in text
        scan_count = self.count_calls("store/usage")
        wait_for("the hot prefix", shows_load)
        self.expect("#hot-clients", "127.0.0.1")
        self.assertEqual(self.count_calls("store/usage"), scan_count)
        self.check_page("desktop")

    def test_keeps_the_place_and_jumps_to_a_name(self):
        self.start("--console-data")
        self.put_all([f"/flat/{i:03}" for i in range(350)] + ["/other"])
        self.open_page()
        self.follow("#treemap", "/flat/")
        self.click("#tree [name=Next]")
        self.follow("#tree", "/flat/150")

        def leave_and_return():
            self.follow("#path", "/")
            self.expect("#tree", "^flat/")
            self.browser.evaluate("history.back()")
        for action in self.browser.reload, lambda: self.click("#refresh"), leave_and_return:
            action()
            self.expect("#tree", "^100 .* Page 2")
            self.expect("#key-panel", "value of /flat/150$")

        self.browser.type("#tree [name=Jump]", "24" + _ENTER)
        self.expect("#tree", "^240 .* Page 1 from 24")
        self.click("#tree [name=First]")
        self.expect("#tree", "^000 ")

        # An expanded level keeps its page too.
        self.follow("#path", "/")
        self.click("#tree summary")
        self.click("#tree details [name=Next]")
        self.browser.reload()
        self.expect("#tree", "^flat/ 350 keys 100 ")

    def test_inner_pager_is_not_covered_by_outer_pager(self):
        self.start("--console-data")
        self.put_all([f"{prefix}{i:03}" for prefix in ("a/", "b") for i in range(125)])
        self.open_page()
        self.click("#tree summary")
        self.expect("#tree details", "Page 1")
        inner, outer = self.browser.evaluate(
            "[...document.querySelectorAll('#tree .pager')].map(e => e.getBoundingClientRect())")
        self.assertGreaterEqual(inner["top"], outer["bottom"])
        self.click("#tree details [name=Next]")
        self.expect("#tree details", "Page 2")

    def test_search_never_shows_value_of_another_key(self):
        self.start("--console-data")
        windows_path = r"\\server\x64\file"
        self.put_all(["app/solo", "app/config", "app/config2", windows_path])
        self.open_page()
        self.follow("#treemap", "app/")
        self.follow("#tree", "app/config2")
        self.search("app/solo")
        self.expect("#value", "^value of app/solo$")
        self.browser.reload()
        self.expect("#value", "^value of app/solo$")
        self.search("app/config")
        self.expect("#value", "^value of app/config$")
        self.search("app/missing")
        self.expect("#key-panel", "^Versions app/missing Copy No key has this name[^/]*$")
        for text in windows_path, windows_path.replace("\\", "\\\\"):
            self.search("app/solo")
            self.expect("#value", "solo")
            self.search(text)
            self.expect("#value", "server")

    def test_reload_keeps_key_that_was_opened_after_search_for_one_key(self):
        self.start("--console-data")
        self.put_all(["solo"])
        self.put_with_lease(_LEASE, "leased")
        self.open_page()
        self.expect("#tree", "solo")
        self.search("solo")
        self.expect("#data.one-key #key-name code", "^solo$")
        self.click("#leases summary")
        self.follow("#leases", "leased")
        self.expect("#key-name code", "^leased$")
        self.browser.reload()
        # The class appears once the page has learned that the search matches only one key.
        self.expect("#data.one-key #key-name code", "^leased$")

    def test_describes_deletions_long_names_and_colons(self):
        self.start("--console-data")
        long_key = "a" + "é" * 300 + "z"
        self.put_all([f"{kind}:{i}" for kind in ("user", "order") for i in range(125)] + [long_key])
        self.synodctl("del user:7")
        self.open_page()
        self.expect("#treemap", "order: .* user: ")
        self.expect("#tree", "^aé+…é+z ")
        self.follow("#tree", long_key)
        self.browser.allow_clipboard()
        self.click("#copy-key")
        self.expect("#copy-key", "Copied")
        self.assertEqual(self.browser.evaluate("navigator.clipboard.readText()"), long_key)

        self.follow("#treemap", "user:")
        self.expect("#tree", r"^0 \d+ B 1 ")
        self.search("user:7")
        self.expect("#value", "^The key was deleted in this version. value of user:7$")
        self.click("#base option[value='']")
        self.expect("#value", "^The key was deleted in this version.$")

    def test_follows_remaining_time_of_lease(self):
        self.start("--console-data")
        self.put_with_lease(_LEASE, "key")
        self.open_page()
        self.click("#leases summary")
        self.expect("#leases", r"3,59\d s remaining key")
        self.balancer.call("lease/revoke", {"ID": str(_LEASE)})
        self.expect("#leases details > div", "^The lease has ended.$")

    def test_marks_lease_that_ends_while_it_is_collapsed(self):
        self.start("--console-data")
        for lease in 1, 2, _LEASE:
            self.put_with_lease(lease)
        self.open_page()
        self.expect("#leases summary .note", "^(granted for 3,600 s ?){3}$")
        # These fill more than a page between the leases that are shown.
        for lease in range(3, 60):
            self.put_with_lease(lease)
        self.balancer.call("lease/revoke", {"ID": "2"})
        self.expect("#leases summary .note", "^granted for 3,600 s ended granted for 3,600 s$")
        self.check_page("ended-lease")
        self.balancer.kill()
        self.expect("#leases summary .note", "^state unknown ended state unknown$")

    def test_few_keys_with_one_separator_do_not_dissolve_prefixes_of_the_other(self):
        self.start("--console-data")
        self.put_all([f"{prefix}{i}" for prefix in ("logs/", "tenant:files/") for i in range(250)] +
                     ["user:1", "user:2", "user:3", "user:4"])
        self.open_page()
        self.expect("#tree", "^logs/ 250 keys tenant:files/ 250 keys user:1 ")
        self.search("tenant:")
        self.expect("#tree", "^tenant:files/ 250 keys$")

    def test_shows_version_that_survived_a_compaction(self):
        self.start("--console-data")
        for key, value in ("k", "dropped"), ("k", "survivor"), ("other", ""), ("k", "newest"):
            self.balancer.put(key, value)
        self.open_page()
        self.follow("#tree", "k")
        self.expect("#value", "survivor newest")
        self.synodctl("compaction 4")
        self.click("#versions .row:nth-child(2)")
        self.expect("#value", "^No earlier version is stored. survivor$")
        self.click("#versions .row:nth-child(3)")
        self.expect("#value", "^This version has been compacted.$")
        self.click("#refresh")
        self.expect("#versions", "^Revision 5 .* Revision 3 .* ended by revision 4 ")

    def test_diff_shows_added_and_removed_newlines(self):
        self.start("--console-data")
        cases = {"added": ("a", "a\n", "^a a↵$"), "removed": ("a\n", "a", "^a↵ a$"),
                 "blank": ("a\n", "a\n\n", "^↵$"), "json": ('{"a":1}', '{"a":1}\n', "^} }↵$")}
        for key, (before, after, _) in cases.items():
            self.balancer.put(key, before)
            self.balancer.put(key, after)
        self.open_page()
        for key, (_, _, expected) in cases.items():
            self.follow("#tree", key)
            self.expect("#value :is(del, ins)", expected)
        self.check_page("newline")

    def test_search_for_prefix_works_for_user_who_may_read_a_part_of_it(self):
        self.start_secured()
        self.open_page()
        self.log_in("alice")
        self.expect("#tree", "config")
        self.search("/")
        self.expect("#tree", "^app/ 3 keys$")
        self.expect("#key-panel", "^Versions Select a key to see its versions.$")
        self.browser.take_errors()
        self.check_page("partial")
        self.search("/private/key")
        self.expect("#treemap", "permission denied")

    def test_counts_moved_keys_once(self):
        self.start("--console-data")
        shard = self.enterContext(Cluster(self.options.programs, size=1)).nodes[0]
        shard.start()
        shard.wait_until_ready()
        keys = [f"/app/{i}" for i in range(250)]
        self.put_all(keys * 2)  # The first versions stay in the root.
        self.synodctl(f"shard add s1 --shard-endpoints=http://{shard.client_address}")
        self.synodctl("shard move /app --to=s1 --observe=0s")
        self.open_page()
        self.expect("#treemap .unknown", "^150 keys in small entries")

    def test_shows_untrusted_keys_and_values_as_text(self):
        self.start("--console-data")
        large = bytes(range(256)) * 5860
        cases = [  # The key, its name on the page, two values, and the rows that the second adds.
            ("__proto__", "^__proto__$", '{"id":9007199254740992,"__proto__":1}',
             '{"id":9007199254740993,"__proto__":1}', '^"id": 9007199254740993,$'),
            ("<iframe>", "^<iframe>$", "a\nb\n", "a\n<iframe>\nb\n", "^<iframe>$"),
            ("é\u202egnp", r"^é\\xe2\\x80\\xaegnp$", "", "\u2066x", r"^\\xe2\\x81\\xa6x$"),
            (b"\xff\0\\", r"^\\xff\\x00\\\\$", large, large[:800_000] + b"new" + large[800_000:],
             "^6e65 7700 .{0,80}$"),
            ("k" * 1000, "^k{1000}$", "a" * 1_500_000, "b" * 1_500_000, None),
        ]
        for key, _, before, after, _ in cases:
            self.balancer.put(key, before)
            self.balancer.put(key, after)
        self.balancer.put("long" * 2048, "")
        self.open_page()
        for key, name, _, _, added in cases:
            self.follow("#tree", key)
            self.expect("#key-name code", name)
            self.expect(*(("#value ins", added) if added else ("#value", "too many changes")))
            self.assertEqual(self.browser.evaluate("frames.length"), 0)
        self.check_page("untrusted", width=360)
        self.browser.type("#find-text", r"\xff" + _ENTER)
        self.expect("#tree", r"^\\xff\S+ 1.5 MB$")

    def test_shows_protobuf_values_as_trees(self):
        def field(number, *parts):
            contents = b"".join(parts)
            return bytes([number << 3 | 2, len(contents)]) + contents

        def pod(image):
            metadata = field(1, field(1, b"web"), field(3, b"shop"))
            return b"k8s\0" + field(1, field(1, b"v1"), field(2, b"Pod")) + field(
                2, metadata, field(2, field(2, field(2, image))))
        self.start("--console-data")
        for key, values in (("pod", (pod(b"web:1"), pod(b"<iframe>"))),
                            ("plain", (b"\x08\x01", b"\x08\x96\x01"))):
            for value in values:
                self.balancer.put(key, value)
        self.open_page()
        self.follow("#tree", "plain")
        self.expect("#value ins", "^1: 150$")
        self.browser.type("#find-text", "pod" + _ENTER)
        self.expect("#object", r"Pod shop/web \(v1\)")
        self.expect("#value del", '^2: "web:1"$')
        self.expect("#value ins", '^2: "<iframe>"$')
        self.check_page("protobuf")

    def test_diff_transforms_random_values_with_fewest_edits(self):
        self.start()
        self.browser.open(self.balancer.metrics_url)
        script = pathlib.Path(__file__).with_name("diff_check.js").read_text()
        self.assertIsNone(self.browser.evaluate(f"import('/console/data/diff.js').then({script})"))

    def test_shows_each_user_only_what_the_user_may_read(self):
        self.start_secured()
        self.open_page()
        self.log_in("root", "wrong")
        self.expect("#login-error", "authentication failed")
        self.browser.take_errors()
        self.check_page("login", width=360)
        self.browser.emulate()
        self.log_in("root")
        self.expect("#quotas", "root .* of 1 GB .* s1 .* of 2 GB")
        self.expect("#treemap", "app/ .*s1.* private/")
        self.check_page("shards", color_scheme="dark")
        self.assertEqual(self.browser.evaluate(
            "[document.cookie, localStorage.length, sessionStorage.length]"), ["", 0, 0])

        self.click("#logout")
        self.log_in("alice")
        self.follow("#tree", "/app/own")
        self.click("#version [data-kind=lease]")
        self.expect("#lease", f"{_LEASE:x} .* /app/own")
        self.follow("#tree", "/app/config")
        self.expect("#value", "before the move after the move")
        self.check_page("limited")
        self.follow("#tree", "/app/shared")
        self.click("#version [data-kind=lease]")
        self.expect("#lease", "permission denied")
        self.follow("#path", "/")
        self.expect("#summary", "^Keys 3 that you may read")
        self.assertNotRegex(self.browser.evaluate("document.body.innerHTML"), "private|GB")

        self.synodctl("--user=root:secret user delete alice")
        self.click("#refresh")
        self.expect("#login-error", "expired")
        self.assertNotIn("config", self.browser.evaluate("document.body.innerHTML"))

        self.shard.kill()
        self.log_in("root")
        self.expect("#identity", "root")
        self.browser.type("#find-text", "/private/" + _ENTER)
        self.expect("#tree", "^key ")
        self.expect("#quotas", "root .* of 1 GB .* s1 synod-balancer: shard s1")
        self.expect("#hot-prefixes", "No data from .*s1")
        self.browser.screenshot(self.options.screenshots / "data-dead-shard.png")

    def test_relay_never_uses_identity_of_balancer(self):
        self.start_secured()
        forged = {"synod-forwarded-name": "root", "synod-forwarded": "1"}
        login = self.relay("auth/authenticate", {"name": "alice", "password": "secret"})
        private = {"key": encode("/private/key"), "prefix": encode("/private/"), "name": "root",
                   "ID": 7, "keys": True}
        for path in ("auth/user/get", "cluster/growth", "lease/timetolive", "store/history",
                     "store/leases", "store/load", "store/usage"):
            for headers in {}, forged, {f"grpc-metadata-{name}": forged[name] for name in forged}:
                self.assertIn("user name is empty", self.relay(path, private, **headers)[1])
            self.assertIn("permission denied",
                          self.relay(path, private, authorization=json.loads(login[1])["token"])[1])

    def test_relay_rejects_other_calls_and_other_sites(self):
        self.start("--console-data")
        self.assertEqual(self.relay("store/usage")[0], 200)
        for path in "kv/put", "kv/txn", "maintenance/snapshot", "store/usage/../../kv/put":
            self.assertEqual(self.relay(path)[0], 403)
        for origin in "null", "", "http://attacker.test":
            self.assertEqual(self.relay("store/usage", Origin=origin)[0], 403)
        url = self.balancer.metrics_url
        self.assertEqual(request(url + "/v3/store/usage")[0], 404)
        self.assertEqual(request(url + "/etcdserverpb.KV/Put", b"")[0], 405)
        self.browser.open(url.replace("127.0.0.1", "rebound.test") + "/data")
        self.assertIn("--host-whitelist", self.browser.evaluate("document.body.innerText"))

    def test_relay_is_off_by_default_and_can_be_limited_to_addresses(self):
        self.start()
        self.open_page()
        self.expect("#startup", "start the balancer with --console-data")
        self.balancer.flags += ["--console-data", "--console-data-clients=10.0.0.0/8"]
        self.balancer.restart()
        self.balancer.wait_until_ready()
        self.assertIn("--console-data-clients", self.relay("store/usage")[1])

    def test_admin_port_must_be_as_protected_as_client_port(self):
        tls = [f"--cert-file={self.tls}/admin.crt", f"--key-file={self.tls}/admin.key",
               f"--trusted-ca-file={self.tls}/ca.crt", "--client-cert-allowed-cn=admin"]
        admin = [flag.replace("--", "--admin-", 1) for flag in tls[:3]]
        for flags, expected in [
                (["--generic"], "requires a route to a Synod cluster"),
                (["--admin-listen=0.0.0.0:2381"], "set a loopback address"),
                (tls, "set --admin-cert-file"),
                (tls + admin[:2], "set --admin-trusted-ca-file"),
                (tls + admin, "set --admin-cert-allowed-cn"),
                (tls[:3] + admin, "is valid"),
                (tls + ["--console-data-clients=::1"], "is valid")]:
            result = subprocess.run(
                [self.options.programs / "synod-balancer", "--backends=127.0.0.1:1",
                 "--console-data", "--check-config", *flags],
                capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)
            self.assertIn(expected, result.stdout + result.stderr)

    def test_stalled_calls_do_not_lock_out_monitoring(self):
        self.start("--console-data")
        address = self.balancer.metrics_address
        for _ in range(300):  # More than the admin port's limit on connections.
            connection = self.enterContext(socket.create_connection(address.split(":")))
            connection.sendall(f"POST /v3/store/usage HTTP/1.1\r\nHost: {address}\r\n"
                               f"Origin: http://{address}\r\nContent-Length: 9\r\n\r\n{{".encode())
            self.assertIn("ok", self.balancer.get("/readyz"))
        self.assertIn("synod_balancer_", self.balancer.get("/metrics"))
        self.assertEqual(self.relay("store/usage")[0], 200)


if __name__ == "__main__":
    main(__doc__)
