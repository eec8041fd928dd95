#include "balancer/control/fallback_address.h"

#include <gtest/gtest.h>

#include <atomic>
#include <memory>
#include <string>
#include <vector>

#include "tests/support/await.h"

namespace synod::balancer {
namespace {

TEST(FallbackAddressTest, SuppliesLastKnownAddressOnlyDuringDnsOutage) {
  // The thread of a lookup may outlive the test.
  const auto is_failing = std::make_shared<std::atomic<bool>>(false);
  const auto memory =
      std::make_shared<AddressMemory>([is_failing](const std::string&) -> NameLookup::Result {
        if (*is_failing) return absl::UnavailableError("no such name");
        return Resolve("127.0.0.2:1", /*numeric_only=*/true);
      });
  ASSERT_TRUE(memory->Lookup("node.test:1").addresses.ok());
  FallbackAddress fallback("node.test:1", memory);
  MonotonicTime now = MonotonicTime::FromOrigin(absl::Hours(1));
  const auto await_change = [&] {
    return testing::Await(absl::Seconds(30), [&] {
      now = now + absl::Seconds(1);
      return fallback.Update(/*is_connected=*/false, now);
    });
  };

  *is_failing = true;
  EXPECT_FALSE(memory->Lookup("other.test:1").addresses.ok());
  ASSERT_TRUE(await_change());
  EXPECT_EQ(fallback.address(), "127.0.0.2:1");

  *is_failing = false;
  ASSERT_TRUE(await_change());
  EXPECT_EQ(fallback.address(), "");

  *is_failing = true;
  memory->Forget("node.test:1");
  EXPECT_FALSE(memory->Lookup("node.test:1").addresses.ok());
}

}  // namespace
}  // namespace synod::balancer
