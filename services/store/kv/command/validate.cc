#include "services/store/kv/command/validate.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "absl/container/flat_hash_set.h"
#include "absl/strings/string_view.h"
#include "services/store/kv/command/command.h"
#include "services/store/kv/model/key_range.h"

namespace synod::kv {
namespace {

// The keys that one branch of a transaction may put or delete. Nested transactions are included.
class WriteFootprint {
 public:
  // As in etcd, `range_end` is taken literally. "\0" does not mean "to the end of the key space"
  // here, so an open-ended delete does not overlap any put.
  void AddDelete(const DeleteRangeRequest& request) {
    bytes_ += kEntryBytes + request.key.size() + request.range_end.size();
    deleted_keys_.Add(
        Span{request.key, request.range_end.empty() ? request.key + '\0' : request.range_end});
  }

  // Returns false if the branch already puts or deletes the key.
  bool AddPut(absl::string_view key) {
    bytes_ += kEntryBytes + key.size();
    return !deleted_keys_.Contains(key) && put_keys_.insert(key).second;
  }

  // Adds the writes of both branches of a nested transaction. Returns false if any of their puts
  // overlaps an earlier write. The two branches may put the same key, because only one of them
  // runs.
  bool AddNested(WriteFootprint success, WriteFootprint failure) {
    success.Merge(std::move(failure));
    for (const absl::string_view key : success.put_keys_) {
      if (deleted_keys_.Contains(key)) return false;
    }
    // The union is smaller than the sum exactly if both sets have a key in common.
    const size_t put_count = put_keys_.size() + success.put_keys_.size();
    Merge(std::move(success));
    return put_keys_.size() == put_count;
  }

 private:
  static constexpr size_t kEntryBytes = 128;  // assumed overhead of a key or range

  // Copies the smaller footprint, so that a key is not copied again at every level of nesting.
  void Merge(WriteFootprint other) {
    if (other.bytes_ > bytes_) std::swap(*this, other);
    bytes_ += other.bytes_;
    put_keys_.insert(other.put_keys_.begin(), other.put_keys_.end());
    deleted_keys_.Add(other.deleted_keys_);
  }

  size_t bytes_ = 0;                                 // estimates the cost of a copy
  absl::flat_hash_set<absl::string_view> put_keys_;  // points into the request
  KeySet deleted_keys_;
};

// Returns true if `branch` puts a key twice, or both puts and deletes a key. Like etcd, this
// function first visits the branch's own deletes, then its nested transactions, and then its own
// puts. The order determines which transactions are rejected. For example, if one nested
// transaction puts a key and a later one deletes it, the branch is accepted. If the delete comes
// first, the branch is rejected.
bool HasOverlappingWrites(const std::vector<Operation>& branch, WriteFootprint* footprint) {
  for (const Operation& operation : branch) {
    if (const auto* request = std::get_if<DeleteRangeRequest>(&operation)) {
      footprint->AddDelete(*request);
    }
  }
  for (const Operation& operation : branch) {
    const auto* nested = std::get_if<TxnRequest>(&operation);
    if (nested == nullptr) continue;
    WriteFootprint success;
    WriteFootprint failure;
    if (HasOverlappingWrites(nested->success, &success) ||
        HasOverlappingWrites(nested->failure, &failure))
      return true;
    if (!footprint->AddNested(std::move(success), std::move(failure))) return true;
  }
  for (const Operation& operation : branch) {
    const auto* request = std::get_if<PutRequest>(&operation);
    if (request != nullptr && !footprint->AddPut(request->key)) return true;
  }
  return false;
}

bool HasOverlappingWrites(const std::vector<Operation>& branch) {
  WriteFootprint footprint;
  return HasOverlappingWrites(branch, &footprint);
}

Error CheckFields(const TxnRequest& request, int max_ops, int depth);

// Validates one operation of a transaction at `depth`. If the operation is a nested transaction,
// `max_ops` limits its size.
struct OperationChecker {
  int max_ops;
  int depth;

