// Checks that the source tree has no forbidden includes. Also tests the checker itself on small
// synthetic trees.
#include "tests/lint/include_direction.h"

#include "gmock/gmock.h"
#include "gtest/gtest.h"

namespace synod::lint {
namespace {

using ::testing::AllOf;
using ::testing::ElementsAre;
using ::testing::HasSubstr;
using ::testing::IsEmpty;
using ::testing::StartsWith;

TEST(IncludeDirectionTest, SourceTreeHasNoForbiddenIncludes) {
  const SourceTree tree = ReadProductionSources(SYNOD_SOURCE_DIR);
  ASSERT_TRUE(tree.contains("common/base/check.h")) << "the sources were not found";
  EXPECT_THAT(ForbiddenIncludes(tree), IsEmpty());
}

TEST(IncludeDirectionTest, AcceptsAllowedIncludes) {
  EXPECT_THAT(
      ForbiddenIncludes({
          {"services/paxos/a.cc", "#include \"services/paxos/a.h\"\n#include <vector>\n"},
          {"services/store/kv/a.cc", "#include \"services/storage/engine/engine.h\"\n"},
          {"services/replication/peers/a.cc", "#include \"synod/paxos/v1/peer.pb.h\"\n"},
          {"services/node/main.cc", "#include \"services/replication/interface/backend.h\"\n"},
          {"balancer/main.cc", "#include \"balancer/admin/state.h\"\n"},
          {"common/config/flags.cc", "#include \"absl/strings/str_cat.h\"\n"},
      }),
      IsEmpty());
}

struct ForbiddenIncludeCase {
  const char* path;
  const char* include;
  const char* reason;
};

TEST(IncludeDirectionTest, CatchesEachForbiddenInclude) {
  const ForbiddenIncludeCase cases[] = {
      {"common/a.cc", "\"services/paxos/ballot.h\"", "may include only common"},
      {"services/paxos/a.cc", "\"services/store/kv/model/types.h\"",
       "may include only services/paxos"},
      {"services/paxos/a.cc", "\"synod/paxos/v1/peer.pb.h\"", "may include only"},
      {"common/http/a.cc", "\"common/etcd/metadata.h\"", "common/etcd/ is restricted"},
      {"services/paxos/a.cc", "<thread>", "deterministic"},
      {"services/store/kv/a.cc", "\"services/storage/env.h\"", "services/storage/engine/engine.h"},
      {"services/store/kv/a.cc", "<chrono>", "deterministic"},
      {"services/store/kv/mvcc/a.cc", "\"services/store/kv/state_machine.h\"", "may include only"},
      {"services/replication/group/a.cc", "<thread>", "deterministic"},
      {"services/replication/group/a.cc", "\"services/replication/peers/peer_link.h\"",
       "may include only"},
      {"services/storage/a.cc", "\"services/replication/interface/backend.h\"", "may include only"},
      {"services/node/a.cc", "\"balancer/view/view.h\"", "may include only"},
      {"services/node/a.cc", "<grpcpp/grpcpp.h>", "grpcpp/ is restricted to common/grpc"},
      {"services/node/a.cc", "\"rocksdb/db.h\"", "rocksdb/ is restricted to services/storage"},
      {"services/tools/ctl/a.cc", "\"services/store/kv/model/types.h\"", "may include only"},
      {"services/node/a.cc", "\"services/tools/undo/apply.h\"", "may include only"},
      {"services/api/a.cc", "\"services/sharding/calls/gatherer.h\"", "may include only"},
      {"balancer/failover/a.h", "\"balancer/cluster/stages/shard_stage.h\"", "may include only"},
      {"balancer/proxy/a.h", "\"balancer/cluster/held_relay.h\"", "may include only"},
      {"balancer/view/a.h", "\"balancer/policies/policy.h\"", "may include only"},
      {"balancer/proxy/a.h", "\"balancer/control/control.h\"", "may include only"},
      {"balancer/control/a.cc", "\"balancer/admin/state.h\"", "may include only"},
      {"balancer/control/a.cc", "\"services/paxos/ballot.h\"", "may include only"},
      {"balancer/main.cc", "\"tests/support/process/process.h\"", "may include only"},
  };
  for (const ForbiddenIncludeCase& test_case : cases) {
    const SourceTree tree = {
        {test_case.path, std::string("// text\n  #  include ") + test_case.include + "\n"}};
    EXPECT_THAT(ForbiddenIncludes(tree),
                ElementsAre(AllOf(StartsWith(std::string(test_case.path) + ":2: "),
                                  HasSubstr("must not include"), HasSubstr(test_case.reason))));
  }
}

TEST(IncludeDirectionTest, RequiresRuleForEveryDirectory) {
  EXPECT_THAT(ForbiddenIncludes({{"services/gossip/a.cc", ""}}), ElementsAre(HasSubstr("no rule")));
}

}  // namespace
}  // namespace synod::lint
