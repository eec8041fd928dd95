// Reads an untrusted bbolt file. Every offset and length is validated before use, and the cost of a
// traversal is bounded by the file size.
//
// Methods return InvalidArgument if the file is not a bbolt file, and DataLoss if it is corrupt.
// The DataLoss message gives the location of the corruption. Errors from the ReadAtFunction are
// returned unchanged.
//
// Thread-safe if the ReadAtFunction is thread-safe.
#ifndef SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_BOLT_FILE_H_
#define SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_BOLT_FILE_H_

#include <cstddef>
#include <cstdint>
#include <functional>
#include <map>
#include <string>

#include "absl/functional/function_ref.h"
#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/store/etcd_snapshot/bolt_page.h"

namespace synod::etcd_snapshot {

class BoltFile {
 public:
  // Reads the requested number of bytes at `offset`. Returns fewer only at the end of the file.
  using ReadAtFunction = std::function<absl::StatusOr<std::string>(uint64_t offset, size_t bytes)>;

  // `file_bytes` is the size of the file.
  static absl::StatusOr<BoltFile> Open(ReadAtFunction read, uint64_t file_bytes);

  // Returns a map whose keys are the bucket names that Walk() accepts. The values are opaque.
  const std::map<std::string, std::string>& buckets() const { return buckets_; }

  // Walk() visits the records of a bucket in key order and stops if `visit` returns an error. A
  // missing bucket is treated as empty.
  using Visitor = absl::FunctionRef<absl::Status(absl::string_view key, absl::string_view value)>;
  absl::Status Walk(const std::string& bucket, Visitor visit) const;

  // Returns the total size of all pages.
  uint64_t bytes() const { return meta_.page_count * meta_.page_bytes; }

 private:
  struct WalkState;

  BoltFile(ReadAtFunction read, const Meta& meta) : read_(std::move(read)), meta_(meta) {}

  // The result points into `state.buffer`.
  absl::StatusOr<absl::string_view> ReadPage(uint64_t id, WalkState& state) const;
  // Returns fewer than `bytes` only at the end of the file.
  absl::StatusOr<absl::string_view> ReadAhead(uint64_t offset, size_t bytes,
                                              WalkState& state) const;
  absl::Status WalkPage(uint64_t id, int depth, WalkState& state) const;
  absl::Status WalkElements(absl::string_view page, uint64_t id, int depth, WalkState& state) const;
  absl::Status WalkTree(absl::string_view bucket, WalkState& state) const;

  ReadAtFunction read_;
  Meta meta_;  // The contents of the file's meta page (see bolt_page.h).
  std::map<std::string, std::string> buckets_;
};

}  // namespace synod::etcd_snapshot

#endif  // SYNOD_SERVICES_STORE_ETCD_SNAPSHOT_BOLT_FILE_H_
