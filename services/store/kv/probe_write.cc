#include "services/store/kv/probe_write.h"

#include <utility>
#include <variant>

#include "common/base/status_macros.h"
#include "services/store/kv/lease/leases.h"
#include "services/store/kv/shard/shard_record.h"

namespace synod::kv {
namespace {

class WriteProbe {
 public:
  WriteProbe(const Versions& versions, RevisionBounds bounds, std::string* key)
      : versions_(versions), bounds_(bounds), key_(*key) {}

  absl::Status operator()(const PutRequest& put) const {
    RETURN_IF_ERROR(Read({put.key, {}}));
    return put.lease == 0 ? absl::OkStatus() : ReadLease(versions_, put.lease).status();
  }

  absl::Status operator()(const DeleteRangeRequest& request) const {
    const KeyRange range{request.key, request.range_end};
    RETURN_IF_ERROR(Read(range));
    const Span span = SpanOf(range);
    // Unlike a lookup, the scan of a delete also reads the tables that have older versions.
    if (range.range_end.empty()) return Scan(span);
    // Scan the buckets at both ends, because a bulk delete splits them.
    RETURN_IF_ERROR(Scan(versions_.buckets().SpanAt(span.lower)));
    return span.upper.empty() ? absl::OkStatus() : Scan(versions_.buckets().SpanAt(span.upper));
  }

  absl::Status operator()(const RangeRequest& range) const {
    const bool is_historical = range.revision > 0 && range.revision < bounds_.revision &&
                               range.revision >= bounds_.compact_revision;
    return Read({range.key, range.range_end},
                is_historical ? ReadBoundAfter(range.revision) : kNewest);
  }

  absl::Status operator()(const TxnRequest& txn) const {
    for (const Compare& compare : txn.compare) {
      RETURN_IF_ERROR(Read({compare.key, compare.range_end}));
    }
    for (const auto* branch : {&txn.success, &txn.failure}) {
      for (const Operation& operation : *branch) RETURN_IF_ERROR(std::visit(*this, operation));
    }
    return absl::OkStatus();
  }

  absl::Status operator()(const LeaseGrantRequest& grant) const {
    return ReadLease(versions_, grant.id).status();
  }

  absl::Status operator()(const LeaseRevokeRequest& revocation) const {
    absl::Status read_status;
    RETURN_IF_ERROR(WalkLeaseKeys(versions_, revocation.id, [&](absl::string_view key) {
      read_status = Read({key, {}});
      return read_status.ok();
    }));
    return read_status;
  }

  absl::Status operator()(const ShardRequest& request) const {
    shardpb::Command command;
    if (!command.ParseFromString(request.command)) return absl::OkStatus();
    for (const shardpb::Import::Key& imported : command.import_page().keys())
      RETURN_IF_ERROR(Read({imported.key(), {}}));
    if (command.has_purge()) {
      key_ = command.purge().prefix();
      const Span span = Intersect(SpanOfPrefix(key_), {"", command.purge().end_key()});
      if (!span.empty()) return Scan(span);
    }
    if (!command.has_end_lease()) return absl::OkStatus();
    absl::Status read_status;
    const auto read = [&](absl::string_view key) {
      read_status = Read({key, {}});
      return read_status.ok();
    };
    const shardpb::Grant& grant = command.end_lease().grant();
    RETURN_IF_ERROR(WalkGrantIndex(versions_, {grant.lease(), grant.grant_id()}, {},
                                   KeyAccess::kWritable, read));
    return read_status;
  }

  absl::Status operator()(const StandbyRequest& request) const {
    for (const MirroredChange& change : request.changes) RETURN_IF_ERROR((*this)(change.put));
    return absl::OkStatus();
  }

  // The other requests read no keys.
  template <class T>
  absl::Status operator()(const T&) const {
    return absl::OkStatus();
  }

 private:
  absl::Status Read(KeyRange range, ReadBound read_bound = kNewest) const {
    key_ = std::string(range.key);
    return WalkLiveKeys(versions_, range, {.read_bound = read_bound},
                        [](absl::string_view, const Version&) { return true; });
  }

  absl::Status Scan(const Span& span) const {
    return versions_.WalkNewest(span.lower, span.upper,
                                [](absl::string_view, absl::string_view) { return true; });
  }

  const Versions& versions_;
  const RevisionBounds bounds_;
  std::string& key_;
};

}  // namespace

Error ProbeWrite(const ReadView& view, const Request& request, IsCancelled is_cancelled,
                 std::string* failed_key) {
  std::string key;
  const Error error = view.ReadVersions({is_cancelled}, [&](const Versions& versions) {
    return std::visit(WriteProbe(versions, view.bounds(), &key), request);
  });
  if (failed_key != nullptr) *failed_key = std::move(key);
  return error;
}

}  // namespace synod::kv
