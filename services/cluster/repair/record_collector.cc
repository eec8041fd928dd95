#include "services/cluster/repair/record_collector.h"

#include <variant>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "services/cluster/repair/log_search.h"

namespace synod::cluster {
namespace {

constexpr absl::Duration kRecordPageTimeout = absl::Seconds(20);
constexpr size_t kMaxLoggedKeyBytes = 64 << 20;
constexpr size_t kLoggedKeyOverheadBytes = 96;

std::string DescribeNextRecord(const kv::RecordCursor& cursor) {
  const absl::string_view key = absl::ClippedSubstr(cursor.next_key, 1, /*n=*/256);
  if (cursor.next_key[0] == kv::kMetaSection)
    return absl::StrCat("the metadata of slot ", cursor.applied.value());
  if (cursor.next_key[0] == kv::kKeySection)
    return absl::StrCat("the keys from \"", absl::CHexEscape(key), "\" on");
  return absl::StrCat("the history from revision ", cursor.next_change().revision, " on");
}

}  // namespace

absl::StatusOr<kv::RecordPage> RecordCollector::Read(kv::RecordCursor cursor) {
  peer_status_ = absl::OkStatus();
  for (const bool accepts_lost_value : {false, true}) {
    cursor.accepts_lost_value = accepts_lost_value;
    std::optional<kv::RecordPage> page = ReadFromCurrentStates(cursor);
    for (const NodeId peer : peers_) {
      if (!page && cursor.next_key[0] != kv::kChangeSection)
        page = ReadFromLaggingPeer(peer, cursor);
    }
    if (page) return *std::move(page);
    if (!peer_status_.ok()) return absl::UnavailableError(peer_status_.message());
  }
  return absl::DataLossError("no reachable member can read " + DescribeNextRecord(cursor));
}

std::optional<kv::RecordPage> RecordCollector::Fetch(NodeId peer, const kv::RecordCursor& cursor) {
  absl::StatusOr<RecordCopy> copy = fetch_(peer, cursor, kRecordPageTimeout);
  peer_status_.Update(copy.status());
  if (!copy.ok() || copy->page.next_key <= cursor.next_key) return std::nullopt;
  return std::move(copy->page);
}

std::optional<kv::RecordPage> RecordCollector::ReadFromCurrentStates(
    const kv::RecordCursor& cursor) {
  if (auto page = view_->ReadRecords(cursor, kRecordPageBytes); page.next_key > cursor.next_key)
    return page;
  for (const NodeId peer : peers_) {
    if (auto page = Fetch(peer, cursor)) return page;
  }
  return std::nullopt;
}

std::optional<kv::RecordPage> RecordCollector::ReadFromLaggingPeer(NodeId peer,
                                                                   kv::RecordCursor cursor) {
  cursor.scope = kv::RecordCursor::Scope::kUnprovenPage;
  std::optional<kv::RecordPage> page = Fetch(peer, cursor);
  if (!page) return std::nullopt;
  if (cursor.next_key[0] == kv::kMetaSection) {
    page = view_->UpdateMetadata(cursor, *std::move(page), kRecordPageBytes);
  } else {
    auto& [slot, writes] = writes_[peer];
    if (std::exchange(slot, page->applied) != page->applied) writes = ReadWritesAfter(slot);
    if (!writes) return std::nullopt;
    UpdateKeys(cursor, *writes, &*page);
  }
  if (page->next_key <= cursor.next_key) return std::nullopt;
  return page;
}

void RecordCollector::UpdateKeys(const kv::RecordCursor& cursor, const LoggedWrites& writes,
                                 kv::RecordPage* page) {
  // Every key that can exist in the page's range. A record is unset if it may be outdated.
  std::map<std::string, std::optional<std::string>> candidates;
  for (auto& [key, bytes] : std::exchange(page->records, {})) {
    kv::NewestRecord record;
    const bool may_be_deleted = !kv::DecodeNewest(bytes, &record) ||
                                writes.deleted_keys.Contains(absl::ClippedSubstr(key, 1)) ||
                                writes.revoked_leases.contains(record.version.lease);
    candidates[key] = may_be_deleted ? std::nullopt : std::optional(std::move(bytes));
  }
  for (auto it = writes.put_keys.lower_bound(cursor.next_key.substr(1));
       it != writes.put_keys.end(); ++it) {
    const std::string key = char{kv::kKeySection} + *it;
    if (key >= page->next_key) break;
    candidates[key].reset();
  }

  kv::RecordCursor lookup = cursor;
  lookup.scope = kv::RecordCursor::Scope::kOneKey;
  size_t added_bytes = 0;
  for (auto& [key, bytes] : candidates) {
    if (bytes) {
      page->records.emplace_back(key, *std::move(bytes));
      continue;
    }
    lookup.next_key = key;
    lookup.accepts_lost_value &= key == cursor.next_key;
    auto current = added_bytes < kRecordPageBytes ? ReadFromCurrentStates(lookup) : std::nullopt;
    if (!current) {
      page->next_key = key;
      break;
    }
    for (auto& record : current->records)
      added_bytes += page->records.emplace_back(std::move(record)).second.size();
  }
}

std::optional<RecordCollector::LoggedWrites> RecordCollector::ReadWritesAfter(Slot slot) const {
  static_assert(std::variant_size_v<kv::Request> == 15, "handle a new request if it changes keys");
  LoggedWrites writes;
  size_t bytes = 0;
  const auto add_put = [&](const kv::PutRequest& put) {
    if (writes.put_keys.insert(put.key).second) bytes += kLoggedKeyOverheadBytes + put.key.size();
  };
  const auto add_delete = [&](const kv::DeleteRangeRequest& request) {
    writes.deleted_keys.Add(kv::SpanOf({request.key, request.range_end}));
    bytes += kLoggedKeyOverheadBytes + 2 * request.key.size() + request.range_end.size();
  };
  const auto add = [&](paxos::CommandId, const kv::Command& command) {
    VisitOperations<kv::PutRequest>(command.request, add_put);
    VisitOperations<kv::DeleteRangeRequest>(command.request, add_delete);
    const auto* revocation = std::get_if<kv::LeaseRevokeRequest>(&command.request);
    if (revocation != nullptr && revocation->id != 0) writes.revoked_leases.insert(revocation->id);
    // Imports and purges need no entry, because a peer that lacks one of them supplies no keys.
    const int64_t ended_lease = ShardCommandOf(command.request).end_lease().grant().lease();
    if (ended_lease != 0) writes.revoked_leases.insert(ended_lease);
  };
  // As for catch-up requests, the log holds the chosen value of an applied slot or none.
  for (slot = slot.next(); slot <= view_->applied(); slot = slot.next()) {
    if (!VisitCommands(log_, slot, add) || bytes > kMaxLoggedKeyBytes) return std::nullopt;
  }
  return writes;
}

}  // namespace synod::cluster