  Error operator()(const TxnRequest& nested) const {
    return CheckFields(nested, max_ops, depth + 1);
  }
  template <class Leaf>
  Error operator()(const Leaf& leaf) const {
    return Validate(leaf);
  }
};

// Recursively checks the limits and fields of a transaction. As in etcd, the caller checks for
// overlapping writes only after these checks have passed.
Error CheckFields(const TxnRequest& request, int max_ops, int depth) {
  const size_t max_list_size =
      std::max({request.compare.size(), request.success.size(), request.failure.size()});
  if (max_ops < 0 || max_list_size > static_cast<size_t>(max_ops)) return Error::kTooManyOps;
  if (depth > kMaxTxnDepth) return Error::kTooManyOps;
  for (const Compare& compare : request.compare) {
    if (compare.key.empty()) return Error::kEmptyKey;
  }
  const OperationChecker check{max_ops - static_cast<int>(max_list_size), depth};
  for (const auto* branch : {&request.success, &request.failure}) {
    for (const Operation& operation : *branch) {
      const Error error = std::visit(check, operation);
      if (error != Error::kNone) return error;
    }
  }
  return Error::kNone;
}

// Returns true if the transaction contains no writes and `predicate` holds for every compare and
// range in both branches, at any depth.
template <class Predicate>
bool HasOnlyReads(const TxnRequest& request, const Predicate& predicate) {
  if (!std::all_of(request.compare.begin(), request.compare.end(), predicate)) return false;
  for (const auto* branch : {&request.success, &request.failure}) {
    for (const Operation& operation : *branch) {
      if (const auto* range = std::get_if<RangeRequest>(&operation)) {
        if (!predicate(*range)) return false;
      } else if (const auto* nested = std::get_if<TxnRequest>(&operation)) {
        if (!HasOnlyReads(*nested, predicate)) return false;
      } else {
        return false;
      }
    }
  }
  return true;
}

struct MaxPutKeyVisitor {
  size_t operator()(const PutRequest& put) const { return put.key.size(); }
  size_t operator()(const TxnRequest& txn) const {
    size_t max_bytes = 0;
    for (const auto* branch : {&txn.success, &txn.failure}) {
      for (const Operation& operation : *branch)
        max_bytes = std::max(max_bytes, std::visit(*this, operation));
    }
    return max_bytes;
  }
  size_t operator()(const StandbyRequest& request) const {
    size_t max_bytes = 0;
    for (const MirroredChange& change : request.changes) {
      if (change.version != 0) max_bytes = std::max(max_bytes, change.put.key.size());
    }
    return max_bytes;
  }
  template <class Other>
  size_t operator()(const Other&) const {
    return 0;
  }
};

}  // namespace

Error Validate(const RangeRequest& request) {
  if (request.key.empty()) return Error::kEmptyKey;
  if (request.sort_order > SortOrder::kDescend) return Error::kInvalidSortOption;
  if (request.sort_target > SortTarget::kValue) return Error::kInvalidSortOption;
  return Error::kNone;
}

Error Validate(const PutRequest& request) {
  if (request.key.empty()) return Error::kEmptyKey;
  if (request.ignore_value && !request.value.empty()) return Error::kValueProvided;
  if (request.ignore_lease && request.lease != 0) return Error::kLeaseProvided;
  return Error::kNone;
}

Error Validate(const DeleteRangeRequest& request) {
  return request.key.empty() ? Error::kEmptyKey : Error::kNone;
}

Error Validate(const TxnRequest& request, int max_ops) {
  const Error error = CheckFields(request, max_ops, 1);
  if (error != Error::kNone) return error;
  const bool overlaps =
      HasOverlappingWrites(request.success) || HasOverlappingWrites(request.failure);
  return overlaps ? Error::kDuplicateKey : Error::kNone;
}

bool IsReadOnly(const TxnRequest& request) {
  return HasOnlyReads(request, [](const auto&) { return true; });
}

bool IsSerializable(const TxnRequest& request) {
  struct SerializablePredicate {
    bool operator()(const Compare&) const { return true; }
    bool operator()(const RangeRequest& range) const { return range.serializable; }
  };
  return HasOnlyReads(request, SerializablePredicate());
}

bool IsPointRead(const RangeRequest& request) {
  return request.range_end.empty();
}

bool IsPointRead(const TxnRequest& request) {
  constexpr int kMaxLookups = 8;
  int lookup_count = 0;
  return HasOnlyReads(request, [&](const auto& read) {
    return read.range_end.empty() && ++lookup_count <= kMaxLookups;
  });
}

size_t MaxPutKeyBytes(const Request& request) {
  return std::visit(MaxPutKeyVisitor(), request);
}

}  // namespace synod::kv
