// Collects the records of one state (kv/read/record_pages.h) from all members. A record comes from
// the first of these sources that has it:
//
//   1. The local state.
//   2. A peer that has reached the compaction revision or, for metadata, is at the same slot.
//   3. A peer that is further behind, if the record is unchanged since. The local log shows this
//      for a key. For metadata, which commands do not name, the newer local tables show it.
//
// Not thread-safe. Blocks on disk I/O and on peers.
#ifndef SYNOD_SERVICES_CLUSTER_REPAIR_RECORD_COLLECTOR_H_
#define SYNOD_SERVICES_CLUSTER_REPAIR_RECORD_COLLECTOR_H_

#include <cstddef>
#include <cstdint>
#include <map>
#include <memory>
#include <optional>
#include <set>
#include <string>
#include <utility>
#include <vector>

#include "absl/status/statusor.h"
#include "services/cluster/interface/value_copy.h"
#include "services/kv/read_view.h"
#include "services/storage/log/acceptor_log.h"

namespace synod::cluster {

inline constexpr size_t kRecordPageBytes = 512 << 10;

class RecordCollector {
 public:
  // `log` and `peers` must outlive the collector. `peers` may change between calls.
  RecordCollector(std::shared_ptr<const kv::ReadView> view, const storage::AcceptorLog* log,
                  const std::vector<NodeId>* peers, RecordFetcher fetch)
      : view_(std::move(view)), log_(*log), peers_(*peers), fetch_(std::move(fetch)) {}

  // Returns a page that advances `cursor`. Its first value may be lost. Returns DataLoss if no
  // source has the next record, or Unavailable if a peer that may have it has failed.
  absl::StatusOr<kv::RecordPage> Read(kv::RecordCursor cursor);

 private:
  // What a part of the log may have changed, whether or not its commands succeeded.
  struct LoggedWrites {
    std::set<std::string> put_keys;
    kv::KeySet deleted_keys;
    std::set<int64_t> revoked_leases;
  };

  std::optional<kv::RecordPage> Fetch(NodeId peer, const kv::RecordCursor& cursor);
  std::optional<kv::RecordPage> ReadFromCurrentStates(const kv::RecordCursor& cursor);
  std::optional<kv::RecordPage> ReadFromLaggingPeer(NodeId peer, kv::RecordCursor cursor);
  // Updates a lagging peer's page of keys, and ends it before a changed key that is unreadable.
  void UpdateKeys(const kv::RecordCursor& cursor, const LoggedWrites& writes, kv::RecordPage* page);
  // Returns nullopt if the log lacks a slot, or if the result would be too large.
  std::optional<LoggedWrites> ReadWritesAfter(Slot slot) const;

  const std::shared_ptr<const kv::ReadView> view_;
  const storage::AcceptorLog& log_;
  const std::vector<NodeId>& peers_;
  const RecordFetcher fetch_;
  absl::Status peer_status_;  // The first error in the current Read().
  // The last argument and result of ReadWritesAfter() for each peer.
  std::map<NodeId, std::pair<Slot, std::optional<LoggedWrites>>> writes_;
};

}  // namespace synod::cluster

#endif  // SYNOD_SERVICES_CLUSTER_REPAIR_RECORD_COLLECTOR_H_
