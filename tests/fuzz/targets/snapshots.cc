// Fuzzes snapshot reception with a descriptor and file chunks from a peer. Nothing may be written
// outside the incoming directory, and a download completes only if every checksum matches.
#include <xxhash.h>

#include "absl/strings/match.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "services/storage/sealed.h"
#include "services/storage/snapshot/snapshot_download.h"
#include "tests/fuzz/target.h"
#include "tests/unit/storage/support/fault_env.h"

namespace synod::fuzz {
namespace {

using storage::SnapshotDescriptor;
using storage::SnapshotDownload;
using storage::StateDirectories;

void Download(const SnapshotDescriptor& snapshot, ByteReader& chunks) {
  storage::FaultEnv env;
  const auto directories = StateDirectories::Open(&env, "root").value();
  const auto download = SnapshotDownload::Start(&env, directories.get(), snapshot);
  SYNOD_CHECK(download.ok()) << download.status();
  while (chunks.ok() && !chunks.remaining().empty()) {
    const auto file = chunks.Fixed<uint8_t>();
    const auto offset = chunks.Fixed<uint8_t>();
    (*download)->Write(snapshot.id(), {file, offset}, chunks.Bytes()).IgnoreError();
  }
  for (const std::string& path : env.Paths()) {
    SYNOD_CHECK(path == "root/state-control" ||
                absl::StartsWith(path, directories->incoming_dir() + "/"))
        << path;
  }
  if ((*download)->next()) return;
  SYNOD_CHECK((*download)->Finish().ok());
  for (const storage::SnapshotFile& file : snapshot.files) {
    if (file.bytes == 0) continue;  // the checksum of an empty file is irrelevant
    const std::string& bytes = env.Contents(directories->incoming_dir() + "/" + file.name);
    SYNOD_CHECK(XXH3_64bits(bytes.data(), bytes.size()) == file.checksum) << file.name;
  }
  SYNOD_CHECK(directories->Install().ok());
}

// Input format: the descriptor body, which is given a valid checksum, followed by chunks. Each
// chunk has a one-byte file index, a one-byte offset and its data.
void Run(absl::string_view input) {
  SnapshotDescriptor::Parse(input).IgnoreError();
  ByteReader reader(input);
  const auto snapshot = SnapshotDescriptor::Parse(storage::Seal("SYNDSNP2", reader.Bytes()));
  if (!snapshot.ok()) return;
  const auto again = SnapshotDescriptor::Parse(snapshot->Encode());
  SYNOD_CHECK(again.ok() && *again == *snapshot);
  Download(*snapshot, reader);
}

std::vector<std::string> Seeds() {
  const std::string one = "contents of one";
  const std::string two = "two";
  const SnapshotDescriptor snapshot{ClusterId(1),
                                    Slot(2),
                                    {{"a.sst", one.size(), XXH3_64bits(one.data(), one.size())},
                                     {"b", two.size(), XXH3_64bits(two.data(), two.size())},
                                     {"empty", 0, XXH3_64bits(nullptr, 0)}}};
  std::string input;
  AppendBytes(input, storage::Unseal("seed", "SYNDSNP2", snapshot.Encode()).value());
  const auto add = [&input](uint8_t file, uint8_t offset, absl::string_view bytes) {
    AppendFixed(input, file);
    AppendFixed(input, offset);
    AppendBytes(input, bytes);
  };
  add(0, 0, one.substr(0, 4));
  add(0, 4, one.substr(4));
  add(1, 0, two);
  return {input, snapshot.Encode()};
}

}  // namespace

const Target kSnapshots{"snapshots", Run, Seeds};

}  // namespace synod::fuzz
