// Tests read views that are created while another thread applies writes. A view must never show a
// partially applied slot, and must never be older than a previous view.
#include <gtest/gtest.h>

#include <atomic>
#include <string>
#include <thread>
#include <vector>

#include "services/store/kv/state_machine.h"
#include "tests/unit/store/kv/support/store.h"

namespace synod::kv {
namespace {

// Each slot contains two commands, which write the same value to two different keys. A view created
// between the two commands would see different values.
TEST(ConcurrentReadsTest, ViewsAreAtomicAndMonotonic) {
  constexpr int kSlotCount = 2000;
  Store store;
  std::atomic<uint64_t> acknowledged_slot{0};
  std::atomic<bool> is_writer_done{false};
  const auto run_reader = [&] {
    Slot last_applied;
    do {
      const uint64_t min_slot = acknowledged_slot.load();
      const auto view = store.machine().View();
      ASSERT_GE(view->applied(), last_applied);
      ASSERT_GE(view->applied().value(), min_slot);
      last_applied = view->applied();
      ASSERT_EQ(view->revision(), 1 + 2 * static_cast<Revision>(last_applied.value()));
      const auto both_keys = view->Range({.key = "a", .range_end = "c"});
      ASSERT_EQ(both_keys.error_or(Error::kNone), Error::kNone);
      if (!last_applied) continue;
      ASSERT_EQ(both_keys.value().count, 2);
      ASSERT_EQ(both_keys.value().kvs[0].value, both_keys.value().kvs[1].value);
      ASSERT_EQ(both_keys.value().kvs[0].value, std::to_string(last_applied.value()));
      // A single-key read uses the version cache. The cache may be newer than the view, but the
      // read must still return the view's value.
      ASSERT_EQ(view->Range({.key = "a"}).value().kvs.at(0).value, both_keys.value().kvs[0].value);
    } while (!is_writer_done);
  };
  std::vector<std::thread> readers;
  for (int i = 0; i < 3; ++i) readers.emplace_back(run_reader);
  for (int i = 1; i <= kSlotCount; ++i) {
    const std::string value = std::to_string(i);
    const std::string a = EncodeCommand(PutRequest{.key = "a", .value = value});
    const std::string b = EncodeCommand(PutRequest{.key = "b", .value = value});
    store.ApplyEncoded({a, b});
    acknowledged_slot = static_cast<uint64_t>(i);
  }
  is_writer_done = true;
  for (std::thread& reader : readers) reader.join();
}

}  // namespace
}  // namespace synod::kv
