#include "services/kv/dedup/table.h"

#include <algorithm>
#include <optional>
#include <utility>
#include <vector>

#include "services/kv/dedup/request_id.h"
#include "services/kv/dedup/response_codec.h"
#include "services/kv/dedup/session.h"

namespace synod::kv {

DedupTable::DedupTable(WriteSet& writes, State& state, const DedupLimits& limits)
    : writes_(writes),
      state_(state),
      limits_(limits),
      reader_(writes),
      large_responses_(reader_, writes, limits.max_total_large_response_bytes) {}

void DedupTable::InitRestored(WriteSet& writes, Revision revision) {
  writes.PutMeta(kDedupTotalsKey, EncodeRecord(DedupTotals{.restore_horizon = revision - 1}));
}

absl::Status DedupTable::Record(const Command& command, Result& result) {
  const CommandHeader& header = command.header;
  if (!header.session && result.error != Error::kNone) return absl::OkStatus();
  return Update(header.principal.user, [&](DedupAccount& account) {
    header.session ? AddToSession(account, command, result)
                   : AddRequestId(account, command, result);
  });
}

absl::StatusOr<int64_t> DedupTable::OpenSession(absl::string_view user, int64_t secret) {
  int64_t id = 0;
  const absl::Status status = Update(user, [&](DedupAccount& account) {
    if (account.sessions >= limits_.max_sessions_per_principal) EvictLruSession(account);
    id = ++totals_.counter;
    writes_.PutMeta(SessionKey(account.number, id),
                    EncodeRecord(SessionRecord{.secret = secret, .last_use = id}));
    ++account.sessions;
    ++account.session_entries;
  });
  if (!status.ok()) return status;
  return id;
}

absl::Status DedupTable::RemoveUser(absl::string_view user) {
  if (!reader_.GetBytes(AccountKey(user))) return reader_.status();
  return Update(user, [](DedupAccount& account) { account.deleted = true; });
}

absl::Status DedupTable::Update(absl::string_view user,
                                absl::FunctionRef<void(DedupAccount&)> change) {
  totals_ = reader_.Get<DedupTotals>(kDedupTotalsKey).value_or(DedupTotals());
  std::string key = AccountKey(user);
  DedupAccount account = reader_.Get<DedupAccount>(key).value_or(DedupAccount());
  if (account.number == 0) account.number = ++totals_.counter;
  const int64_t entries_before = account.entries();
  change(account);
  if (account.deleted) writes_.EraseMeta(std::exchange(key, DeletedAccountKey(account.number)));
  SaveAccount(key, std::move(account), entries_before);
  // An update adds at most one entry, and an eviction removes at least one.
  if (totals_.entries > limits_.max_entries && totals_.evictable_accounts > 0) {
    EvictFromLargestAccount();
  }
  writes_.PutMeta(kDedupTotalsKey, EncodeRecord(totals_));
  return reader_.status();
}

void DedupTable::SaveAccount(const std::string& key, DedupAccount account, int64_t entries_before) {
  totals_.entries += account.entries() - entries_before;
  if (account.evictable) --totals_.evictable_accounts;
  // Only the account of a deleted user is ever erased. Other accounts must retain their horizon.
  if (account.deleted && account.entries() == 0) return writes_.EraseMeta(key);
  account.evictable =
      account.deleted || std::max(account.id_entries, account.session_entries) >=
                             limits_.guaranteed_entries + limits_.eviction_batch_size;
  if (account.evictable) ++totals_.evictable_accounts;
  writes_.PutMeta(key, EncodeRecord(account));
}

void DedupTable::AddRequestId(DedupAccount& account, const Command& command, Result& result) {
  const RequestId id = ParseRequestId(command.header.request_id).value_or(RequestId());
  if (account.last_revision != state_.revision) account.ids_at_last_revision = 0;
  if (id.revision == state_.revision &&
      ++account.ids_at_last_revision >= limits_.guaranteed_entries / 2) {
    // The write changed no key. Otherwise the store revision would be above the ID's revision.
    state_.last_empty_revision = ++state_.revision;
    result.revision = state_.revision;
    account.ids_at_last_revision = 0;
  }
  account.last_revision = state_.revision;
  if (!command.header.principal.user.empty()) totals_.last_user_revision = state_.revision;
  writes_.PutMeta(RequestIdKey(account.number, id), MakeEntry(account, command, result));
  ++account.id_entries;
}

void DedupTable::AddToSession(DedupAccount& account, const Command& command, const Result& result) {
  const SessionWrite& write = *command.header.session;
  const std::string key = SessionKey(account.number, write.session);
  std::optional<SessionRecord> session = reader_.Get<SessionRecord>(key);
  // The command itself may have removed the session, by deleting its user or opening another one.
  if (!session) return;
  session->ReleaseBelow(write.first_incomplete_sequence, [&](absl::string_view entry) {
    ReleaseEntry(key, entry);
    --account.session_entries;
  });
  session->Add(write.sequence, MakeEntry(account, command, result));
  ++account.session_entries;
  session->last_use = ++totals_.counter;
  writes_.PutMeta(key, EncodeRecord(*session));
}

std::string DedupTable::MakeEntry(const DedupAccount& account, const Command& command,
                                  const Result& result) {
  DedupEntry entry{.fingerprint = Fingerprint(command.request),
                   .error = static_cast<int64_t>(result.error),
                   .revision = result.revision};
  if (result.error != Error::kNone) return EncodeRecord(entry);
  std::string response = EncodeResponse(result.response);
  if (response.size() <= limits_.max_inline_response_bytes) {
    entry.response = std::move(response);
  } else if (response.size() <= limits_.max_response_bytes) {
    // The share affects only the eviction order, so a retry may map to a different share.
    const uint8_t client = command.header.principal.user.empty() ? command.header.client_hash : 0;
    entry.response_key = large_responses_.Add(account.number << 8 | client, std::move(response));
  }
  return EncodeRecord(entry);
}

void DedupTable::ReleaseEntry(absl::string_view key, absl::string_view entry) {
  const std::optional<DedupEntry> decoded = reader_.Decode<DedupEntry>(key, entry);
  if (decoded && !decoded->response_key.empty()) large_responses_.Erase(decoded->response_key);
}

void DedupTable::EvictFromLargestAccount() {
  std::string victim_key;
  DedupAccount victim;
  reader_.Walk(kAccountPrefix, "", [&](absl::string_view key, absl::string_view bytes) {
    DedupAccount account = reader_.Decode<DedupAccount>(key, bytes).value_or(DedupAccount());
    if (account.evictable && account.entries() > victim.entries()) {
      victim_key = std::string(key);
      victim = std::move(account);
    }
    return !victim.deleted;
  });
  if (victim_key.empty()) return reader_.MarkCorrupt(kDedupTotalsKey);
  const int64_t entries_before = victim.entries();
  victim.id_entries >= victim.session_entries ? EvictOldestRequestIds(victim)
                                              : EvictLruSession(victim);
  SaveAccount(victim_key, std::move(victim), entries_before);
}

void DedupTable::EvictOldestRequestIds(DedupAccount& account) {
  // New IDs are above the horizon, so they sort after last_evicted. Starting there skips the
  // engine's tombstones.
  std::vector<std::pair<std::string, std::string>> evicted;
  reader_.Walk(RequestIdPrefix(account.number), account.last_evicted,
               [&](absl::string_view key, absl::string_view entry) {
                 evicted.emplace_back(std::string(key), std::string(entry));
                 return std::ssize(evicted) < limits_.eviction_batch_size;
               });
  if (evicted.empty()) return reader_.MarkCorrupt(RequestIdPrefix(account.number));
  for (const auto& [key, entry] : evicted) {
    ReleaseEntry(key, entry);
    writes_.EraseMeta(key);
  }
  account.id_entries -= std::ssize(evicted);
  account.last_evicted = evicted.back().first;
  account.horizon = RevisionOfRequestIdKey(account.last_evicted);
}

void DedupTable::EvictLruSession(DedupAccount& account) {
  std::string victim_key;
  std::optional<SessionRecord> victim;
  reader_.Walk(SessionPrefix(account.number), "",
               [&](absl::string_view key, absl::string_view bytes) {
                 std::optional<SessionRecord> session = reader_.Decode<SessionRecord>(key, bytes);
                 if (session && (!victim || session->last_use < victim->last_use)) {
                   victim_key = std::string(key);
                   victim = std::move(session);
                 }
                 return true;
               });
  if (!victim) return reader_.MarkCorrupt(SessionPrefix(account.number));
  victim->ForEach([&](int64_t, absl::string_view entry) {
    ReleaseEntry(victim_key, entry);
    --account.session_entries;
  });
  writes_.EraseMeta(victim_key);
  --account.sessions;
  --account.session_entries;
}

}  // namespace synod::kv
