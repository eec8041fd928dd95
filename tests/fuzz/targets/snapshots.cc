// Fuzzes the code that downloads a snapshot. The input stands for what a peer sends: a snapshot
// descriptor and chunks of files. The download must not write outside its own directory, and it may
// complete only if every checksum matches.
#include <xxhash.h>

#include "absl/strings/match.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "services/storage/sealed.h"
#include "services/storage/snapshot/snapshot_download.h"
#include "tests/fuzz/target.h"
#include "tests/support/disk/fault_env.h"

namespace synod::fuzz {
namespace snapshots {

using storage::SnapshotDescriptor;
using storage::SnapshotDownload;
using storage::StateDirectories;

void Download(const SnapshotDescriptor& snapshot, ByteReader& chunks) {
  storage::FaultEnv env;
  const auto directories = StateDirectories::Open(&env, "root").value();
  const auto download = SnapshotDownload::Start(&env, directories.get(), snapshot);
  SYNOD_CHECK(download.ok()) << download.status();
  while (chunks.ok() && !chunks.remaining().empty()) {
    const auto file = chunks.ReadFixed<uint8_t>();
    const auto offset = chunks.ReadFixed<uint8_t>();
    (*download)->Write(snapshot.id(), {file, offset}, chunks.ReadBytes()).IgnoreError();
  }
  for (const std::string& path : env.Paths()) {
    SYNOD_CHECK(path == "root/state-control" ||
                absl::StartsWith(path, directories->incoming_dir() + "/"))
        << path;
  }
  if ((*download)->next()) return;  // the download is incomplete
  SYNOD_CHECK((*download)->Finish().ok());
  for (const storage::SnapshotFile& file : snapshot.files) {
    if (file.bytes == 0) continue;  // the checksum of an empty file is irrelevant
    const std::string& bytes = env.Contents(directories->incoming_dir() + "/" + file.name);
    SYNOD_CHECK(XXH3_64bits(bytes.data(), bytes.size()) == file.checksum) << file.name;
  }
  SYNOD_CHECK(directories->Install().ok());
}

// Input format: the body of the descriptor, followed by chunks. Run() uses storage::Seal() to add a
// magic string and a valid checksum to the descriptor. Each chunk consists of a one-byte file
// index, a one-byte offset and the data.
void Run(absl::string_view input) {
  SnapshotDescriptor::Parse(input).IgnoreError();
  ByteReader reader(input);
  const auto snapshot = SnapshotDescriptor::Parse(storage::Seal("SYNDSNP2", reader.ReadBytes()));
  if (!snapshot.ok()) return;
  const auto reparsed = SnapshotDescriptor::Parse(snapshot->Encode());
  SYNOD_CHECK(reparsed.ok() && *reparsed == *snapshot);
  Download(*snapshot, reader);
}

std::vector<std::string> Seeds() {
  const std::string first_contents = "contents of one";
  const std::string second_contents = "two";
  const SnapshotDescriptor snapshot{
      ClusterId(1),
      Slot(2),
      {{"a.sst", first_contents.size(), XXH3_64bits(first_contents.data(), first_contents.size())},
       {"b", second_contents.size(), XXH3_64bits(second_contents.data(), second_contents.size())},
       {"empty", 0, XXH3_64bits(nullptr, 0)}}};
  std::string input;
  AppendBytes(input, storage::Unseal("seed", "SYNDSNP2", snapshot.Encode()).value());
  const auto append_chunk = [&input](uint8_t file, uint8_t offset, absl::string_view bytes) {
    AppendFixed(input, file);
    AppendFixed(input, offset);
    AppendBytes(input, bytes);
  };
  append_chunk(0, 0, first_contents.substr(0, 4));
  append_chunk(0, 4, first_contents.substr(4));
  append_chunk(1, 0, second_contents);
  return {input, snapshot.Encode()};
}

}  // namespace snapshots

const Target kSnapshots{"snapshots", snapshots::Run, snapshots::Seeds};

}  // namespace synod::fuzz
