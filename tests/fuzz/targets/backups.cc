// Fuzzes the import of backups. Each input is tried twice, first as a complete bbolt file and then
// as the pages that follow a valid file header. The import must either fail or produce a fully
// readable store.
#include <memory>

#include "common/base/check.h"
#include "services/store/etcd_snapshot/backup_file.h"
#include "services/store/etcd_snapshot/bolt_writer.h"
#include "services/store/etcd_snapshot/etcd_store.h"
#include "services/store/kv/state_machine.h"
#include "tests/fuzz/target.h"
#include "tests/support/memory_engine.h"
#include "tests/unit/store/etcd_snapshot/in_memory_file.h"

namespace synod::fuzz {
namespace backups {

using etcd_snapshot::BoltWriter;

constexpr size_t kMaxInputBytes = 1 << 20;
constexpr size_t kHeaderPages = 3;

void TryImport(const std::string& file) {
  const auto backup_file = etcd_snapshot::OpenInMemory(file);
  if (!backup_file.ok()) return;
  const auto backup_info = etcd_snapshot::GetBackupStatus(*backup_file);
  const auto engine = storage::OpenMemoryEngine(std::make_shared<storage::MemoryDisk>()).value();
  const absl::Status import_status =
      etcd_snapshot::Import(*backup_file, {1, Slot(1), ""}, engine.get());
  if (!import_status.ok()) return;
  const auto machine = kv::StateMachine::Open(engine.get());
  SYNOD_CHECK(machine.ok()) << machine.status();
  // GetBackupStatus() can fail even though the import succeeded, because it also reads the buckets
  // that are not imported.
  SYNOD_CHECK(!backup_info.ok() || (*machine)->View()->revision() == backup_info->revision + 1);
  SYNOD_CHECK((*machine)->Hash().ok());
}

void Run(absl::string_view input) {
  input = input.substr(0, kMaxInputBytes);
  TryImport(std::string(input));
  std::string pages(input);
  pages.resize((input.size() / BoltWriter::kPageBytes + 1) * BoltWriter::kPageBytes);
  TryImport(BoltWriter::FileHeader(kHeaderPages + pages.size() / BoltWriter::kPageBytes) + pages);
}

std::vector<std::string> Seeds() {
  std::string pages;
  BoltWriter writer(&pages);
  writer.BeginBucket(etcd_snapshot::kKeyBucket);
  // Version 1 of the keys "a" and "b" in protobuf encoding, followed by a tombstone for "a".
  writer.Add(etcd_snapshot::EncodeRevisionKey({2, 0}),
             "\x0a\x01\x61\x10\x02\x18\x02\x20\x01\x2a\x01v");
  writer.Add(etcd_snapshot::EncodeRevisionKey({3, 0}),
             "\x0a\x01\x62\x10\x03\x18\x03\x20\x01\x2a\x01v\x30\x07");
  writer.Add(etcd_snapshot::EncodeRevisionKey({4, 0, true}), "\x0a\x01\x61");
  writer.BeginBucket(etcd_snapshot::kLeaseBucket);
  writer.Add(etcd_snapshot::LeaseIdKey(7), "\x08\x07\x10\x3c");
  writer.BeginBucket(etcd_snapshot::kMetaBucket);
  writer.Add(etcd_snapshot::kFinishedCompactionKey, etcd_snapshot::EncodeRevisionKey({3, 0}));
  writer.Finish();
  // Drop the last byte, because Run() would add an extra page to a page-aligned input.
  return {pages.substr(0, pages.size() - 1), BoltWriter::FileHeader(writer.page_count()) + pages};
}

}  // namespace backups

const Target kBackups{"backups", backups::Run, backups::Seeds};

}  // namespace synod::fuzz
