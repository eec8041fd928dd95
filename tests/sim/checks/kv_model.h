// etcd's key-value semantics written down a second time, as plainly as possible: the state
// machine's dumb twin. Keeps every version for ever, also those that a compaction has made
// unreadable; no engine, no encoding.
//
// Covers what the simulator's clients send: put, delete range, transactions of these with compares
// on one key, compactions, leases, ranges without filters or sorting; and what leaders decide about
// leases.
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
#include "services/kv/types.h"
#include "tests/sim/checks/request_id_model.h"

namespace synod::sim {

class KvModel {
 public:
  KvModel() : KvModel(kv::DedupLimits()) {}
  explicit KvModel(const kv::DedupLimits& limits) : request_ids_(limits) {}

  kv::Result Apply(const kv::Request& request, const kv::CommandHeader& header = {});

  // Why a range at this revision is refused now; 0 is the newest.
  kv::Error CheckRevision(kv::Revision at) const;

  // As of `at`, which is a revision that has been; compacted or not.
  kv::RangeResponse Range(const kv::RangeRequest& request, kv::Revision at) const;

  kv::Revision revision() const { return revision_; }
  kv::Revision compact_revision() const { return compact_revision_; }

  // Equal states have equal ones; different states, but for luck, have not.
  uint64_t digest() const { return digest_; }

 private:
  // Models that were copied share what was written before: the linearizer copies them for each step
  // that it tries.
  struct Version {
    kv::KeyValue kv;  // of version 0 when it says that the key was deleted
    std::shared_ptr<const Version> older;
  };
  using LatestVersions = std::vector<std::shared_ptr<const Version>>;

  // Where the key is, or would be.
  LatestVersions::const_iterator Seek(const std::string& key) const;

  // The newest version at or below `at`; null when the key does not exist then.
  const kv::KeyValue* Find(const std::string& key, kv::Revision at) const;
  static const kv::KeyValue* Find(const Version* newest, kv::Revision at);
  std::vector<const kv::KeyValue*> FindAll(const std::string& key, const std::string& range_end,
                                           kv::Revision at) const;
  bool Evaluate(const kv::Compare& compare) const;

  // Write at revision_ + 1; `revision_` moves when the whole request is done.
  kv::PutResponse Put(const kv::PutRequest& request);
  kv::DeleteRangeResponse Delete(const kv::DeleteRangeRequest& request);
  kv::TxnResponse Txn(const kv::TxnRequest& request);
  kv::Error Compact(kv::Revision revision);
  void ApplyLeaseRequest(const kv::Request& request, const kv::CommandHeader& header,
                         kv::Result& result);
  int64_t RevokeLease(int64_t id);  // the number of its keys

  void Add(kv::KeyValue kv);

  LatestVersions keys_;  // the newest version of every key that ever was, by key
  uint64_t digest_ = 0;
  kv::Revision revision_ = 1;
  kv::Revision compact_revision_ = -1;  // of compaction
  bool wrote_ = false;
  std::map<int64_t, int64_t> leases_;  // grant numbers by lease ID
  int64_t grants_ = 0;
  RequestIdModel request_ids_;
  std::pair<uint64_t, NodeId> lease_ballot_;  // of the leader that has them
};

// Everything a client sees of an answer, as bytes: equal answers, equal bytes.
std::string SerializeForComparison(const kv::Result& result);
std::string SerializeForComparison(const kv::RangeResponse& response);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_KV_MODEL_H_
