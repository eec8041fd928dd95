// Runs `synodctl txn` against a real node. tests/unit/tools/ctl covers the syntax.
#include <string>

#include "gmock/gmock.h"
#include "gtest/gtest.h"
#include "tests/e2e/support/cluster.h"
#include "tests/e2e/support/etcdctl.h"

namespace synod::e2e {
namespace {

TEST(TxnCommandTest, ChangesOnlyWhatScriptNames) {
  Cluster cluster({.nodes = 1});
  const auto run = [&](const Step& step) {
    return RunStepAsText(Program("synodctl"), cluster.endpoint(1).address, step);
  };
  ASSERT_THAT(run({{"txn"}, "\nput /other 1\nput \"my key\" 2\n"}), ::testing::HasSubstr("exit 0"));

  EXPECT_EQ(run({{"txn"}, "value('my key') = '2'\n"}), "exit 0\nSUCCESS\n");
  // This script has no comparison, whose rejection would hide a deletion of too many keys.
  EXPECT_EQ(run({{"txn"}, "\ndel 'my key'\nput x '{\"a\":1}'\n"}), "exit 0\nSUCCESS\n\n1\n\nOK\n");
  EXPECT_THAT(run({{"txn"}, "mod(missing) > 0\n\n\nput y then\n\nput y else\n"}),
              ::testing::HasSubstr("text after the third section"));
  EXPECT_EQ(run({{"get", "", "--prefix"}, ""}), "exit 0\n/other\n1\nx\n{\"a\":1}\n");
}

}  // namespace
}  // namespace synod::e2e
