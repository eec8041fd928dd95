// Uses curl to send the same sequence of JSON gateway requests to etcd and to Synod, and expects
// the same responses. Requests to Synod go either directly to a node or through the balancer.
#include <nlohmann/json.hpp>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "gtest/gtest.h"
#include "tests/clients/support/clients.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/etcd.h"
#include "tests/support/process/process.h"

namespace synod::clients {
namespace {

using nlohmann::json;

enum Releases { kAllReleases, kNewestOnly };  // Debian's etcd 3.4 skips kNewestOnly steps.

struct Step {
  const char* path;
  const char* body;
  int max_lines = 0;  // Number of lines to read from an endless stream, or 0 to read everything.
  Releases release = kAllReleases;
  const char* user = nullptr;  // User to authenticate as. The password equals the user name.
};

// The order matters. Each step depends on the state left by earlier steps, including revisions.
const Step kSteps[] = {
    {"kv/put", R"({"key":"Zm9v","value":"YmFy"})"},
    {"kv/put", R"({"key":"Zm9v","value":"/+/+","prev_kv":true})"},
    {"kv/put", R"({"key":"Zm9v","lease":"123"})"},
    {"kv/put", R"({"key":"Zm9v","value":"YmFy","ignoreValue":true})"},
    {"kv/put", "{}"},
    {"kv/range", ""},
    {"kv/range", "  "},
    {"kv/range", "{}"},
    {"kv/range", R"({"key":"Zm9v"})"},
    {"kv/range", R"({"key":"Zm9v"} trailing)"},
    {"kv/range", R"({"key":"Zm9v"}{"key":"Zg=="})"},
    {"kv/range", R"({"key":"Zm9v","nothing":1,"x":{"y":[1]}})"},
    {"kv/range", R"({"key":"Zm8"})", 0, kNewestOnly},
    {"kv/range", R"({"key":"_-_-"})", 0, kNewestOnly},
    {"kv/range", R"({"key":"Zm9v","limit":1e2})", 0, kNewestOnly},
    {"kv/range", R"({"key":"Zm9v","limit":null,"keysOnly":true})"},
    {"kv/range", R"({"key":"AA==","range_end":"AA==","count_only":true})"},
    {"kv/range", R"({"key":"AA==","rangeEnd":"AA==","sort_order":"DESCEND","sort_target":3})"},
    {"kv/range", R"({"key":"Zm9v","sort_order":"NOPE"})", 0, kNewestOnly},
    {"kv/range", R"({"key":"Zm9v","revision":"2"})"},
    {"kv/range", R"({"key":"Zm9v","revision":"100"})"},
    {"kv/range", R"({"key":"!!!"})"},
    {"kv/range", R"({"key":5})"},
    {"kv/range", R"({"key":)"},
    {"kv/range", R"({"key":"Zm9v","limit":"x"})"},
    {"kv/range", R"({"key":"Zm9v","limit":1.5})"},
    {"kv/range", R"({"key":"Zm9v","limit":"99999999999999999999"})"},
    {"kv/range", "[]"},
    {"kv/txn",
     R"({"compare":[{"key":"Zm9v","target":"VALUE","value":"/+/+"}],"success":[)"
     R"({"requestPut":{"key":"Zm9v","value":"YmF6"}},{"request_range":{"key":"Zm9v"}}]})"},
    {"kv/txn", R"({"compare":[{"key":"Zm9v","result":"GREATER","target":"MOD","modRevision":"9"}],)"
               R"("failure":[{"request_txn":{"success":[{"request_put":{"key":"YQ=="}},)"
               R"({"request_delete_range":{"key":"Zm9v","prev_kv":true}}]}}]})"},
    {"kv/txn", R"({"success":[{"request_put":{"key":"YQ=="}},{"request_put":{"key":"YQ=="}}]})"},
    {"kv/txn", R"({"success":[{"request_put":{"key":"YQ=="},"request_range":{"key":"YQ=="}}]})", 0,
     kNewestOnly},
    {"kv/txn", "{}"},
    {"kv/deleterange", R"({"key":"YQ==","prev_kv":true})"},
    {"kv/deleterange", R"({"key":"YQ=="})"},
    {"lease/grant", R"({"TTL":100000,"ID":"77"})"},
    {"lease/grant", R"({"TTL":100000,"ID":77})", 0, kNewestOnly},
    {"lease/grant", R"({"TTL":"9000000001"})"},
    {"kv/put", R"({"key":"bA==","lease":"77"})"},
    {"lease/keepalive", R"({"ID":"77"})"},
    {"lease/keepalive", R"({"ID":77}{"ID":78})"},
    {"lease/keepalive", ""},
    {"lease/leases", "{}"},
    {"kv/lease/leases", ""},
    {"lease/timetolive", R"({"ID":"78"})"},
    {"kv/lease/revoke", R"({"ID":77})"},
    {"lease/revoke", R"({"ID":77})"},
    {"kv/range", R"({"key":"bA=="})"},
    {"watch", R"({"create_request":{"key":"AA==","range_end":"AA==","start_revision":"1"}})", 2},
    {"watch",
     R"({"create_request":{"key":"AA==","rangeEnd":"AA==","watch_id":"7","prevKv":true,)"
     R"("startRevision":3,"filters":["NOPUT"]}})",
     2},
    {"watch", R"({"create_request":{"key":"Zm9v","start_revision":"-1"}})", 1, kNewestOnly},
    {"watch", R"({"create_request":{"key":"Zm9v"}}{"cancel_request":{}})", 2},
    {"kv/compaction", R"({"revision":"4","physical":true})"},
    {"kv/compaction", R"({"revision":"4"})"},
    {"kv/range", R"({"key":"Zm9v","revision":"3"})"},
    {"watch", R"({"create_request":{"key":"Zm9v","start_revision":"1"}})", 2},
    {"maintenance/alarm", "{}", 0, kNewestOnly},
    {"maintenance/alarm", R"({"action":"ACTIVATE","memberID":"5","alarm":"NOSPACE"})", 0,
     kNewestOnly},
    {"kv/put", R"({"key":"Zm9v"})"},
    {"maintenance/alarm", R"({"action":2,"memberID":5,"alarm":1})", 0, kNewestOnly},
    {"kv/nothing", "{}", 0, kNewestOnly},
    {"kv/range/", "{}", 0, kNewestOnly},
    {"lease/grant", R"({"TTL":100000,"ID":5})", 0, kNewestOnly},
    {"lock/lock", R"({"name":"bA==","lease":5})", 0, kNewestOnly},
    {"lock/lock", R"({"name":"bA==","lease":"99"})", 0, kNewestOnly},
    {"lock/unlock", R"({"key":"bC81"})", 0, kNewestOnly},
    {"election/leader", R"({"name":"ZQ=="})", 0, kNewestOnly},
    {"election/campaign", R"({"name":"ZQ==","lease":5,"value":"djE="})", 0, kNewestOnly},
    {"election/proclaim",
     R"({"leader":{"name":"ZQ==","key":"ZS81","rev":"11","lease":"5"},"value":"djI="})", 0,
     kNewestOnly},
    {"election/leader", R"({"name":"ZQ=="})", 0, kNewestOnly},
    {"election/resign", R"({"leader":{"name":"ZQ==","key":"ZS81","rev":"11","lease":"5"}})", 0,
     kNewestOnly},
    {"auth/status", R"({})", 0, kNewestOnly},
    {"auth/enable", R"({})", 0, kNewestOnly},
    {"auth/user/add", R"({"name":"root","password":"root"})", 0, kNewestOnly},
    {"auth/user/add", R"({"name":"eve","password":"eve"})", 0, kNewestOnly},
    {"auth/user/add", R"({"name":"eve","password":"eve"})", 0, kNewestOnly},
    {"auth/role/add", R"({"name":"root"})", 0, kNewestOnly},
    {"auth/role/add", R"({"name":"reader"})", 0, kNewestOnly},
    {"auth/role/grant",
     R"({"name":"reader","perm":{"permType":"READ","key":"YQ==","range_end":"Yg=="}})", 0,
     kNewestOnly},
    {"auth/role/get", R"({"role":"reader"})", 0, kNewestOnly},
    {"auth/user/grant", R"({"user":"root","role":"root"})", 0, kNewestOnly},
    {"auth/user/grant", R"({"user":"eve","role":"reader"})", 0, kNewestOnly},
    {"auth/enable", R"({})", 0, kNewestOnly},
    {"kv/range", R"({"key":"YQ=="})", 0, kNewestOnly},
    {"auth/authenticate", R"({"name":"eve","password":"wrong"})", 0, kNewestOnly},
    {"kv/range", R"({"key":"YQ=="})", 0, kNewestOnly, "eve"},
    {"kv/range", R"({"key":"eQ=="})", 0, kNewestOnly, "eve"},
    {"kv/put", R"({"key":"YQ=="})", 0, kNewestOnly, "eve"},
    {"lease/keepalive", R"({"ID":5})", 0, kNewestOnly, "mallory"},
    {"auth/user/list", R"({})", 0, kNewestOnly, "eve"},
    {"auth/user/get", R"({"name":"eve"})", 0, kNewestOnly, "root"},
    {"auth/disable", R"({})", 0, kNewestOnly, "root"},
};

// Removes the fields that differ between clusters and releases. These are the cluster ID, the
// member ID, the Raft term and the text of JSON parse errors. Also removes the `error` field, which
// duplicates `message` in older etcd releases.
void Normalize(json& value) {
  if (!value.is_structured()) return;
  if (value.is_object()) {
    for (const char* name : {"cluster_id", "member_id", "raft_term"}) value.erase(name);
    if (value.contains("code")) {
      value.erase("error");
      const std::string message = value.value("message", "");
      if (value["code"] == 3 && !absl::StartsWith(message, "etcdserver: ")) value.erase("message");
    }
  }
  for (json& part : value) Normalize(part);
}

// Returns a token for `user`, or "none" if authentication fails.
std::string Authenticate(const std::string& address, const std::string& user) {
  const std::string credentials =
      absl::StrCat(R"({"name":")", user, R"(","password":")", user, "\"}");
  const testing::ProcessResult result = testing::RunToCompletion(
      {.argv = {"curl", "-s", "--noproxy", "*", "-d", credentials,
                absl::StrCat("http://", address, "/v3/auth/authenticate")}},
      absl::Seconds(30));
  return json::parse(result.output, nullptr, /*allow_exceptions=*/false).value("token", "none");
}

std::string SendRequest(const std::string& address, const Step& step) {
  const std::string token =
      step.user == nullptr
          ? ""
          : absl::StrCat("-H 'Authorization: ", Authenticate(address, step.user), "' ");
  // If the response stream never ends, read only the first `step.max_lines` lines.
  const std::string curl =
      absl::StrCat("exec 3< <(curl -sSN --noproxy '*' --max-time 20 -w '\\n%{http_code}\\n' ",
                   token, "-d '", step.body, "' http://", address, "/v3/", step.path, ")\n",
                   step.max_lines == 0 ? "cat <&3; wait $! || echo \"curl: $?\""
                                       : absl::StrCat("head -n ", step.max_lines, " <&3; kill $!"));
  const testing::ProcessResult result =
      testing::RunToCompletion({.argv = {"bash", "-c", curl}}, absl::Seconds(30));
  std::string response;
  for (absl::string_view line : absl::StrSplit(result.output, '\n', absl::SkipEmpty())) {
    json value = json::parse(line.begin(), line.end(), nullptr, /*allow_exceptions=*/false);
    Normalize(value);
    absl::StrAppend(&response, value.dump(), "\n");
  }
  return response;
}

// Sends each request in kSteps to both etcd and Synod, and compares the responses. `program` is the
// etcd binary. If `release` is kAllReleases, the kNewestOnly steps are skipped; if it is
// kNewestOnly, all steps run. `node` is the number of the Synod node. If `node` is 0, the requests
// to Synod go through the balancer.
void ExpectSameResponsesAsEtcd(const std::string& program, Releases release, int node) {
  const e2e::Etcd etcd({.program = program});
  const e2e::Cluster cluster({});
  ASSERT_TRUE(etcd.AwaitServing());
  const std::string address = node == 0 ? cluster.balancer_address() : cluster.node_address(node);
  for (const Step& step : kSteps) {
    if (release == kAllReleases && step.release == kNewestOnly) continue;
    const std::string expected = SendRequest(etcd.address(), step);
    EXPECT_NE(expected, "");
    EXPECT_EQ(SendRequest(address, step), expected) << "/v3/" << step.path << " " << step.body;
  }
}

TEST(GatewayTest, NodeMatchesDebianEtcd) {
  ExpectSameResponsesAsEtcd(testing::FindProgram("etcd"), kAllReleases, 2);
}

TEST(GatewayTest, BalancerMatchesNewestEtcd) {
  const std::string go = InstallDir("go");
  if (go.empty()) GTEST_SKIP() << "Go is missing, or too old for go/go.mod";
  ExpectSameResponsesAsEtcd(go + "/etcd", kNewestOnly, 0);
}

}  // namespace
}  // namespace synod::clients
