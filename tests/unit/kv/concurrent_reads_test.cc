// Tests that views taken concurrently with writes are atomic and monotonic.
#include <gtest/gtest.h>

#include <atomic>
#include <string>
#include <thread>
#include <vector>

#include "services/kv/state_machine.h"
#include "tests/unit/kv/support/store.h"

namespace synod::kv {
namespace {

// Each slot writes the same value to two keys with two commands, so a view taken between the
// commands would see different values.
TEST(ConcurrentReadsTest, ViewsAreAtomicAndMonotonic) {
  constexpr int kApplies = 2000;
  Store store;
  std::atomic<uint64_t> acknowledged{0};
  std::atomic<bool> done{false};
  const auto read = [&] {
    Slot last;
    do {
      const uint64_t at_least = acknowledged.load();
      const auto view = store.machine().View();
      ASSERT_GE(view->applied(), last);
      ASSERT_GE(view->applied().value(), at_least);
      last = view->applied();
      ASSERT_EQ(view->revision(), 1 + 2 * static_cast<Revision>(last.value()));
      const auto both = view->Range({.key = "a", .range_end = "c"});
      ASSERT_EQ(both.error, Error::kNone);
      if (!last) continue;
      ASSERT_EQ(both.response.count, 2);
      ASSERT_EQ(both.response.kvs[0].value, both.response.kvs[1].value);
      ASSERT_EQ(both.response.kvs[0].value, std::to_string(last.value()));
      // A point read uses the version cache, which may be ahead of the view.
      ASSERT_EQ(view->Range({.key = "a"}).response.kvs.at(0).value, both.response.kvs[0].value);
    } while (!done);
  };
  std::vector<std::thread> readers;
  for (int i = 0; i < 3; ++i) readers.emplace_back(read);
  for (int i = 1; i <= kApplies; ++i) {
    const std::string value = std::to_string(i);
    const std::string a = EncodeCommand(PutRequest{.key = "a", .value = value});
    const std::string b = EncodeCommand(PutRequest{.key = "b", .value = value});
    store.ApplyBytes({a, b});
    acknowledged = static_cast<uint64_t>(i);
  }
  done = true;
  for (std::thread& reader : readers) reader.join();
}

}  // namespace
}  // namespace synod::kv
