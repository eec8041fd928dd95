#include "services/tools/archive/agent/base_writer.h"

#include <string>
#include <vector>

#include "common/base/sha256.h"
#include "common/base/status_macros.h"
#include "services/tools/archive/object_io.h"

namespace synod::archive {
namespace {

// Repeating a request is much cheaper than repeating the base. DataLoss includes a new object that
// the store does not show yet.
absl::Status WithBaseRetries(absl::FunctionRef<absl::Status()> request) {
  constexpr int kMaxRequests = 5;
  absl::Status status = request();
  for (int i = 1; i < kMaxRequests && (absl::IsUnavailable(status) || absl::IsDataLoss(status));
       ++i)
    status = request();
  return status;
}

class BaseWriter {
 public:
  BaseWriter(const AgentEnvironment* environment, ClusterUuid cluster)
      : environment_(*environment),
        next_{cluster, Object::Kind::kPart, environment->NewSeriesId()} {}

  absl::Status WriteObjects(Mark history_mark) {
    const auto add = [&](kv::Revision revision, absl::string_view chunk) {
      return AddChunk(revision, chunk);
    };
    ASSIGN_OR_RETURN(const std::string cluster, environment_.source.Snapshot(add));
    if (cluster != next_.cluster.ToString()) {
      return absl::UnavailableError("the snapshot came from another cluster");
    }
    if (last_chunk_ != hash_.Finish())
      return absl::DataLossError("snapshot SHA-256 checksum mismatch");
    if (!part_.empty()) RETURN_IF_ERROR(Write(part_));
    for (const Object& part : objects_) {
      RETURN_IF_ERROR(
          WithBaseRetries([&] { return CheckObject(environment_.store, part).status(); }));
    }
    RETURN_IF_ERROR(WithBaseRetries([&] {
      const auto present = environment_.source.Changes(RollbackProbe(history_mark));
      return present.ok() && present->was_rolled_back()
                 ? absl::AbortedError("the cluster was rolled back")
                 : present.status();
    }));
    next_.kind = Object::Kind::kManifest;
    return Write(last_chunk_);
  }

  // Includes an object whose upload failed.
  const std::vector<Object>& objects() const { return objects_; }

 private:
  absl::Status AddChunk(kv::Revision revision, absl::string_view chunk) {
    if (next_.to_revision == 0) {
      next_.from_revision = next_.to_revision = revision;
      next_.first_ms = next_.last_ms = environment_.NowMillis();
    }
    hash_.Add(last_chunk_);
    last_chunk_.assign(chunk.data(), chunk.size());
    const size_t part_bytes = environment_.options.object_bytes;
    while (!chunk.empty()) {
      const absl::string_view piece = chunk.substr(0, part_bytes - part_.size());
      part_.append(piece.data(), piece.size());
      chunk.remove_prefix(piece.size());
      if (part_.size() < part_bytes) break;
      RETURN_IF_ERROR(Write(part_));
      part_.clear();
    }
    return absl::OkStatus();
  }

  absl::Status Write(absl::string_view contents) {
    next_.index = std::ssize(objects_);
    next_.bytes = std::ssize(contents);
    objects_.push_back(next_);
    return WithBaseRetries([&] {
      return WriteObject(environment_.store, next_, contents, environment_.options.recipients);
    });
  }

  const AgentEnvironment& environment_;
  Object next_;
  std::vector<Object> objects_;
  std::string part_;
  Sha256 hash_;  // Covers the chunks before `last_chunk_`.
  std::string last_chunk_;
};

}  // namespace

absl::StatusOr<Object> WriteBase(const AgentEnvironment& environment, ClusterUuid cluster,
                                 Mark history_mark) {
  BaseWriter writer(&environment, cluster);
  const absl::Status status = writer.WriteObjects(history_mark);
  const std::vector<Object>& objects = writer.objects();
  // A manifest may exist even though its upload failed, and then the base is valid. Retention
  // removes any orphans that remain.
  if (!objects.empty() && objects.back().kind != Object::Kind::kManifest)
    DeleteObjects(environment.store, objects).IgnoreError();
  RETURN_IF_ERROR(status);
  RETURN_IF_ERROR(WithBaseRetries([&] { return WriteHead(environment.store, {objects.back()}); }));
  return objects.back();
}

}  // namespace synod::archive
