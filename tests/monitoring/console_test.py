#!/usr/bin/env -S python3 -B
"""Tests the web console in headless Chromium, against real nodes and a real balancer.

    console_test.py --programs=DIR --screenshots=DIR [unittest arguments]
"""
import json
import re
import signal
import threading

from launch.cluster import Cluster, encode
from launch.process import ROOT, Process, free_address, request, wait_for
from page_test_case import PageTestCase, main

_HOSTILE_NAME = "n3<iframe>"
_LATENCY = r"[\d.]+ [µm]?s"


class ConsoleTest(PageTestCase):
    def start_cluster(self, names, *flags, tls=False):
        self.cluster = self.enterContext(Cluster(self.options.programs, size=len(names)))
        self.nodes = dict(zip(names, self.cluster.nodes))
        for name, node in self.nodes.items():
            node.name = name
        balancer = self.cluster.balancer
        balancer.flags += flags
        if tls:
            balancer.metrics_url = f"https://{balancer.metrics_address}"
            balancer.flags += [f"--admin-cert-file={self.tls}/admin.crt",
                               f"--admin-key-file={self.tls}/admin.key"]
        self.address, self.url = balancer.client_address, balancer.metrics_url
        self.cluster.start()

    def start(self, names, *flags, tls=False):
        self.start_cluster(names, *flags, tls=tls)
        self.browser.open(self.url)
        self.expect("#verdict", "^Healthy")

    def start_load(self):
        load = Process(self.cluster.programs / "synod-bench", self.cluster.directory / "load.log")
        load.flags = [f"--endpoints={self.address}", "--operation=mixed", "--rate=50", "--keys=10",
                      "--duration=5m"]
        load.start()
        self.addCleanup(load.kill)

    def start_reads(self, key):
        """Sends about 30 serializable reads per second, whether or not they succeed."""
        body = json.dumps({"key": encode(key), "serializable": True}).encode()
        stop = threading.Event()

        def read():
            while not stop.wait(0.03):
                request(f"http://{self.address}/v3/kv/range", body, headers={"Grpc-Timeout": "1S"})
        thread = threading.Thread(target=read)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(stop.set)

    def synodctl(self, *arguments):
        result = self.cluster.synodctl(*arguments)
        self.assertEqual(result.returncode, 0, result.stderr)

    def control(self, change):
        """Makes a change as another operator."""
        status, body = request(f"{self.url}/control/{change}", b"", headers={"Origin": self.url})
        self.assertEqual(status, 200, body)

    def shares(self):
        """Returns each backend's state, and its share in the topology and in the table."""
        nodes, rows = self.browser.evaluate("""[
            [...document.querySelectorAll('.node')].map(node => ['.title strong',
                '.title > :last-child', '.share strong'].map(s => node.querySelector(s).innerText)),
            [...document.querySelectorAll('[data-label=Share]')].map(td => td.firstChild.data)]""")
        return {name: (state, share, row) for (name, state, share), row in zip(nodes, rows)}

    def expect_log(self, pattern):
        self.await_match(pattern, self.cluster.balancer.log_path.read_text)

    def state(self):
        return json.loads(self.cluster.balancer.get("/state"))

    def check_page(self, name, width=1360, color_scheme="light"):
        """Reloads the page, saves a screenshot, and checks what must hold in every situation."""
        self.browser.emulate(width, color_scheme)
        self.browser.open(self.url)
        self.expect("#backends", "ready|down")
        self.check_rendering(name, self.url, width, color_scheme)

    def test_shows_shards_and_moves(self):
        self.start(["n1"])
        shard = self.enterContext(Cluster(self.options.programs, size=1)).nodes[0]
        shard.start()
        shard.wait_until_ready()
        for command in (["add", "s1", f"--shard-endpoints=http://{shard.client_address}"],
                        ["move", b"/<iframe>\xff", "--to=s1", "--observe=0s"],
                        ["move", "/pods", "--to=s1", "--observe=0s"]):
            result = self.cluster.synodctl("shard", *command)
            self.assertEqual(result.returncode, 0, result.stderr)
        self.cluster.balancer.put("/pods/a", "value")
        self.assertEqual(shard.call("kv/range", {"key": encode("/pods/a")})["count"], "1")
        self.cluster.balancer.put("/events/a", "value")
        move = Process(self.cluster.programs / "synodctl", self.cluster.directory / "move.log")
        move.flags = [f"--endpoints={self.address}", "shard", "move", "/events", "--to=s1",
                      "--observe=10m"]
        move.start()
        self.addCleanup(move.kill)
        self.expect("#move", "1 of 1 keys")
        self.expect("#shards", r"/<iframe>\\xff")
        self.expect("#timeline", "Move completed: /pods from root to s1")
        self.expect("#pools", "^All shards .* root .* s1 ")
        self.expect("#summary", "Backends ready 2 of 2")

        def total_includes_shard():
            self.cluster.balancer.call("kv/range", {"key": encode("/pods/a")})
            load = self.cluster.synodctl("get", "/pods/a")
            self.assertEqual(load.returncode, 0, load.stderr)
            state = self.state()
            root_rate = sum(backend["calls_per_second"] for backend in state["backends"])
            return state["proxy"]["calls_per_second"] > 1.2 * root_rate > 0
        wait_for("the calls of s1 in the total", total_includes_shard)
        self.check_page("shards")
        shard.kill()
        self.expect("#verdict", "^Critical.*s1")
        self.check_page("shards-phone", width=390, color_scheme="dark")

    def test_first_page_covers_all_shards_and_charges_faults_to_their_shard(self):
        self.start(["n1"], "--console-controls")
        shard = self.enterContext(Cluster(self.options.programs, size=1)).nodes[0]
        shard.start()
        shard.wait_until_ready()
        self.synodctl("shard", "add", "s1", f"--shard-endpoints=http://{shard.client_address}")
        self.synodctl("shard", "move", "/busy", "--to=s1", "--observe=0s")
        self.start_reads("/busy/key")
        self.expect("#topology", r"(9\d|100)% of calls n1 leader ready s1")
        self.expect("#throughput .legend", r"s1 [1-9]\d")

        # Both shards have a member named n1.
        self.browser.click("[aria-label='Drain n1 of s1']")
        self.apply("s1 n1 drained")
        self.assertFalse(self.state()["backends"][0]["drained"])
        self.control("undrain?pool=default/s1&backend=n1")

        shard.kill()
        self.expect("#pools", "^All shards critical root healthy s1 critical$")
        self.expect("#shards tbody tr:last-child [data-label='Errors/s']", r"[1-9]")
        self.expect("#shards tr:first-child [data-label='Errors/s']", "^0$")
        self.expect("#errors .legend", "UNAVAILABLE|DEADLINE_EXCEEDED")
        self.check_page("shard-down", width=1100)
        shard.start()
        self.expect("#timeline", "s1 n1 is the leader at ballot [2-9]")

        self.browser.click("#pools a:nth-child(2)")
        self.expect("#pools [aria-current=true]", "^root")
        self.expect("#throughput", "calls")
        self.assertNotRegex(self.browser.text("#errors"), "UNAVAILABLE|DEADLINE_EXCEEDED")
        self.assertNotIn("s1", self.browser.text("#topology, #backends"))
        self.browser.click("#pools a:nth-child(3)")
        self.expect("#pools [aria-current=true]", "^s1")
        self.browser.click("#state-link")
        # The state of the whole cluster names this pool too, but not at its top level.
        self.expect("pre", r"^\{.*\}$")
        self.assertEqual(json.loads(self.browser.text("pre"))["pool"], "default/s1")

    def start_with_shard(self):
        self.start(["n1"], "--console-controls")
        shard = self.enterContext(Cluster(self.options.programs, size=1)).nodes[0]
        shard.start()
        shard.wait_until_ready()
        self.synodctl("shard", "add", "s1", f"--shard-endpoints=http://{shard.client_address}")
        self.expect("#summary", "Backends ready 2 of 2")

    def of_shards(self, field):
        return [json.loads(self.cluster.balancer.get(f"/state?pool=default/{name}"))[field]
                for name in ("root", "s1")]

    def choose_policy(self, policy):
        self.browser.click("[data-action=policy]")
        self.browser.click(f"dialog option:nth-child({self.state()['policies'].index(policy) + 1})")
        self.browser.click("#dialog-apply")
        self.expect("dialog[open]", "^$")

    def test_policy_of_all_shards_shows_and_replaces_that_of_each_shard(self):
        self.start_with_shard()
        self.control("policy?pool=default/s1&policy=random")
        self.expect("#topology", "policy differs by shard")
        self.expect("#shards [data-label=Policy]", "^performance random$")
        for width in 1100, 390:
            self.check_page(f"shard-policies-{width}", width)
        self.browser.click("[data-action=policy]")
        self.expect("dialog", "root has performance, s1 has random")
        self.browser.screenshot(self.options.screenshots / "shard-policies-dialog.png")
        self.browser.click("#dialog-cancel")
        self.choose_policy("performance")
        self.assertEqual(self.of_shards("policy"), ["performance", "performance"])

    def test_policy_on_tab_of_root_changes_only_the_root(self):
        self.start_with_shard()
        self.browser.click("#pools a:nth-child(2)")
        self.expect("#pools [aria-current=true]", "^root")
        self.choose_policy("weighted")
        self.assertEqual(self.of_shards("policy"), ["weighted", "performance"])
        self.cluster.balancer.send_signal(signal.SIGHUP)
        self.expect_log("configuration reloaded")
        self.assertEqual(self.of_shards("policy"), ["weighted", "performance"])

    def test_rejected_weights_change_no_shard(self):
        self.start_with_shard()
        self.browser.click("[data-action=weights]")
        self.browser.type("dialog label:first-of-type input", "5")
        self.browser.type("dialog label:last-of-type input", "5000")
        self.browser.click("#dialog-apply")
        self.expect("#dialog-error", "1000")
        self.assertEqual(self.of_shards("static_weights"), [{}, {}])
        unknown = "pool=default&weights=n1=5&replaces=&pool=default/s1&weights=n9=1&replaces="
        status, body = request(f"{self.url}/control/weights?{unknown}", b"",
                               headers={"Origin": self.url})
        self.assertEqual((status, "n9" in body), (400, True))
        self.assertEqual(self.of_shards("static_weights"), [{}, {}])

        self.browser.type("dialog label:last-of-type input", "7")
        self.apply("Weights set to n1=7")
        self.assertEqual(self.of_shards("static_weights"), [{"n1": 5}, {"n1": 7}])

    def test_tabs_have_no_verdict_while_the_balancer_is_dead(self):
        self.start_with_shard()
        self.expect("#pools", "^All shards healthy root healthy s1 healthy$")
        self.cluster.balancer.kill()
        self.expect("#pools", "^All shards unknown root unknown s1 unknown$")
        self.browser.screenshot(self.options.screenshots / "shards-stale.png")
        self.cluster.balancer.start()
        self.expect("#pools", "^All shards healthy root healthy s1 healthy$")

    def test_shows_split_over_registry_pool_with_tls_and_users(self):
        cluster = self.enterContext(Cluster(self.options.programs, size=1))
        node, balancer = cluster.nodes[0], cluster.balancer
        url = f"https://{node.client_address}"
        trusted = {"backend-trusted-ca-file": f"{self.tls}/ca.crt"}
        pools = {"stable": {"backends": node.client_address, **trusted},
                 "canary": {"backends": "etcd:///canary", **trusted}}
        routes = [{"name": [{"service": "shop.Cart"}], "split": {"stable": 3, "canary": 1}},
                  {"pool": "default"}]
        node.flags += [f"--listen-client-urls={url}", f"--advertise-client-urls={url}",
                       f"--cert-file={self.tls}/admin.crt", f"--key-file={self.tls}/admin.key",
                       "--bcrypt-cost=4"]
        balancer.flags += [
            f"--pools={json.dumps(pools)}", f"--routes={json.dumps(routes)}", "--console-controls",
            f"--backend-trusted-ca-file={self.tls}/ca.crt", "--backend-user=root:secret",
            f"--admin-cert-file={self.tls}/admin.crt", f"--admin-key-file={self.tls}/admin.key"]
        self.url = balancer.metrics_url = f"https://{balancer.metrics_address}"
        self.cluster = cluster
        cluster.start()
        for command in "user add root:secret", "user grant-role root root", "auth enable":
            self.synodctl(*command.split())
        self.synodctl("--user=root:secret", "put", "canary/a",
                      json.dumps({"Addr": node.client_address}))
        self.browser.open(self.url)
        self.expect("#pools", "canary healthy")
        self.expect("#routes [data-label=Pool]",
                    r"^stable weight 3 \(75%\) canary weight 1 \(25%\) default$")
        self.check_page("split")
        self.check_page("split-phone", width=360)

        self.browser.emulate()
        self.browser.click("#pools [data-key=canary]")
        self.expect("#pools [aria-current=true]", "^canary")
        self.browser.click("[data-action=policy]")
        position = self.state()["policies"].index("random") + 1
        self.browser.click(f"dialog option:nth-child({position})")
        self.browser.click("#dialog-apply")
        self.expect("#dialog-error", "log in as a user with the root role")
        self.browser.type("#dialog-user", "root")
        self.browser.type("#dialog-password", "secret")
        self.apply("Policy set to random")
        self.expect("#topology", "random policy")
        self.assertEqual(self.state()["policy"], "performance")
        self.browser.open(self.url)
        self.expect("#balancers-panel",
                    f"{balancer.client_address} current .* Stored: policy random in pool canary")

    def test_backend_has_no_share_as_soon_as_its_state_changes(self):
        self.start(["n1", "n2", "n3"], "--console-controls", "--policy=round_robin",
                   "--slow-start=0s")
        self.start_reads("key")
        node = self.cluster.followers()[0]
        for stop, resume in (
                (lambda: self.control(f"drain?backend={node.name}"),
                 lambda: self.control(f"undrain?backend={node.name}")),
                (lambda: node.send_signal(signal.SIGSTOP),
                 lambda: node.send_signal(signal.SIGCONT)),
                (node.kill, lambda: None)):
            self.expect("#topology", rf"[1-9]\d*% of calls {node.name} ready")
            stop()
            shown = wait_for("the new state", lambda: (
                (entry := self.shares()[node.name])[0] != "ready" and entry))
            self.assertEqual(shown[1:], ("0%", "0%"))
            resume()

    def test_chart_shows_errors_as_soon_as_the_total_does(self):
        self.start(["n1"])
        self.expect("#errors", "No errors")
        # Keeps the page from receiving newer samples, as between two of them.
        self.browser.evaluate("""void (window.fetch = (original => (url, options) =>
            url.startsWith('history') ? Promise.reject(new Error()) : original(url, options)
            )(window.fetch))""")
        self.nodes["n1"].kill()
        self.start_reads("key")
        self.expect("#summary", r"Errors per second [\d.]*[1-9]")
        self.assertNotIn("No errors", self.browser.text("#errors"))

    def test_names_the_cause_and_links_to_its_runbook(self):
        self.start(["n1"], "--console-controls")
        self.synodctl("member", "add", "n2", "--learner", f"--peer-urls=http://{free_address()}")
        self.expect("#problems", "not started.* Start the new member")
        self.control("drain?backend=n1")
        self.expect("#problems li:first-child", "^critical.* lb undrain' for at least one backend")
        self.browser.click("#problems li:first-child a")
        self.expect("#runbooks .selected", "^Backend drained Warning. An operator")
        self.assertNotRegex(self.browser.text("#runbooks"), r"\]\(|\*\*|`|\|")
        self.check_rendering("runbooks", self.url, 1360, "light")

        kinds = re.findall(r'\{Kind::k\w+, "(\w+)"',
                           (ROOT / "common/diagnosis/findings.cc").read_text())
        self.assertIn("no_quorum", kinds)
        self.assertEqual(self.browser.evaluate(
            f"import('/console/overview.js').then(({{runbookLink}}) => {kinds}"
            ".filter(kind => !document.querySelector(runbookLink(kind).hash)))"), [])

    def test_drained_backend_that_crashes_shows_why_it_is_down(self):
        self.start(["n1"], "--console-controls")
        self.control("drain?backend=n1")
        self.nodes["n1"].kill()
        self.expect("#backends [data-label=State]", "^down drained (?!by)")

    def test_follows_pools_through_reloads(self):
        cluster = self.enterContext(Cluster(self.options.programs, size=1))
        balancer, self.url = cluster.balancer, cluster.balancer.metrics_url
        config = cluster.directory / "balancer.json"
        config.write_text(json.dumps({
            "pools": {"stable": {"backends": cluster.nodes[0].client_address},
                      "canary": {"backends": "etcd:///canary"}},
            "routes": [{"name": [{"service": "shop.Cart"}], "split": {"stable": 9, "canary": 1}}]}))
        balancer.flags.append(f"--config-file={config}")
        cluster.start()
        self.browser.open(self.url + "/?pool=canary")
        self.expect("#verdict", "^Warning: no backend is registered; other pools take its share")
        self.expect("#no-backends", "The pool has no backends")
        ready = {labels["pool"]: value
                 for labels, value in balancer.metrics()["synod_balancer_ready_backends"].samples}
        self.assertEqual(ready, {"default": 1, "stable": 1, "canary": 0})
        cluster.nodes[0].send_signal(signal.SIGSTOP)
        self.expect("#verdict", "^Critical")
        cluster.nodes[0].send_signal(signal.SIGCONT)

        config.write_text("{}")
        balancer.send_signal(signal.SIGHUP)
        self.expect("#verdict", "^Unknown: the balancer has no such pool")
        self.browser.click("#problems a")
        self.expect("#verdict", "^Healthy")

        config.write_text('{"pools": {"a": {"<iframe>": 1}}}')
        balancer.send_signal(signal.SIGHUP)
        self.expect("#diagnosis", "^Warning: the balancer rejected its configuration.*<iframe>")
        config.write_text("{}")
        balancer.send_signal(signal.SIGHUP)
        self.expect("#verdict", "^Healthy")

    def test_controls_act_on_what_the_operator_chose(self):
        self.start(["n1", "n2"], "--console-controls")
        self.control("weights?weights=n1=5,n2=3")
        self.expect("#backends [data-label=Weight]", "^5 3$")
        self.browser.click("[data-sort=Weight]")
        self.browser.evaluate("document.querySelector('[aria-label=\"Drain n2\"]').focus()")
        self.control("weights?weights=n1=5,n2=7")
        self.expect("#backends [data-label=Weight]", "^7 5$")
        self.assertEqual(self.browser.evaluate("document.activeElement.ariaLabel"), "Drain n2")

        self.browser.click("[data-action=weights]")
        self.control("weights?weights=n1=5,n2=9")
        self.browser.type("dialog input", "2")
        self.apply("Weights set to n1=2")
        self.assertEqual(self.state()["static_weights"], {"n1": 2, "n2": 9})

        # Holds the reply to the next change.
        self.browser.evaluate("""void (window.fetch = (original => (url, options) =>
            options.method !== 'POST' ? original(url, options) : original(url, options).then(
                reply => new Promise(resolve => { window.release = () => resolve(reply); }))
            )(window.fetch))""")
        self.browser.click("[aria-label='Drain n1']")
        self.browser.click("#dialog-apply")
        wait_for("the reply", lambda: self.browser.evaluate("'release' in window"))
        self.browser.click("#dialog-cancel")
        self.browser.click("[data-action=policy]")
        self.browser.evaluate("new Promise(resolve => { release(); setTimeout(resolve); })")
        self.assertIn("Change the policy", self.browser.text("dialog[open]"))
        self.assertFalse(self.browser.evaluate("document.querySelector('#dialog-apply').disabled"))

    def test_layout_holds_with_controls_errors_and_filters(self):
        self.start(["n1"], "--console-controls")

        def color_after_failure(status, body):
            request(f"http://{self.address}/v3/kv/range", json.dumps(body).encode())
            self.expect("#errors .legend", status)
            return self.browser.evaluate("[...document.querySelectorAll('#errors li')]"
                                         ".find(li => /OUT_OF_RANGE/.test(li.innerText)).className")
        self.assertEqual(color_after_failure("OUT_OF_RANGE", {"key": encode("a"), "revision": 99}),
                         color_after_failure("INVALID_ARGUMENT", {}))
        self.start_load()
        self.expect("#backends", f"{_LATENCY} / {_LATENCY} {_LATENCY} / {_LATENCY}")
        for width in 1081, 1100:
            self.check_page(f"controls-{width}", width)
        self.browser.type("#filter", "nothing")
        self.expect("#panels", "No backend matches the filter")

    def test_damaged_member_is_not_shown_as_ready(self):
        self.start(["n1", "n2"])
        node = self.nodes["n2"]
        node.kill()
        node.flags.append("--scrub-interval=100ms")
        node.start()
        node.wait_until_ready()
        (node.data_dir / "log/identity-copy.tmp/obstacle").mkdir(parents=True)  # Blocks the repair.
        (node.data_dir / "log/identity-copy").unlink()
        self.expect("#topology", "n2 (leader )?damaged")
        self.expect("#backends", "n1 .* ready .* n2 .* damaged")
        self.expect("#summary", "1 of 2")
        self.check_page("damaged")

    def test_follows_cluster_from_healthy_to_no_quorum(self):
        names = ["n1", "n2", _HOSTILE_NAME]
        self.start(names, "--retry-max-wait=1s")
        self.start_load()
        self.expect("#topology", r"[1-9]\d*% of calls \S+ leader ready ballot \d+")
        self.expect("#latency", f"read p50 {_LATENCY} .* write p99 {_LATENCY}")
        for panel in "#topology", "#timeline", "#throughput", "#backends":
            self.expect(panel, _HOSTILE_NAME)
        self.assertEqual(self.browser.evaluate("frames.length"), 0)
        self.check_page("desktop")
        self.browser.evaluate("document.querySelector('[data-sort=Backend]').click()")
        self.expect("#backends tbody", "n2 .* n1 ")
        self.browser.evaluate("document.getElementById('filter').value = 'n1'")
        self.expect("#backends tbody", "^n1 (?!.*n2 )")

        leader = self.state()["leader"]
        names.remove(leader)
        self.nodes[leader].kill()
        self.expect("#verdict", f"^Degraded: {leader} down")
        self.expect("#topology", rf"{leader} down [\d,]+ slots behind")
        self.check_page("phone", width=360)
        self.expect("#timeline", f"({'|'.join(names)}) is the leader at ballot")
        for name in names:
            self.expect("#timeline .steps", f"Promise from {name} at .* Recovery: ")
        self.expect("#timeline", f"{leader} is down")

        self.nodes[names[0]].send_signal(signal.SIGSTOP)
        self.expect("#verdict", "^Critical")
        self.expect("#summary", "2 down Leader None")
        self.expect("#summary", r"Errors per second [1-9]")
        self.assertNotIn("No errors", self.browser.text("#errors"))
        self.expect("#errors", "UNAVAILABLE")
        self.expect("#topology", "% reach no backend")
        for name, (_, in_topology, in_table) in self.shares().items():
            self.assertEqual(in_topology, in_table, name)
        self.check_page("dark", color_scheme="dark")

    def test_reports_alarm_and_lost_contact(self):
        self.start(["n1"])
        self.cluster.balancer.send_signal(signal.SIGSTOP)
        self.expect(".stale .unknown #verdict", "^Unknown: no contact with the balancer")
        self.browser.screenshot(self.options.screenshots / "stale.png")
        self.cluster.balancer.send_signal(signal.SIGCONT)
        self.expect("body:not(.stale) .healthy #verdict", "^Healthy")

        api = f"http://{self.address}/v3/maintenance"
        member = json.loads(request(api + "/status", b"{}")[1])["leader"]
        alarm = {"action": "ACTIVATE", "alarm": "NOSPACE", "memberID": member}
        self.assertEqual(request(api + "/alarm", json.dumps(alarm).encode())[0], 200)
        self.expect(".critical #verdict", "NOSPACE")

    def test_generic_mode_is_read_only_by_default(self):
        self.start(["n1", "n2"], "--generic")
        self.start_load()
        self.expect("#backends", f"{_LATENCY} / {_LATENCY}")
        self.check_page("generic")
        self.assertNotRegex(self.browser.text("body"), "(?i)leader|ballot|slot|write")
        self.assertEqual(self.browser.text("main button:not([data-sort])"), "")
        status, body = request(self.url + "/control/policy?policy=random", b"",
                               headers={"Origin": self.url})
        self.assertEqual(status, 403)
        self.assertIn("--console-controls", body)
        for path in "/", "/history", "/console/main.js":
            self.assertEqual(request(f"http://{self.address}{path}")[0], 404)

    def test_lists_routes_and_their_errors(self):
        self.start(["n1"], "--generic")
        self.cluster.synodctl("auth", "status")
        self.expect("#routes tbody", r"^\* default [1-9]\d* 0$")

        def shows_failing_route():
            self.cluster.synodctl("get", "key", "--rev=1000")
            return "failing" in self.browser.text("#routes")
        wait_for("the failing route", shows_failing_route)
        self.expect("#routes", "OUT_OF_RANGE for /etcdserverpb.KV/Range")
        self.expect("#verdict", r"^Degraded: all calls fail for route \*")
        self.check_page("routes")
        self.check_page("routes-phone", width=360)

    def apply(self, expected_event):
        self.browser.click("#dialog-apply")
        self.expect("#timeline", expected_event)
        self.expect("dialog[open]", "^$")

    def test_controls_change_settings_over_tls(self):
        self.start(["n1"], "--console-controls", tls=True)
        self.browser.click("[data-action=policy]")
        position = self.state()["policies"].index("weighted") + 1
        self.browser.click(f"dialog option:nth-child({position})")
        self.apply("Policy set to weighted")
        self.expect_log("SetPolicy .*success .*127.0.0.1.* policy=weighted interface=console")

        self.browser.click("[data-action=weights]")
        self.browser.type("dialog input", "5000")
        self.browser.click("#dialog-apply")
        self.expect("#dialog-error", "1000")
        self.browser.screenshot(self.options.screenshots / "controls.png")
        self.browser.type("dialog input", "5")
        self.apply("Weights set to n1=5")

        self.browser.click("[data-action=drain]")
        self.expect("dialog", "new calls will fail")
        self.apply("n1 drained")
        self.expect("#backends", "draining")
        self.browser.click("[data-action=undrain]")
        self.apply("n1 undrained")

    def test_audits_client_certificate(self):
        self.start_cluster(["n1"], "--console-controls", "--admin-client-cert-auth",
                           f"--admin-trusted-ca-file={self.tls}/ca.crt", tls=True)
        request(self.url + "/control/drain?backend=n1", b"", headers={"Origin": self.url})
        self.expect_log("Drain outcome=success certificate=admin")

    def test_rejects_requests_from_other_sites(self):
        self.start(["n1"], "--console-controls")
        drain = "/control/drain?backend=n1"
        # /healthz has no content security policy, so it can stand in for the attacker's page.
        self.browser.open(self.url.replace("127.0.0.1", "attacker.test") + "/healthz")
        self.browser.evaluate(
            f"fetch('{self.url}{drain}', {{method: 'POST', mode: 'no-cors'}}).then(() => true)")
        self.expect_log("Drain .*denied .*attacker.test.*Origin header")

        # After DNS rebinding, the attacker's page has the same origin as the console.
        post = f"fetch('{drain}', {{method: 'POST'}}).then(response => response.text())"
        self.assertIn("--host-whitelist", self.browser.evaluate(post))

        self.browser.evaluate("new Promise(resolve => document.body.append(Object.assign("
                              "document.createElement('iframe'),"
                              f"{{src: '{self.url}', onload: () => resolve()}})))")
        wait_for("the blocked frame", lambda: "frame-ancestors" in str(self.browser.take_errors()))

        self.assertEqual(request(self.url + drain)[0], 404)
        for headers in {}, {"Origin": "null"}, {"Origin": f"http://{self.address}"}:
            self.assertEqual(request(self.url + drain, b"", headers=headers)[0], 403)
        self.assertFalse(self.state()["backends"][0]["drained"])
        self.assertEqual(request(self.url + drain, b"", headers={"Origin": self.url})[0], 200)


if __name__ == "__main__":
    main(__doc__)
