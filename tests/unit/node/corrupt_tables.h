// Simulates bit rot in the SST files of a state directory.
#ifndef SYNOD_TESTS_UNIT_NODE_CORRUPT_TABLES_H_
#define SYNOD_TESTS_UNIT_NODE_CORRUPT_TABLES_H_

#include <gtest/gtest.h>

#include <filesystem>
#include <fstream>
#include <string>

namespace synod::node {

// Flips a bit in the first data block of each SST file in `dir`. Files smaller than 4 KiB are
// skipped so that the database can still be opened. Removes the parity, which would correct the
// bit.
inline void CorruptTables(const std::string& dir) {
  constexpr uint64_t kMinTableBytes = 4096;
  constexpr std::streamoff kFirstBlockOffset = 40;
  int corrupted_files = 0;
  for (const auto& entry : std::filesystem::directory_iterator(dir)) {
    if (entry.path().extension() != ".sst" || entry.file_size() < kMinTableBytes) continue;
    std::filesystem::remove(std::filesystem::path(entry).replace_extension(".parity"));
    std::fstream table(entry.path(), std::ios::in | std::ios::out | std::ios::binary);
    table.seekg(kFirstBlockOffset);
    const char original = static_cast<char>(table.get());
    table.seekp(kFirstBlockOffset);
    table.put(static_cast<char>(original ^ 1));
    ASSERT_TRUE(table.good());
    ++corrupted_files;
  }
  ASSERT_GT(corrupted_files, 0) << "no SST file is large enough to corrupt";
}

}  // namespace synod::node

#endif  // SYNOD_TESTS_UNIT_NODE_CORRUPT_TABLES_H_
