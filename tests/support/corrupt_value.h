// Corrupts the state of a stopped node in a way that checksums cannot detect. This simulates a bit
// flip in memory before the data was written.
#ifndef SYNOD_TESTS_SUPPORT_CORRUPT_VALUE_H_
#define SYNOD_TESTS_SUPPORT_CORRUPT_VALUE_H_

#include <gtest/gtest.h>

#include <string>

#include "services/storage/engine/rocksdb_engine.h"
#include "services/store/kv/mvcc/format.h"

namespace synod::testing {

// Replaces the value of `key` with "wrong" without changing the key's revisions. Wrap the call in
// ASSERT_NO_FATAL_FAILURE. The caller must link synod::kv and synod::rocksdb_engine.
inline void CorruptStoredValue(const std::string& state_dir, const std::string& key) {
  const auto engine = storage::OpenRocksdbEngine({.dir = state_dir});
  ASSERT_TRUE(engine.ok()) << engine.status();
  std::string bytes;
  kv::NewestRecord newest;
  ASSERT_TRUE(*(*engine)->Get(storage::Column::kCurrent, key, &bytes));
  ASSERT_TRUE(kv::DecodeNewest(bytes, &newest));
  newest.version.value = "wrong";
  const auto batch = (*engine)->NewBatch();
  batch->Put(storage::Column::kCurrent, key, kv::EncodeNewest(newest));
  ASSERT_TRUE((*engine)->Write(*batch).ok());
  ASSERT_TRUE((*engine)->Flush().ok());
}

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_CORRUPT_VALUE_H_
