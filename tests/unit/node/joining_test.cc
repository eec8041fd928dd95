#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <filesystem>
#include <map>
#include <string>
#include <utility>
#include <vector>

#include "absl/synchronization/mutex.h"
#include "common/base/steady_wait.h"
#include "services/node/bootstrap.h"
#include "services/replication/cluster/membership/identity.h"
#include "services/storage/env.h"
#include "services/storage/log/identity.h"
#include "tests/support/process/temp_dir.h"

namespace synod::node {
namespace {

using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::Pair;
using ::testing::UnorderedElementsAre;

using StatusOrJoinResult = absl::StatusOr<cluster::JoinResult>;

const absl::Status kUnreachableError = absl::UnavailableError("connection refused");
const absl::Status kNotMemberError = absl::NotFoundError("no member has these peer URLs");

StatusOrJoinResult MakeJoinResponse(uint64_t member, uint64_t version) {
  cluster::JoinResult response;
  response.cluster = ClusterId(0xc1);
  response.member = NodeId(member);
  response.configuration_version = version;
  response.members = {{NodeId(1), "a", {"http://a:1"}, {}, false},
                      {NodeId(2), "b", {"http://b:1", "http://b:2"}, {}, false},
                      {NodeId(member), "", {"http://c:1"}, {}, true}};
  return response;
}

// The node under test is c, in a cluster of a, b and c. The responses of a and b are scripted.
class JoiningTest : public ::testing::Test {
 protected:
  JoiningTest() {
    options_.name = "c";
    options_.data_dir = dir_ / "data";
    options_.initial_cluster = *ParseCluster("a=http://a:1,b=http://b:1,c=http://c:1,c=http://c:2");
    options_.join_existing = true;
  }

  JoinCallbacks MakeJoinCallbacks() {
    return {[this](const Url& url, const std::vector<std::string>& peer_urls) {
              const std::string address = url.address.ToString();
              absl::MutexLock lock(&mutex_);
              contacted_addresses_.push_back(address);
              own_urls_ = peer_urls;
              return responses_.at(address);
            },
            [this] {
              on_retry_();
              return retries_left_-- > 0;
            },
            [this] { return stopped_; }};
  }
  absl::StatusOr<RunningCluster> QueryCluster() {
    return DiscoverCluster(options_, MakeJoinCallbacks());
  }
  absl::StatusOr<NodeIdentity> RunBootstrap() { return Bootstrap(options_, MakeJoinCallbacks()); }

  void WriteDataDirIdentity(ClusterId cluster, NodeId node) {
    storage::Env* const env = storage::Env::Posix();
    ASSERT_TRUE(env->CreateDirs(options_.data_dir + "/log").ok());
    ASSERT_TRUE(storage::WriteIdentity(env, options_.data_dir + "/log", {cluster, node}).ok());
  }
  cluster::Identity IdentityFromFlags() const {
    return cluster::DeriveIdentity(options_.name, options_.initial_cluster,
                                   options_.initial_cluster_token);
  }

