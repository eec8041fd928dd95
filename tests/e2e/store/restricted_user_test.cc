// Checks that a user with access to one prefix learns nothing about other keys through the Store
// service or its commands.
#include <filesystem>
#include <string>
#include <vector>

#include "absl/strings/str_join.h"
#include "common/etcd/metadata.h"
#include "gmock/gmock.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"
#include "synod/store/v1/store.grpc.pb.h"
#include "tests/e2e/support/sharded_cluster.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;
using ::testing::Not;

// The parameter is the number of shards besides the root.
class RestrictedUserTest : public ::testing::TestWithParam<int> {
 protected:
  using Stub = store::v1::Store::Stub;

  void SetUp() override {
    for (const auto& arguments : std::vector<std::vector<std::string>>{
             {"user", "add", "alice:" + UserEndpoint().credentials.password},
             {"role", "add", "mine"},
             {"role", "grant-permission", "mine", "readwrite", "/app/mine/", "--prefix"},
             {"role", "grant-permission", "mine", "write", "/app/inbox/", "--prefix"},
             {"user", "grant-role", "alice", "mine"}}) {
      ASSERT_EQ(cluster_.Ctl(arguments).exit_code, 0);
    }
    for (const char* key : {"/app/mine/a", "/app/mine/b"})
      ASSERT_TRUE(cluster_.client().Put(key, "v", kTimeout).ok());
    if (GetParam() == 0) return;
    ASSERT_TRUE(cluster_.Move("/app/m", "s1"));
  }

  Endpoint UserEndpoint() const {
    Endpoint endpoint = cluster_.endpoint();
    endpoint.credentials.user = "alice";
    return endpoint;
  }

  void WriteHiddenKeys() {
    for (const char* key :
         {"/app/mine", "/app/mine0", "/app/inbox/hidden", "/app/other", "/hidden"}) {
      for (const char* value : {"hidden 1", "hidden 2"})
        ASSERT_TRUE(cluster_.client().Put(key, value, kTimeout).ok());
    }
    if (GetParam() == 0) return;
    ASSERT_TRUE(cluster_.Move("/hidden", "s2") && cluster_.Move("/app/other", "s2"));
  }

  // Returns the error, or the response without the store's revision, which every header reveals.
  template <class Request, class Response>
  std::string Call(grpc::Status (Stub::*method)(grpc::ClientContext*, const Request&, Response*),
                   const std::type_identity_t<Request>& request = {}) {
    Response response;
    const grpc::Status status = user_.RunWithContext({kTimeout}, [&](auto& context) {
      return (Stub(user_.channel()).*method)(&context, request, &response);
    });
    if constexpr (requires { response.clear_revision(); }) response.clear_revision();
    return status.ok() ? response.DebugString() : CodeAndMessage(status);
  }

  std::string AllUsage() {
    std::string text;
    for (const char* prefix : {"", "/", "/app/", "/app/mine", "/app/mine/", "/app/inbox/", "/h"}) {
      for (const bool in_key_order : {false, true}) {
        store::v1::UsageRequest request;
        request.set_prefix(prefix);
        request.set_in_key_order(in_key_order);
        request.set_limit(1);
        text += Call(&Stub::Usage, request);
        request.set_delimiter("?");
        text += Call(&Stub::Usage, request);
        request.set_start("/app/mine/b");
        text += Call(&Stub::Usage, request);
      }
    }
    return text;
  }

  testing::ProcessResult Ctl(const std::vector<std::string>& arguments) {
    testing::Command command{{Program("synodctl"), "--endpoints=" + UserEndpoint().address}};
    for (const std::string& flag : CtlFlags(UserEndpoint().credentials))
      command.argv.push_back(flag);
    command.argv.insert(command.argv.end(), arguments.begin(), arguments.end());
    return testing::RunToCompletion(command, kTimeout);
  }

  ShardedCluster cluster_{
      {.shards = GetParam(), .cluster = {.nodes = 1, .security = kTlsAndExpiringTokens}}};
  Client user_{UserEndpoint()};
};

