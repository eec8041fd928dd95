#include "services/storage/snapshot/state_directories.h"

#include "absl/strings/str_cat.h"
#include "common/base/bytes.h"
#include "common/base/check.h"
#include "common/base/io_error.h"
#include "common/base/status_macros.h"
#include "services/storage/durable_file.h"
#include "services/storage/sealed.h"

namespace synod::storage {
namespace {

constexpr absl::string_view kControlFileMagic = "SYNDTAT2";

// Encodes the control file. It contains the index of the active directory (u8) and whether there is
// an incoming snapshot (u8). If there is one, its `complete` flag (u8) and its descriptor follow.
// Seal() adds the magic string, a length and a checksum. The file holds two copies, so that one
// rename replaces both.
std::string Encode(size_t active_index, const std::optional<IncomingSnapshot>& incoming) {
  std::string body;
  AppendFixed(body, static_cast<uint8_t>(active_index));
  AppendFixed<uint8_t>(body, incoming.has_value());
  if (incoming) {
    AppendFixed<uint8_t>(body, incoming->complete);
    AppendBytes(body, incoming->descriptor.Encode());
  }
  const std::string copy = Seal(kControlFileMagic, body);
  return copy + copy;
}

bool Decode(absl::string_view body, size_t& active_index,
            std::optional<IncomingSnapshot>& incoming) {
  ByteReader reader(body);
  active_index = reader.ReadFixed<uint8_t>();
  if (reader.ReadFixed<uint8_t>() != 0) {
    const bool complete = reader.ReadFixed<uint8_t>() != 0;
    auto descriptor = SnapshotDescriptor::Parse(reader.ReadBytes());
    if (!descriptor.ok()) return false;
    incoming = IncomingSnapshot{*std::move(descriptor), complete};
  }
  return reader.done() && active_index < std::size(kStateDirs);
}

}  // namespace

absl::StatusOr<std::unique_ptr<StateDirectories>> StateDirectories::Open(Env* env,
                                                                         std::string root) {
  RETURN_IF_ERROR(env->CreateDirs(root));
  std::unique_ptr<StateDirectories> directories(new StateDirectories(env, std::move(root)));
  RETURN_IF_ERROR(directories->LoadControlFile());
  return directories;
}

absl::Status StateDirectories::LoadControlFile() {
  const std::string path = absl::StrCat(root_, "/", kStateControlFile);
  const auto file = env_->Open(path);
  if (absl::IsNotFound(file.status())) {
    // The control file is always written before the second directory is used.
    ASSIGN_OR_RETURN(const bool is_second_dir_empty, IsEmpty(1));
    if (!is_second_dir_empty)
      RETURN_IF_ERROR(RepairControlFile(/*second_copy=*/"", /*read_error=*/absl::OkStatus()));
  } else if (!file.ok()) {
    return file.status();
  } else {
    ASSIGN_OR_RETURN(const uint64_t size, (*file)->Size());
    const absl::StatusOr<std::string> read = (*file)->ReadAt(0, size);
    if (!read.ok() && !IsDeviceError(read.status())) return read.status();
    const std::string bytes = read.value_or("");
    const auto body = Unseal(path, kControlFileMagic, bytes);
    if (absl::IsFailedPrecondition(body.status())) return body.status();
    if (!body.ok()) {
      RETURN_IF_ERROR(RepairControlFile(bytes.substr(bytes.size() / 2), read.status()));
    } else if (!Decode(*body, active_index_, incoming_)) {
      return ControlFileError("damaged");
    } else if (bytes != Encode(active_index_, incoming_)) {  // The second copy is damaged.
      was_repaired_ = WriteControlFile(active_index_, incoming_).ok();
    }
  }
  // Clean up after an interrupted installation. A failure here is harmless: the leftover files only
  // waste disk space until BeginDownload() deletes them.
  if (!incoming_) RemoveDirectory(env_, incoming_dir()).IgnoreError();
  return absl::OkStatus();
}

absl::StatusOr<bool> StateDirectories::IsEmpty(size_t index) const {
  const auto names = env_->List(Path(index));
  if (absl::IsNotFound(names.status())) return true;
  if (!names.ok()) return names.status();
  return names->empty();
}

absl::Status StateDirectories::RepairControlFile(absl::string_view second_copy,
                                                 const absl::Status& read_error) {
  const auto body = Unseal(kStateControlFile, kControlFileMagic, second_copy);
  if (!body.ok() || !Decode(*body, active_index_, incoming_)) {
    // A snapshot is only ever received next to an open state, so a sole directory is the active
    // one.
    ASSIGN_OR_RETURN(const bool is_first_empty, IsEmpty(0));
    ASSIGN_OR_RETURN(const bool is_second_empty, IsEmpty(1));
    if (!is_first_empty && !is_second_empty)
      return read_error.ok() ? ControlFileError("missing or damaged") : read_error;
    // The read may succeed later, so even an empty first directory makes the guess too uncertain.
    if (!read_error.ok() && !is_second_empty && !absl::IsNotFound(env_->List(Path(0)).status()))
      return read_error;
    active_index_ = is_second_empty ? 0 : 1;
    incoming_.reset();
  }
  was_repaired_ = true;
  return WriteControlFile(active_index_, incoming_);
}

absl::Status StateDirectories::ControlFileError(absl::string_view problem) const {
  return absl::DataLossError(
      absl::StrCat(root_, "/", kStateControlFile, " is ", problem,
                   ", so the active state directory is unknown; if ",
                   "the other members are healthy, remove this file and the directories ", Path(0),
                   " and ", Path(1), ", then restart to fetch the state from a peer"));
}

std::string StateDirectories::Path(size_t index) const {
  return absl::StrCat(root_, "/", kStateDirs[index]);
}

std::string StateDirectories::active_dir() const {
  return Path(active_index_);
}

std::string StateDirectories::incoming_dir() const {
  return Path(1 - active_index_);
}

absl::Status StateDirectories::BeginDownload(const SnapshotDescriptor& snapshot) {
  const bool is_same_snapshot = incoming_ && incoming_->descriptor == snapshot;
  if (!is_same_snapshot) RETURN_IF_ERROR(Discard());
  RETURN_IF_ERROR(env_->CreateDirs(incoming_dir()));
  if (is_same_snapshot && !incoming_->complete) return absl::OkStatus();
  // The old files must not reappear after a crash. A value log file from another snapshot can have
  // the expected name, size and record checksums.
  RETURN_IF_ERROR(env_->SyncDir(incoming_dir()));
  return WriteControlFile(active_index_, IncomingSnapshot{snapshot, false});
}

absl::Status StateDirectories::MarkComplete() {
  SYNOD_CHECK(incoming_);
  return WriteControlFile(active_index_, IncomingSnapshot{incoming_->descriptor, true});
}

absl::Status StateDirectories::Install() {
  SYNOD_CHECK(incoming_ && incoming_->complete);
  RETURN_IF_ERROR(WriteControlFile(1 - active_index_, std::nullopt));
  RemoveDirectory(env_, incoming_dir()).IgnoreError();  // Retried by the next Open().
  return absl::OkStatus();
}

absl::Status StateDirectories::Discard() {
  // Update the control file first, so that a partially deleted snapshot is never seen as complete.
  if (incoming_) RETURN_IF_ERROR(WriteControlFile(active_index_, std::nullopt));
  return RemoveDirectory(env_, incoming_dir());
}

absl::Status StateDirectories::WriteControlFile(size_t active_index,
                                                std::optional<IncomingSnapshot> incoming) {
  RETURN_IF_ERROR(WriteDurably(env_, root_, kStateControlFile, Encode(active_index, incoming)));
  active_index_ = active_index;
  incoming_ = std::move(incoming);
  return absl::OkStatus();
}

IncomingAction ChooseIncomingAction(const std::optional<IncomingSnapshot>& incoming,
                                    ClusterId cluster, Slot applied_slot) {
  if (!incoming) return IncomingAction::kNone;
  const SnapshotDescriptor& snapshot = incoming->descriptor;
  if (snapshot.cluster != cluster || snapshot.slot <= applied_slot) return IncomingAction::kDiscard;
  return incoming->complete ? IncomingAction::kInstall : IncomingAction::kResume;
}

}  // namespace synod::storage
