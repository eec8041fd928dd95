// A simple, independent reference model of etcd's key-value semantics, used to check the state
// machine. It keeps every version, including compacted versions, and uses no storage engine or
// encoding.
//
// The model supports the requests that the simulator's clients send: puts, range deletions,
// transactions with single-key comparisons, compactions, leases, and ranges without filters or
// sorting. It also supports the lease commands that leaders propose.
#ifndef SYNOD_TESTS_SIM_CHECKS_KV_MODEL_H_
#define SYNOD_TESTS_SIM_CHECKS_KV_MODEL_H_

#include <cstdint>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "common/base/ids.h"
#include "services/kv/command/command.h"
#include "services/kv/model/types.h"
#include "tests/support/model/request_id_model.h"

namespace synod::sim {

class KvModel {
 public:
  KvModel() : KvModel(kv::DedupLimits()) {}
  explicit KvModel(const kv::DedupLimits& limits) : request_ids_(limits) {}

  kv::Result Apply(const kv::Request& request, const kv::CommandHeader& header = {});

  // Returns the error, if any, for a read at `read_revision`. Zero means the latest revision.
  kv::Error CheckRevision(kv::Revision read_revision) const;

  // Returns the range as of `read_revision`, which may be compacted but must not be a future
  // revision.
  kv::RangeResponse Range(const kv::RangeRequest& request, kv::Revision read_revision) const;

  kv::Revision revision() const { return revision_; }
  kv::Revision compact_revision() const { return compact_revision_; }

  // Returns a hash of the state. Different states have different digests with high probability.
  uint64_t digest() const { return digest_; }

 private:
  // Copies of a model share existing versions, because the linearizer copies the model at every
  // search step.
  struct Version {
    kv::KeyValue kv;  // Version 0 marks a tombstone.
    std::shared_ptr<const Version> previous_version;
  };
  using LatestVersions = std::vector<std::shared_ptr<const Version>>;

  // Returns the position of `key`, or its insertion point.
  LatestVersions::const_iterator Seek(const std::string& key) const;

  // Returns the newest version at or below `read_revision`, or null if the key does not exist at
  // that revision.
  const kv::KeyValue* Find(const std::string& key, kv::Revision read_revision) const;
  static const kv::KeyValue* Find(const Version* newest, kv::Revision read_revision);
  std::vector<const kv::KeyValue*> FindAll(const std::string& key, const std::string& range_end,
                                           kv::Revision read_revision) const;
  bool Evaluate(const kv::Compare& compare) const;

  // These methods write at revision_ + 1. Apply() advances `revision_` after the whole request.
  kv::PutResponse Put(const kv::PutRequest& request);
  kv::DeleteRangeResponse Delete(const kv::DeleteRangeRequest& request);
  kv::TxnResponse Txn(const kv::TxnRequest& request);
  kv::Error Compact(kv::Revision revision);
  void ApplyLeaseRequest(const kv::Request& request, const kv::CommandHeader& header,
                         kv::Result& result);
  int64_t RevokeLease(int64_t id);  // Returns the number of deleted keys.

  void AddVersion(kv::KeyValue kv);

  LatestVersions keys_;  // Newest version of every key ever written, sorted by key.
  uint64_t digest_ = 0;
  kv::Revision revision_ = 1;
  kv::Revision compact_revision_ = -1;
  bool request_modified_keys_ = false;
  std::map<int64_t, int64_t> leases_;  // Grant numbers by lease ID.
  int64_t last_grant_number_ = 0;
  kv::RequestIdModel request_ids_;
  std::pair<uint64_t, NodeId> lease_ballot_;  // Ballot of the leader that owns the leases.
};

// Serializes the client-visible fields of a result, so that equal results yield equal bytes.
std::string SerializeForComparison(const kv::Result& result);
std::string SerializeForComparison(const kv::RangeResponse& response);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_KV_MODEL_H_
