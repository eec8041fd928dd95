#include "services/storage/log/manifest.h"

#include <xxhash.h>

#include <optional>
#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/storage/log/log_files.h"
#include "services/storage/sealed.h"

namespace synod::storage {
namespace {

// The file is preallocated so that a promise can be stored even if the disk is full. This size is
// enough for about 3,000 segments.
constexpr uint64_t kInitialFileBytes = 64 << 10;
constexpr std::array<char, 2> kCopySuffixes = {'a', 'b'};

constexpr absl::string_view kMagic = "SYNODMN3";

// The contents of one of the two copies of the manifest.
struct ManifestCopy {
  uint64_t generation = 0;
  ManifestState state;
};

// Returns the checksum seed for copy 0 or 1. Each copy has its own seed, so a misdirected write
// causes a checksum mismatch.
uint64_t ChecksumSeed(const LogIdentity& identity, size_t copy) {
  const std::array<uint64_t, 3> location = {identity.cluster.value(), identity.node.value(), copy};
  return XXH3_64bits(location.data(), sizeof location);
}

void AppendBallot(std::string& out, const paxos::Ballot& ballot) {
  AppendFixed(out, ballot.round);
  AppendFixed(out, ballot.node.value());
}

paxos::Ballot ReadBallot(ByteReader& reader) {
  const auto round = reader.ReadFixed<uint64_t>();
  return {round, NodeId(reader.ReadFixed<uint64_t>())};
}

void AppendAcceptor(std::string& out, const AcceptorManifest& acceptor) {
  AppendBallot(out, acceptor.promised);
  AppendFixed(out, acceptor.truncated_through.value());
  AppendFixed<uint8_t>(out, acceptor.may_vote);
  AppendFixed(out, static_cast<uint32_t>(acceptor.incarnations.size()));
  for (const auto& [node, incarnation] : acceptor.incarnations) {
    AppendFixed(out, node.value());
    AppendFixed(out, incarnation);
  }
  AppendBallot(out, acceptor.lost_through);
  AppendFixed<uint8_t>(out, acceptor.repaired);
}

AcceptorManifest ReadAcceptor(ByteReader& reader) {
  AcceptorManifest acceptor;
  acceptor.promised = ReadBallot(reader);
  acceptor.truncated_through = Slot(reader.ReadFixed<uint64_t>());
  acceptor.may_vote = reader.ReadFixed<uint8_t>() != 0;
  for (auto remaining = reader.ReadFixed<uint32_t>(); remaining > 0 && reader.ok(); --remaining) {
    const NodeId node(reader.ReadFixed<uint64_t>());
    acceptor.incarnations[node] = reader.ReadFixed<uint64_t>();
  }
  acceptor.lost_through = ReadBallot(reader);
  acceptor.repaired = reader.ReadFixed<uint8_t>() != 0;
  return acceptor;
}

std::string EncodeBody(const ManifestCopy& contents) {
  const ManifestState& state = contents.state;
  std::string body;
  AppendFixed(body, contents.generation);
  AppendFixed(body, state.incarnation);
  AppendFixed(body, static_cast<uint32_t>(state.segments.size()));
  for (const SegmentManifest& segment : state.segments) {
    AppendFixed(body, segment.id);
    AppendFixed(body, segment.first_sequence);
  }
  AppendFixed(body, static_cast<uint32_t>(state.lost_batches.ranges().size()));
  for (const SequenceRange& range : state.lost_batches.ranges()) {
    AppendFixed(body, range.first);
    AppendFixed(body, range.end);
  }
  AppendFixed<uint32_t>(body, 1);  // Number of acceptor entries.
  AppendFixed(body, kStoredGroupNumber);
  AppendAcceptor(body, state.acceptor);
  return body;
}

std::string EncodeManifest(const ManifestCopy& contents, const LogIdentity& identity, size_t copy) {
  return Seal(kMagic, EncodeBody(contents), ChecksumSeed(identity, copy));
}

// Returns FailedPrecondition if the Paxos group number is not kStoredGroupNumber. See Unseal() in
// sealed.h for other errors.
absl::StatusOr<ManifestCopy> DecodeManifest(const std::string& path, absl::string_view bytes,
                                            const LogIdentity& identity, size_t copy) {
  ASSIGN_OR_RETURN(const absl::string_view body,
                   Unseal(path, kMagic, bytes, ChecksumSeed(identity, copy)));

  ManifestCopy contents;
  ManifestState& state = contents.state;
  ByteReader reader(body);
  contents.generation = reader.ReadFixed<uint64_t>();
  state.incarnation = reader.ReadFixed<uint64_t>();
  for (auto remaining = reader.ReadFixed<uint32_t>(); remaining > 0 && reader.ok(); --remaining) {
    SegmentManifest& segment = state.segments.emplace_back();
    segment.id = reader.ReadFixed<uint64_t>();
    segment.first_sequence = reader.ReadFixed<uint64_t>();
  }
  for (auto remaining = reader.ReadFixed<uint32_t>(); remaining > 0 && reader.ok(); --remaining) {
    const auto first = reader.ReadFixed<uint64_t>();
    state.lost_batches.Add({first, reader.ReadFixed<uint64_t>()});
  }
  // A manifest without an acceptor entry is valid and describes a log that has no records.
  for (auto remaining = reader.ReadFixed<uint32_t>(); remaining > 0 && reader.ok(); --remaining) {
    const auto group_number = reader.ReadFixed<uint64_t>();
    if (reader.ok() && group_number != kStoredGroupNumber) {
      return absl::FailedPreconditionError(
          absl::StrCat(path, ": unsupported Paxos group ", group_number, " (expected ",
                       kStoredGroupNumber, "); use the release that wrote this file"));
    }
    state.acceptor = ReadAcceptor(reader);
  }
  if (!reader.done()) return absl::DataLossError(absl::StrCat(path, ": damaged"));
  return contents;
}

// Opens one copy of the manifest. If the file is missing, it is recreated and filled with zeros, so
// the caller sees it as corrupt.
absl::StatusOr<std::unique_ptr<File>> OpenCopy(Env* env, const std::string& dir, size_t copy) {
  const std::string path = ManifestPath(dir, kCopySuffixes[copy]);
  auto file = env->Open(path);
  if (file.ok() || !absl::IsNotFound(file.status())) return file;
  file = env->CreateZeroed(path, kInitialFileBytes);
  if (!file.ok()) return file;
  RETURN_IF_ERROR(env->SyncDir(dir));
  return file;
}

}  // namespace

absl::Status Manifest::Create(Env* env, const std::string& dir, const LogIdentity& identity,
                              uint64_t incarnation) {
  Manifest manifest(identity);
  for (size_t copy = 0; copy < kCopySuffixes.size(); ++copy) {
    const std::string path = ManifestPath(dir, kCopySuffixes[copy]);
    if (absl::Status status = env->Remove(path); !status.ok() && !absl::IsNotFound(status)) {
      return status;
    }
    ASSIGN_OR_RETURN(manifest.files_[copy], env->CreateZeroed(path, kInitialFileBytes));
  }
  ManifestState state;
  state.incarnation = incarnation;
  RETURN_IF_ERROR(manifest.Store(std::move(state)));
  return env->SyncDir(dir);
}

absl::StatusOr<std::unique_ptr<Manifest>> Manifest::Open(Env* env, const std::string& dir,
                                                         const LogIdentity& identity,
                                                         OnReadError on_read_error) {
  absl::Status read_error;
  std::array<std::optional<ManifestCopy>, 2> copies;
  std::unique_ptr<Manifest> manifest(new Manifest(identity));
  for (size_t copy = 0; copy < kCopySuffixes.size(); ++copy) {
    ASSIGN_OR_RETURN(auto file, OpenCopy(env, dir, copy));
    ASSIGN_OR_RETURN(const uint64_t size, file->Size());
    const auto bytes = file->ReadAt(0, size);
    if (!bytes.ok() && (on_read_error == OnReadError::kFail || !IsDeviceError(bytes.status())))
      return bytes.status();
    read_error.Update(bytes.status());
    auto decoded =
        bytes.ok() ? DecodeManifest(ManifestPath(dir, kCopySuffixes[copy]), *bytes, identity, copy)
                   : bytes.status();
    if (absl::IsFailedPrecondition(decoded.status())) return decoded.status();
    manifest->damage_at_open_.Update(decoded.status());
    if (decoded.ok()) copies[copy] = *std::move(decoded);
    manifest->files_[copy] = std::move(file);
  }
  if (!copies[0] && !copies[1]) {
    RETURN_IF_ERROR(read_error);
    return absl::DataLossError(absl::StrCat(
        ManifestPath(dir, 'a'), " and ", ManifestPath(dir, 'b'),
        ": both copies of this node's promises are damaged, so it must not vote again; remove the "
        "member from the cluster and add it under a new id with an empty directory"));
  }
  const size_t newer_copy =
      !copies[0] || (copies[1] && copies[1]->generation >= copies[0]->generation);
  manifest->generation_ = copies[newer_copy]->generation;
  manifest->state_ = std::move(copies[newer_copy]->state);
  // Rewrite both copies. The newer copy may exist only in the page cache, because its sync may have
  // failed or never run. The order of the writes ensures that an intact copy exists at all times.
  // If one copy is corrupt, rewrite it first. Otherwise start with the newer copy, because the
  // older copy is known to be durable.
  const size_t first = copies[1 - newer_copy] ? newer_copy : 1 - newer_copy;
  for (const size_t copy : {first, 1 - first}) RETURN_IF_ERROR(manifest->WriteCopy(copy));
  return manifest;
}

absl::Status Manifest::Store(ManifestState state) {
  state_ = std::move(state);
  for (size_t copy = 0; copy < kCopySuffixes.size(); ++copy) RETURN_IF_ERROR(WriteCopy(copy));
  return absl::OkStatus();
}

absl::Status Manifest::VerifyCopy(Env* env, const std::string& dir, size_t copy) const {
  const std::string path = ManifestPath(dir, kCopySuffixes[copy]);
  const auto file = env->OpenForReading(path);
  if (absl::IsNotFound(file.status())) return absl::DataLossError(path + ": the file is missing");
  RETURN_IF_ERROR(file.status());
  ASSIGN_OR_RETURN(const uint64_t size, (*file)->Size());
  const auto bytes = (*file)->ReadAt(0, size);
  if (IsDeviceError(bytes.status())) return absl::DataLossError(bytes.status().message());
  RETURN_IF_ERROR(bytes.status());
  if (DecodeManifest(path, *bytes, identity_, copy).ok()) return absl::OkStatus();
  return absl::DataLossError(path + ": corrupt");
}

absl::Status Manifest::RewriteCopy(Env* env, const std::string& dir, size_t copy) {
  ASSIGN_OR_RETURN(files_[copy], OpenCopy(env, dir, copy));
  return WriteCopy(copy);
}

absl::Status Manifest::WriteCopy(size_t copy) {
  const std::string bytes = EncodeManifest({++generation_, state_}, identity_, copy);
  RETURN_IF_ERROR(files_[copy]->WriteAt(0, bytes));
  return files_[copy]->Sync();
}

}  // namespace synod::storage
