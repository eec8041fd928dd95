// Restores deleted ConfigMaps from a continuous backup under a running, unmodified kube-apiserver.
#include <filesystem>
#include <iostream>
#include <map>
#include <nlohmann/json.hpp>
#include <optional>
#include <string>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "gtest/gtest.h"
#include "tests/clients/support/api_server.h"
#include "tests/clients/support/clients.h"
#include "tests/e2e/support/cluster.h"
#include "tests/support/await.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::clients {
namespace {

class ApiServerUndoTest : public ::testing::Test {
 protected:
  // Maps names to objects without their resourceVersion.
  using Objects = std::map<std::string, nlohmann::json>;

  static constexpr char kPath[] = "/api/v1/namespaces/default/configmaps";
  static constexpr char kPrefix[] = "/registry/configmaps/default/";
  static constexpr absl::Duration kStepTimeout = absl::Minutes(3);

  Argv Ctl(const Argv& arguments) const {
    return cluster_.CtlCommand(e2e::Program("synodctl"), 0, arguments).argv;
  }
  Argv Curl(const std::string& path, const std::string& query = "") const {
    return {"curl",
            "-fsN",
            "--noproxy",
            "*",
            "--cacert",
            cluster_.endpoint().credentials.ca_file,
            "-H",
            "Authorization: Bearer token",
            absl::StrCat("https://", testing::Loopback(port_), path, "?", query)};
  }
  static bool AwaitSuccess(const Argv& argv) {
    return testing::Await(kStepTimeout, [&] {
      if (testing::RunToCompletion({argv}, kStepTimeout).exit_code == 0) return true;
      absl::SleepFor(absl::Milliseconds(200));  // Each attempt starts a process.
      return false;
    });
  }

  static void Add(nlohmann::json object, Objects& objects) {
    object["metadata"].erase("resourceVersion");
    object.erase("kind");
    object.erase("apiVersion");
    objects[object["metadata"]["name"]] = object;
  }

  // Also sets `resource_version_`.
  Objects List() {
    const auto list = nlohmann::json::parse(ExpectSuccess(Curl(kPath)));
    resource_version_ = list.at("metadata").at("resourceVersion");
    Objects objects;
    for (const auto& item : list.at("items")) Add(item, objects);
    return objects;
  }

  // Adds new events to `watched_`. The API server closes a watch that falls behind. The watch is
  // then resumed after its last event, as an informer would do.
  void PollWatch() {
    const bool is_open = watch_ && watch_->IsRunning();
    const std::string log = testing::ReadFile(directory_ / "watch");
    for (size_t end; (end = log.find('\n', watch_offset_)) != log.npos; watch_offset_ = end + 1) {
      const auto event = nlohmann::json::parse(log.substr(watch_offset_, end - watch_offset_));
      EXPECT_EQ(event.at("type"), "ADDED") << event;
      resource_version_ = event.at("object").at("metadata").at("resourceVersion");
      Add(event.at("object"), watched_);
    }
    if (is_open) return;
    std::cout << "watching after " << watched_.size() << " events\n";
    watch_offset_ = log.size();
    watch_.emplace(testing::Command{Curl(kPath, "watch=1&resourceVersion=" + resource_version_) +
                                    Argv{"--dump-header", directory_ / "headers"}},
                   directory_ / "watch");
  }

  // Omits the leases, which the API server renews.
  std::map<std::string, int64_t> OtherRevisions() {
    etcdserverpb::RangeResponse list;
    EXPECT_TRUE(client_.List("/", e2e::Read::kLinearizable, e2e::kTimeout, &list).ok());
    std::map<std::string, int64_t> revisions;
    for (const auto& pair : list.kvs()) {
      if (!absl::StartsWith(pair.key(), kPrefix) && !absl::StrContains(pair.key(), "leases/"))
        revisions[pair.key()] = pair.mod_revision();
    }
    return revisions;
  }

  const testing::TempDir directory_;
  e2e::Cluster cluster_{{.nodes = 3, .security = {.tls = true}}};
  e2e::Client client_{cluster_.endpoint()};
  const int port_ = testing::FreePorts(1)[0];
  std::string resource_version_;
  std::optional<testing::Process> watch_;
  size_t watch_offset_ = 0;
  Objects watched_;
};

TEST_F(ApiServerUndoTest, RestoresConfigMapsFromArchiveAfterCompaction) {
  if (!std::filesystem::exists(kApiServer)) GTEST_SKIP() << "micromamba is missing";
  constexpr size_t kCount = 5000;
  const std::string archive = directory_ / "archive";
  testing::Process agent({Ctl({"backup", "run", archive})}, directory_ / "agent");
  testing::Process server(ApiServerCommand(cluster_.endpoint(), port_, directory_),
                          directory_ / "server");
  ASSERT_TRUE(AwaitSuccess(Curl("/readyz")) && AwaitSuccess(Curl("/api/v1/namespaces/default")));
  // curl sends one request for each number in the brackets.
  ExpectSuccess(Curl(kPath, absl::StrCat("fieldManager=m[1-", kCount, "]")) +
                Argv{"--parallel", "--json",
                     R"({"metadata": {"generateName": "map-"}, "data": {"color": "blue"}})"});
  const Objects created = List();
  ASSERT_EQ(created.size(), kCount);

  const int64_t revision = nlohmann::json::parse(
      ExpectSuccess(Ctl({"del", kPrefix, "--prefix", "-wjson"})))["header"]["revision"];
  ASSERT_TRUE(AwaitSuccess(Ctl(
      {"backup", "export", archive, directory_ / "export", absl::StrCat("--rev=", revision - 1)})));
  ASSERT_TRUE(testing::Await(kStepTimeout, [&] { return List().empty(); }));
  ASSERT_TRUE(client_.Compact(revision, e2e::kTimeout).ok());
  const std::string target = absl::StrCat("--to-revision=", revision - 1);
  const Argv undo = Ctl({"undo", kPrefix, target, "--apply", "--save-plan=" + directory_ / "plan"});
  ASSERT_EQ(testing::RunToCompletion({undo}, kStepTimeout).exit_code, 1);

  PollWatch();
  ASSERT_TRUE(testing::Await(kStepTimeout,
                             [&] { return !testing::ReadFile(directory_ / "headers").empty(); }));
  ASSERT_TRUE(client_.Put("/later", "written after the target", e2e::kTimeout).ok());
  const auto others = OtherRevisions();
  const absl::Time start = absl::Now();
  std::cout << ExpectSuccess(undo + Argv{"--from=" + archive});
  std::cout << "took " << absl::Now() - start << ", with " << others.size() << " other keys\n";

  EXPECT_EQ(OtherRevisions(), others);
  testing::Await(kStepTimeout, [&] {
    PollWatch();
    return watched_.size() >= kCount;
  });
  EXPECT_TRUE(watched_ == created) << watched_.size();
  EXPECT_TRUE(List() == created);
  ExpectSuccess(Curl(absl::StrCat(kPath, "/", created.begin()->first)) + Argv{"-XDELETE"});
  EXPECT_TRUE(server.IsRunning() && agent.IsRunning() && cluster_.balancer().IsRunning());
  for (const int node : cluster_.members()) EXPECT_TRUE(cluster_.process(node).IsRunning());
}

}  // namespace
}  // namespace synod::clients
