// Test fixture for an undamaged acceptor log on an in-memory filesystem.
#ifndef SYNOD_TESTS_UNIT_STORAGE_SUPPORT_ACCEPTOR_LOG_FIXTURE_H_
#define SYNOD_TESTS_UNIT_STORAGE_SUPPORT_ACCEPTOR_LOG_FIXTURE_H_

#include <gtest/gtest.h>

#include <cstdint>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "services/storage/log/acceptor_log.h"
#include "tests/support/disk/fault_env.h"
#include "tests/unit/storage/support/log_model.h"

namespace synod::storage {

inline AcceptorLogOptions Options(const std::string& dir = "log") {
  AcceptorLogOptions options;
  options.dir = dir;
  options.cluster = ClusterId(0xc1);
  options.node = NodeId(7);
  options.segment_bytes = 64 << 10;
  options.spare_segments = 0;
  options.new_incarnation = 0x1257;  // Arbitrary unique ID for a newly created log.
  return options;
}

inline std::vector<uint64_t> SlotsOf(
    const absl::StatusOr<std::vector<paxos::AcceptedValue>>& values) {
  std::vector<uint64_t> slots;
  EXPECT_TRUE(values.ok()) << values.status();
  for (const auto& value : *values) slots.push_back(value.slot.value());
  return slots;
}

class AcceptorLogTest : public ::testing::Test {
 protected:
  void Open() {
    log_.reset();
    auto log = AcceptorLog::Open(&env_, Options());
    ASSERT_TRUE(log.ok()) << log.status();
    log_ = *std::move(log);
  }
  void Write(const std::vector<paxos::Record>& records) {
    ASSERT_TRUE(log_->Append(records).ok());
    ASSERT_TRUE(log_->Sync().ok());
  }
  // Fills slots first..last with values of about 4 KiB. A segment holds about a dozen such values.
  void WriteSlots(uint64_t first, uint64_t last) {
    for (uint64_t slot = first; slot <= last; ++slot) {
      Write({Accepted(slot, 1, ValueOf(slot, 4000))});
    }
  }
  absl::Status OpenStatus(const AcceptorLogOptions& options) {
    return AcceptorLog::Open(&env_, options).status();
  }

  FaultEnv env_;
  std::unique_ptr<AcceptorLog> log_;
};

}  // namespace synod::storage

#endif  // SYNOD_TESTS_UNIT_STORAGE_SUPPORT_ACCEPTOR_LOG_FIXTURE_H_