  const testing::TempDir dir_;
  NodeOptions options_;
  std::map<std::string, StatusOrJoinResult> responses_ = {{"a:1", kUnreachableError},
                                                          {"b:1", kUnreachableError}};
  int retries_left_ = 3;
  bool stopped_ = false;
  std::function<void()> on_retry_ = [] {};
  absl::Mutex mutex_;  // Guards the two fields below during concurrent join requests.
  std::vector<std::string> contacted_addresses_;
  std::vector<std::string> own_urls_;
};

TEST_F(JoiningTest, AdoptsIdentityReportedByPeers) {
  responses_["a:1"] = MakeJoinResponse(7, 3);
  const auto discovery = QueryCluster();
  ASSERT_TRUE(discovery.ok()) << discovery.status();
  EXPECT_EQ(discovery->cluster, ClusterId(0xc1));
  EXPECT_EQ(discovery->self, NodeId(7));
  EXPECT_EQ(discovery->configuration_version, 3u);
  EXPECT_THAT(discovery->peers,
              ElementsAre(Pair(NodeId(1), *ParseUrlList("http://a:1")),
                          Pair(NodeId(2), *ParseUrlList("http://b:1,http://b:2"))));
  EXPECT_THAT(contacted_addresses_, UnorderedElementsAre("a:1", "b:1"))
      << "the node must contact every member except itself";
  EXPECT_THAT(own_urls_, ElementsAre("http://c:1", "http://c:2"));
}

TEST_F(JoiningTest, QueriesMembersConcurrently) {
  Event b_contacted;
  JoinCallbacks callbacks = MakeJoinCallbacks();
  callbacks.request_join = [&](const Url& url,
                               const std::vector<std::string>&) -> StatusOrJoinResult {
    if (url.address.host == "b") b_contacted.Notify();
    EXPECT_TRUE(b_contacted.WaitWithTimeout(absl::Seconds(20)));
    return MakeJoinResponse(7, 3);
  };
  EXPECT_TRUE(DiscoverCluster(options_, callbacks).ok());
}

TEST_F(JoiningTest, PrefersNewestConfiguration) {
  for (const bool a_is_newer : {true, false}) {
    responses_["a:1"] = a_is_newer ? MakeJoinResponse(8, 5) : MakeJoinResponse(7, 3);
    responses_["b:1"] = a_is_newer ? MakeJoinResponse(7, 3) : MakeJoinResponse(8, 5);
    const auto discovery = QueryCluster();
    ASSERT_TRUE(discovery.ok()) << discovery.status();
    EXPECT_EQ(discovery->self, NodeId(8));
  }
}

TEST_F(JoiningTest, RejectsResponsesFromTwoClusters) {
  const ClusterUuid own_uuid(1, 1);
  responses_["a:1"] = MakeJoinResponse(7, 3);
  responses_["a:1"]->cluster_uuid = own_uuid;
  responses_["b:1"] = MakeJoinResponse(8, 5);
  responses_["b:1"]->cluster_uuid = ClusterUuid(2, 2);
  EXPECT_THAT(std::string(QueryCluster().status().message()), HasSubstr("different clusters"));

  const auto discovery = DiscoverCluster(options_, MakeJoinCallbacks(), own_uuid);
  ASSERT_TRUE(discovery.ok()) << discovery.status();
  EXPECT_EQ(discovery->self, NodeId(7));
  EXPECT_EQ(discovery->cluster_uuid, own_uuid);
}

TEST_F(JoiningTest, IgnoresNotFoundFromLaggingMember) {
  responses_["a:1"] = kNotMemberError;
  responses_["b:1"] = MakeJoinResponse(7, 3);
  EXPECT_TRUE(QueryCluster().ok());
}

TEST_F(JoiningTest, ErrorForNonMemberSuggestsMemberAdd) {
  responses_["b:1"] = kNotMemberError;
  const absl::Status status = QueryCluster().status();
  EXPECT_EQ(status.code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_THAT(std::string(status.message()),
              HasSubstr("member add c --peer-urls=http://c:1,http://c:2"));
  EXPECT_THAT(std::string(status.message()), HasSubstr("may be outdated, and a at http://a:1"));
  EXPECT_EQ(retries_left_, 3) << "the node must not retry";
}

TEST_F(JoiningTest, RetriesUntilMemberResponds) {
  on_retry_ = [this] {
    if (retries_left_ == 2) responses_["b:1"] = MakeJoinResponse(7, 3);
  };
  EXPECT_TRUE(QueryCluster().ok());
  EXPECT_EQ(contacted_addresses_.size(), 6u);
}

TEST_F(JoiningTest, FailsAfterMaxRetries) {
  const absl::Status status = QueryCluster().status();
  EXPECT_EQ(status.code(), absl::StatusCode::kUnavailable);
  EXPECT_THAT(std::string(status.message()), HasSubstr("b at http://b:1: connection refused"));
  EXPECT_EQ(contacted_addresses_.size(), 8u) << "one attempt plus three retries";
}

TEST_F(JoiningTest, StopsWhenCanceled) {
  on_retry_ = [this] { stopped_ = true; };
  EXPECT_EQ(QueryCluster().status().code(), absl::StatusCode::kCancelled);
  EXPECT_THAT(contacted_addresses_, UnorderedElementsAre("a:1", "b:1"))
      << "each member must be contacted only once";
}

TEST_F(JoiningTest, DoesNotRetryOnProtocolMismatch) {
  responses_["b:1"] = absl::FailedPreconditionError("peer protocol 3");
  const absl::Status status = QueryCluster().status();
  EXPECT_EQ(status.code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_THAT(std::string(status.message()), HasSubstr("b at http://b:1: peer protocol 3"));
  EXPECT_EQ(retries_left_, 3);
}

TEST_F(JoiningTest, RequiresAnotherMemberInInitialCluster) {
  options_.initial_cluster = *ParseCluster("c=http://c:1");
  const absl::Status status = QueryCluster().status();
  EXPECT_EQ(status.code(), absl::StatusCode::kFailedPrecondition);
  EXPECT_THAT(std::string(status.message()), HasSubstr("--initial-cluster-state=new"));
}

TEST_F(JoiningTest, BootstrapMemberDerivesIdentityFromFlags) {
  options_.join_existing = false;
  const auto identity = RunBootstrap();
  ASSERT_TRUE(identity.ok()) << identity.status();
  EXPECT_EQ(identity->cluster, IdentityFromFlags().cluster);
  EXPECT_EQ(identity->self, IdentityFromFlags().self);
  ASSERT_TRUE(identity->initial_configuration);
  EXPECT_EQ(identity->initial_configuration->voters().size(), 3u);
  EXPECT_THAT(contacted_addresses_, IsEmpty());
}

TEST_F(JoiningTest, QueriesPeersIfDataDirIsEmpty) {
  responses_["a:1"] = MakeJoinResponse(7, 3);
  const auto identity = RunBootstrap();
  ASSERT_TRUE(identity.ok()) << identity.status();
  EXPECT_EQ(identity->cluster, ClusterId(0xc1));
  EXPECT_EQ(identity->self, NodeId(7));
  EXPECT_FALSE(identity->initial_configuration) << "a joining member has no initial configuration";
  ASSERT_TRUE(identity->running_cluster);
  EXPECT_EQ(identity->running_cluster->configuration_version, 3u);
}

TEST_F(JoiningTest, FailsImmediatelyIfDataDirHasStateButNoLog) {
  ASSERT_TRUE(storage::Env::Posix()->CreateDirs(options_.data_dir + "/state").ok());
  EXPECT_TRUE(absl::IsDataLoss(RunBootstrap().status()));
  EXPECT_THAT(contacted_addresses_, IsEmpty());
}

TEST_F(JoiningTest, UnreadableDataDirDoesNotMakeJoiningNodeAnInitialMember) {
  ASSERT_TRUE(storage::Env::Posix()->CreateDirs(options_.data_dir).ok());
  std::filesystem::create_symlink("log", options_.data_dir + "/log");  // Causes ELOOP.
  EXPECT_THAT(std::string(RunBootstrap().status().message()), HasSubstr("symbolic links"));
}

TEST_F(JoiningTest, UsesIdentityStoredInDataDir) {
  WriteDataDirIdentity(ClusterId(0xc1), NodeId(7));
  const auto identity = RunBootstrap();
  ASSERT_TRUE(identity.ok()) << identity.status();
  EXPECT_EQ(identity->cluster, ClusterId(0xc1));
  EXPECT_EQ(identity->self, NodeId(7));
  EXPECT_FALSE(identity->initial_configuration);
  EXPECT_THAT(contacted_addresses_, IsEmpty());
}

TEST_F(JoiningTest, BootstrapMemberIgnoresClusterStateFlagOnRestart) {
  WriteDataDirIdentity(IdentityFromFlags().cluster, IdentityFromFlags().self);
  const auto identity = RunBootstrap();
  ASSERT_TRUE(identity.ok()) << identity.status();
  EXPECT_TRUE(identity->initial_configuration);
}

// The flags define one cluster, but the data directory belongs to another. The mismatch is reported
// later, when the directory is opened.
TEST_F(JoiningTest, NewClusterIgnoresStoredIdentityOfAnotherCluster) {
  WriteDataDirIdentity(ClusterId(0xc1), NodeId(7));
  options_.join_existing = false;
  const auto identity = RunBootstrap();
  ASSERT_TRUE(identity.ok()) << identity.status();
  EXPECT_EQ(identity->cluster, IdentityFromFlags().cluster);
}

}  // namespace
}  // namespace synod::node
