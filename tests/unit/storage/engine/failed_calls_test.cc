// Tests the RocksDB engine with calls that fail although no stored byte is damaged.
#include <gtest/gtest.h>

#include <atomic>
#include <cerrno>
#include <memory>
#include <string>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/io_error.h"
#include "services/storage/engine/rocksdb_engine.h"
#include "services/storage/engine/rocksdb_status.h"
#include "services/storage/media.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/storage/support/failing_env.h"

namespace synod::storage {
namespace {

class FailedCallsTest : public ::testing::Test {
 protected:
  RocksdbEngineOptions Options() {
    return {.dir = dir_ / "engine",
            .write_buffer_bytes = 1 << 20,
            .value_log_env = &env_,
            .table_env = &env_,
            .keep_waiting = [this] { return keep_waiting_.load(); }};
  }

  // Makes the matching calls fail while `failures_left_` is positive. "$" ends the path.
  void FailCalls(int error, const std::string& operation, const std::string& file) {
    env_.error_of = [=, this](const std::string& call) {
      const bool matches = absl::StartsWith(call, operation) && absl::StrContains(call + "$", file);
      return matches && failures_left_.fetch_sub(1) > 0 ? error : 0;
    };
  }

  // The value exceeds the write buffer, so the write itself reaches the value log's file.
  static absl::Status WriteAndFlush(Engine& engine, const std::string& key) {
    std::string record;
    AppendValueRecord(engine.value_log_tail(), std::string(2 << 20, 'v'), record);
    const auto batch = engine.NewBatch();
    batch->AppendValues(record);
    batch->Put(Column::kCurrent, key, "value");
    RETURN_IF_ERROR(engine.Write(*batch));
    return engine.Flush();
  }

  void ExpectStored(const std::string& key) {
    env_.EndFailures();
    const auto engine = OpenRocksdbEngine(Options()).value();
    std::string value;
    EXPECT_TRUE(engine->Get(Column::kCurrent, key, &value).value());
    const ValueExtent record = engine->ListValueFiles().back();
    EXPECT_EQ(ParseValueRecord(record, engine->ReadValues(record).value()).status(),
              absl::OkStatus());
  }

  const testing::TempDir dir_;
  FailingEnv env_{Env::Posix()};
  std::atomic<int> failures_left_ = 0;
  std::atomic<bool> keep_waiting_ = true;
};

TEST_F(FailedCallsTest, WritesWaitUntilShortageEnds) {
  const struct {
    int error;
    const char* operation;
    const char* file;
  } cases[] = {{ENOSPC, "write", "values-"},  {EDQUOT, "write", ".sst"},
               {ENOSPC, "write", "MANIFEST"}, {EMFILE, "create", "values-"},
               {EMFILE, "create", ".sst"},    {EMFILE, "sync", "engine$"}};
  for (const auto& [error, operation, file] : cases) {
    const std::string key = absl::StrCat(operation, " ", file);
    SCOPED_TRACE(key);
    FailCalls(error, operation, file);
    auto engine = OpenRocksdbEngine(Options()).value();
    failures_left_ = 3;
    EXPECT_EQ(WriteAndFlush(*engine, key), absl::OkStatus());
    EXPECT_LE(failures_left_, 0);
    engine.reset();
    ExpectStored(key);
  }
}

TEST_F(FailedCallsTest, ShutdownEndsTheWait) {
  env_.error_of = [this](const std::string& call) {
    if (!call.starts_with("write") || !call.ends_with(".sst")) return 0;
    keep_waiting_ = --failures_left_ > 0;
    return ENOSPC;
  };
  failures_left_ = 3;
  const auto engine = OpenRocksdbEngine(Options()).value();
  EXPECT_EQ(WriteAndFlush(*engine, "key").code(), absl::StatusCode::kResourceExhausted);
}

TEST_F(FailedCallsTest, FailedSyncIsNeverRepeated) {
  FailCalls(ENOSPC, "sync", "values-");
  const auto engine = OpenRocksdbEngine(Options()).value();
  failures_left_ = 1;
  EXPECT_EQ(WriteAndFlush(*engine, "key").code(), absl::StatusCode::kInternal);
}

TEST_F(FailedCallsTest, CompactionOnFullDiskFailsWithoutStoppingWrites) {
  FailCalls(ENOSPC, "write", ".sst");
  const auto engine = OpenRocksdbEngine(Options()).value();
  for (int i = 0; i < 2; ++i) ASSERT_EQ(WriteAndFlush(*engine, "key"), absl::OkStatus());
  failures_left_ = 1;
  std::atomic<bool> cancel = false;
  EXPECT_TRUE(absl::StrContains(engine->Defragment(&cancel).message(), "No space left"));
  EXPECT_EQ(WriteAndFlush(*engine, "key"), absl::OkStatus());
  EXPECT_EQ(engine->Defragment(&cancel), absl::OkStatus());
}

TEST_F(FailedCallsTest, OpenReturnsTheCauseIfCallsFailFromAnyPointOn) {
  ASSERT_EQ(WriteAndFlush(*OpenRocksdbEngine(Options()).value(), "key"), absl::OkStatus());
  for (const int error : {ENOSPC, EACCES}) {
    for (int first_failure = 1;; ++first_failure) {
      std::atomic<int> calls = 0;
      env_.error_of = [&](const std::string&) { return ++calls >= first_failure ? error : 0; };
      const absl::Status status = OpenRocksdbEngine(Options()).status();
      if (status.ok()) break;
      EXPECT_EQ(IoErrorClassOf(status), ClassifyErrno(error)) << status;
    }
  }
  ExpectStored("key");
}

TEST(RocksdbStatusTest, TellsReadErrorFromCorruptionWithoutTheText) {
  const absl::Status unreadable =
      FromRocksdbRead(ToRocksdb(AsDamage(IoError(ENODATA, "read"))), "get");
  EXPECT_TRUE(absl::IsDataLoss(unreadable) && IsDeviceError(unreadable));
  EXPECT_FALSE(IsDeviceError(
      FromRocksdbRead(rocksdb::Status::Corruption("IO error: Input/output error"), "get")));
  EXPECT_FALSE(
      absl::IsDataLoss(FromRocksdbRead(ToRocksdb(IoError(EMFILE, "Input/output error")), "get")));
}

}  // namespace
}  // namespace synod::storage