TEST_P(RestrictedUserTest, HistoryOfPrefixRequiresPermissionToReadAllOfIt) {
  WriteHiddenKeys();
  const testing::ProcessResult own = Ctl({"history", "/app/mine/", "--prefix"});
  EXPECT_THAT(own.output, ::testing::ContainsRegex("CHANGES\n[^\n]*mine/b\n[^\n]*mine/a\nTo "))
      << own.error;
  for (const char* prefix : {"", "/app/mine", "/app/inbox/"})
    EXPECT_THAT(Ctl({"history", prefix, "--prefix"}).error, HasSubstr("permission denied"));
}

TEST_P(RestrictedUserTest, ResponsesDoNotDependOnOtherKeys) {
  ASSERT_EQ(store::v1::Size::descriptor()->file()->service(0)->method_count(), 6)
      << "cover the new method here";
  const std::string usage = AllUsage();
  EXPECT_THAT(usage, HasSubstr("live_bytes: 24"));
  WriteHiddenKeys();
  EXPECT_EQ(AllUsage(), usage);

  const std::string denied = "7 etcdserver: permission denied";
  EXPECT_EQ(Call(&Stub::Load), denied);
  EXPECT_EQ(Call(&Stub::Changes), denied);
  EXPECT_EQ(Call(&Stub::ListLeases), denied);
  for (const char* key : {"/", "/app/mine", "/app/mine0", "/app/inbox/hidden", "/missing"}) {
    store::v1::HistoryRequest history;
    history.set_key(key);
    EXPECT_EQ(Call(&Stub::History, history), denied) << key;
    store::v1::RevisionAtRequest revision_at;
    revision_at.set_prefix(key);
    revision_at.set_time_ms(1);
    EXPECT_EQ(Call(&Stub::RevisionAt, revision_at), denied) << key;
  }
}

TEST_P(RestrictedUserTest, GrowthRequiresRootRole) {
  const auto growth = [](Client& client) {
    return CodeAndMessage(client.RunWithContext({kTimeout}, [&](auto& context) {
      if (GetParam() > 0) context.AddMetadata(etcd::kShardKey, "s1");
      cluster::v1::GrowthResponse response;
      return cluster::v1::Cluster::Stub(client.channel()).Growth(&context, {}, &response);
    }));
  };
  EXPECT_EQ(growth(cluster_.client()), "0 ");
  EXPECT_EQ(growth(user_), "7 etcdserver: permission denied");
}

TEST_P(RestrictedUserTest, CommandsRevealOnlyReadableKeys) {
  WriteHiddenKeys();
  const testing::ProcessResult du = Ctl({"du", "/"});
  EXPECT_THAT(du.output, ::testing::ContainsRegex(" 2 +24 B +0 B +.total"));
  EXPECT_THAT(du.error, HasSubstr("only the keys that you may read"));
  EXPECT_EQ(Ctl({"history", "/app/mine/a"}).exit_code, 0);

  const testing::TempDir directory;
  for (const auto& arguments :
       std::vector<std::vector<std::string>>{{"du", "/app/inbox/"},
                                             {"history", "/app/other"},
                                             {"top", "--by=prefix", "-n", "1"},
                                             {"undo", "/app/", "--to-revision=2"},
                                             {"undo", "/app/inbox/", "--to-revision=2", "--apply"},
                                             {"snapshot", "save", "-", "--revision=2"},
                                             {"backup", "run", directory.path()}}) {
    SCOPED_TRACE(absl::StrJoin(arguments, " "));
    const testing::ProcessResult result = Ctl(arguments);
    EXPECT_NE(result.exit_code, 0);
    EXPECT_THAT(result.error, HasSubstr("permission denied"));
    EXPECT_THAT(result.output + result.error, Not(HasSubstr("hidden")));
  }
  for (const auto& entry : std::filesystem::recursive_directory_iterator(directory.path()))
    EXPECT_TRUE(entry.is_directory()) << entry.path();
}

INSTANTIATE_TEST_SUITE_P(Shards, RestrictedUserTest, ::testing::Values(0, 2));

}  // namespace
}  // namespace synod::e2e
