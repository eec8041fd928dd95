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

void DedupTable::InitAfterRestore(WriteSet& writes, Revision revision) {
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
    if (account.session_count >= limits_.max_sessions_per_principal) EvictLruSession(account);
    id = ++totals_.counter;
    writes_.PutMeta(SessionKey(account.number, id),
                    EncodeRecord(SessionRecord{.secret = secret, .last_use = id}));
    ++account.session_count;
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
  if (account.number == 0) account.number = ++totals_.counter;  // New account; see records.h.
  const int64_t entries_before = account.entries();
  change(account);
  if (account.deleted) writes_.EraseMeta(std::exchange(key, DeletedAccountKey(account.number)));
  SaveAccount(key, std::move(account), entries_before);
  // One eviction is enough, because an update adds at most one entry and an eviction removes at
  // least one.
  if (totals_.entries > limits_.max_entries && totals_.evictable_account_count > 0) {
    EvictFromLargestAccount();
  }
  writes_.PutMeta(kDedupTotalsKey, EncodeRecord(totals_));
  return reader_.status();
}

void DedupTable::SaveAccount(const std::string& key, DedupAccount account, int64_t entries_before) {
  totals_.entries += account.entries() - entries_before;
  if (account.evictable) --totals_.evictable_account_count;
  // An empty account is erased only if its user was deleted. Any other account must be kept,
  // because its horizon (the highest revision of any evicted request ID) is still needed to reject
  // old request IDs.
  if (account.deleted && account.entries() == 0) return writes_.EraseMeta(key);
  account.evictable =
      account.deleted || std::max(account.id_entries, account.session_entries) >=
                             limits_.guaranteed_entries + limits_.eviction_batch_size;
  if (account.evictable) ++totals_.evictable_account_count;
  writes_.PutMeta(key, EncodeRecord(account));
}

void DedupTable::AddRequestId(DedupAccount& account, const Command& command, Result& result) {
  const RequestId id = ParseRequestId(command.header.request_id).value_or(RequestId());
  if (account.last_revision != state_.revision) account.ids_at_last_revision = 0;
  if (id.revision == state_.revision &&
      ++account.ids_at_last_revision >= limits_.guaranteed_entries / 2) {
    // Too many request IDs contain the current revision, so advance the revision (invariant 2 in
    // table.h). The new revision has no key changes: if this command had changed a key, the
    // revision would already be higher than `id.revision`.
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
  // The command itself may have removed the session. For example, it may have deleted the session's
  // user, or opened a new session and thereby evicted this one.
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
    // The client hash distinguishes unauthenticated clients. A retry may have a different hash.
    // That is harmless, because the hash affects only the order in which large responses are
    // evicted (see large_responses.h).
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
  // Start at last_evicted_key to skip the tombstones that earlier evictions left in the engine. No
  // ID is missed, because new IDs are above the horizon and therefore sort after that key.
  std::vector<std::pair<std::string, std::string>> evicted_entries;
  reader_.Walk(RequestIdPrefix(account.number), account.last_evicted_key,
               [&](absl::string_view key, absl::string_view entry) {
                 evicted_entries.emplace_back(std::string(key), std::string(entry));
                 return std::ssize(evicted_entries) < limits_.eviction_batch_size;
               });
  if (evicted_entries.empty()) return reader_.MarkCorrupt(RequestIdPrefix(account.number));
  for (const auto& [key, entry] : evicted_entries) {
    ReleaseEntry(key, entry);
    writes_.EraseMeta(key);
  }
  account.id_entries -= std::ssize(evicted_entries);
  account.last_evicted_key = evicted_entries.back().first;
  account.horizon = RevisionOfRequestIdKey(account.last_evicted_key);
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
  --account.session_count;
  --account.session_entries;
}

}  // namespace synod::kv
