#include "services/store/kv/dedup/table.h"

#include <algorithm>
#include <vector>

#include "common/base/status_macros.h"
#include "services/store/kv/dedup/request_id.h"
#include "services/store/kv/dedup/response_codec.h"

namespace synod::kv {

DedupTable::DedupTable(WriteSet& writes, State& state, const DedupLimits& limits, DedupCache& cache)
    : writes_(writes),
      state_(state),
      limits_(limits),
      cache_(cache),
      reader_(writes),
      large_responses_(reader_, writes, limits) {}

void DedupTable::InitAfterRestore(WriteSet& writes, Revision revision) {
  writes.PutMeta(kDedupTotalsKey, EncodeRecord(DedupTotals{.restore_horizon = revision - 1}));
}

absl::StatusOr<std::optional<RetryResult>> DedupTable::Find(const AuthStore& auth,
                                                            const Command& command) {
  if (!command.header.session) return FindRetryResult(writes_, auth, state_.revision, command);
  const LoadedSession* const session = LoadSession(command.header);
  return FindResultInSession(reader_, session == nullptr ? nullptr : &session->record,
                             state_.revision, command);
}

absl::Status DedupTable::Record(const Command& command, Result& result) {
  if (command.header.session) return AddToSession(command, result);
  // A failed write has no effect, so a retry may run it again. A write whose response is unreadable
  // has been applied, and the other replicas record it as a success.
  if (result.error != Error::kNone && result.error != Error::kResponseUnreadable)
    return absl::OkStatus();
  return Update(command.header.principal.user,
                [&](DedupAccount& account) { AddRequestId(account, command, result); });
}

absl::Status DedupTable::Flush() {
  for (auto& [id, session] : sessions_) {
    if (!session.modified) continue;
    std::vector<SessionSlot>& slots = session.record.slots;
    for (SessionSlot& slot : slots) {
      if (!slot.in_use || slot.sequence >= session.record.first_incomplete_sequence) continue;
      ReleaseEntry(slot.entry);
      slot = {};
    }
    while (!slots.empty() && !slots.back().in_use) slots.pop_back();
    MarkUsed(session.account, id, session.record);
    std::string encoded =
        EncodeRecord(session.record, /*expected_bytes=*/session.encoded_bytes + 256);
    writes_.PutMeta(SessionKey(session.account, id), encoded);
    cache_.sessions.Put(id, std::move(encoded), std::move(session.record));
  }
  sessions_.clear();
  return reader_.status();
}

absl::StatusOr<int64_t> DedupTable::OpenSession(absl::string_view user, int64_t secret) {
  int64_t id = 0;
  RETURN_IF_ERROR(Update(user, [&](DedupAccount& account) {
    if (account.session_count >= limits_.max_sessions_per_principal) EvictLruSession(account);
    id = ++totals_.counter;
    SessionRecord session{.secret = secret};
    MarkUsed(account.number, id, session);
    writes_.PutMeta(SessionKey(account.number, id), EncodeRecord(session));
    ++account.session_count;
    ++account.session_entries;
  }));
  return id;
}

absl::Status DedupTable::RemoveUser(absl::string_view user) {
  if (!Flush().ok() || !reader_.GetBytes(AccountKey(user))) return reader_.status();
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
  if (account.deleted) EraseAccount(std::exchange(key, DeletedAccountKey(account.number)));
  SaveAccount(key, std::move(account), entries_before);
  while (totals_.entries > limits_.max_entries && totals_.evictable_account_count > 0 &&
         reader_.status().ok()) {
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
  if (account.deleted && account.entries() == 0) return EraseAccount(key);
  account.evictable =
      account.deleted || std::max(account.id_entries, account.session_entries) >=
                             limits_.guaranteed_entries + limits_.eviction_batch_size;
  if (account.evictable) ++totals_.evictable_account_count;
  writes_.PutMeta(key, EncodeRecord(account));
  if (!cache_.evictable_accounts) return;
  if (account.evictable) {
    (*cache_.evictable_accounts)[key] = account.entries();
  } else {
    cache_.evictable_accounts->erase(key);
  }
}

void DedupTable::EraseAccount(const std::string& key) {
  writes_.EraseMeta(key);
  if (cache_.evictable_accounts) cache_.evictable_accounts->erase(key);
}

void DedupTable::MarkUsed(int64_t account, int64_t id, SessionRecord& session) {
  const auto position = static_cast<int64_t>(state_.applied.value());
  if (const auto lru = cache_.session_lru.find(account); lru != cache_.session_lru.end()) {
    lru->second.erase({session.last_use, id});
    lru->second.emplace(position, id);
  }
  session.last_use = position;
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
  DedupEntry entry = MakeEntry(account.number, command.header, result);
  entry.fingerprint = Fingerprint(command.request);
  writes_.PutMeta(RequestIdKey(account.number, id), EncodeRecord(entry));
  ++account.id_entries;
}

DedupTable::LoadedSession* DedupTable::LoadSession(const CommandHeader& header) {
  const int64_t id = header.session->session;
  const std::string& user = header.principal.user;
  if (const auto loaded = sessions_.find(id); loaded != sessions_.end()) {
    return loaded->second.user == user ? &loaded->second : nullptr;
  }
  const auto account = reader_.Get<DedupAccount>(AccountKey(user));
  if (!account) return nullptr;
  const std::string key = SessionKey(account->number, id);
  const std::optional<std::string> encoded = reader_.GetBytes(key);
  if (!encoded) return nullptr;
  std::optional<SessionRecord> record = cache_.sessions.Take(id, *encoded);
  if (!record) record = reader_.Decode<SessionRecord>(key, *encoded);
  if (!record) return nullptr;
  return &(sessions_[id] = {user, account->number, *std::move(record), encoded->size()});
}

absl::Status DedupTable::AddToSession(const Command& command, const Result& result) {
  LoadedSession* const session = LoadSession(command.header);
  // The command itself may have removed the session. For example, it may have deleted the session's
  // user, or opened a new session and thereby evicted this one.
  if (session == nullptr) return reader_.status();

  const SessionWrite& write = *command.header.session;
  SessionRecord& record = session->record;
  session->modified = true;
  record.first_incomplete_sequence =
      std::max(record.first_incomplete_sequence, write.first_incomplete_sequence);
  if (write.slot() >= record.slots.size()) record.slots.resize(write.slot() + 1);
  SessionSlot& slot = record.slots[write.slot()];
  if (slot.in_use) ReleaseEntry(slot.entry);
  slot = {.in_use = true,
          .sequence = write.sequence,
          .entry = MakeEntry(session->account, command.header, result)};

  const int64_t new_slots = std::ssize(record.slots) - record.reserved_slots;
  if (new_slots <= 0) return reader_.status();
  record.reserved_slots += new_slots;
  return Update(command.header.principal.user,
                [new_slots](DedupAccount& account) { account.session_entries += new_slots; });
}

DedupEntry DedupTable::MakeEntry(int64_t account, const CommandHeader& header,
                                 const Result& result) {
  DedupEntry entry{.error = static_cast<int64_t>(result.error), .revision = result.revision};
  if (result.error == Error::kResponseUnreadable) {
    // The response is never replayed, but must take the same space as on the other replicas.
    entry.error = static_cast<int64_t>(Error::kResponseNotStored);
  } else if (result.error != Error::kNone) {
    return entry;
  }
  std::string response = EncodeResponse(result.response);
  if (response.size() <= limits_.max_inline_response_bytes) {
    entry.response = std::move(response);
  } else if (response.size() <= limits_.max_response_bytes) {
    // The client hash distinguishes unauthenticated clients. A retry may have a different hash.
    // That is harmless, because the hash affects only the order in which large responses are
    // evicted (see large_responses.h).
    const uint8_t client = header.principal.user.empty() ? header.client_hash : 0;
    entry.response_key = large_responses_.Add(account << 8 | client, std::move(response));
  }
  return entry;
}

void DedupTable::ReleaseEntry(const DedupEntry& entry) {
  if (!entry.response_key.empty()) large_responses_.Erase(entry.response_key);
}

void DedupTable::EvictFromLargestAccount() {
  auto& accounts = cache_.evictable_accounts;
  if (!accounts) {
    accounts.emplace();
    reader_.Walk(kAccountPrefix, "", [&](absl::string_view key, absl::string_view bytes) {
      const auto account = reader_.Decode<DedupAccount>(key, bytes);
      if (account && account->evictable) accounts->emplace(key, account->entries());
      return true;
    });
  }
  if (accounts->empty()) return reader_.MarkCorrupt(kDedupTotalsKey);
  // The accounts of deleted users sort first. Few other accounts are large enough to be evictable.
  auto selected = accounts->begin();
  if (selected->first >= AccountKey("")) {
    selected =
        std::ranges::max_element(*accounts, {}, [](const auto& entry) { return entry.second; });
  }
  const auto [key, entries_before] = *selected;
  std::optional<DedupAccount> victim = reader_.Get<DedupAccount>(key);
  if (!victim) return reader_.MarkCorrupt(key);
  if (victim->id_entries >= victim->session_entries) {
    EvictOldestRequestIds(*victim);
  } else {
    EvictLruSession(*victim);
  }
  SaveAccount(key, *std::move(victim), entries_before);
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
    ReleaseEntry(reader_.Decode<DedupEntry>(key, entry).value_or(DedupEntry()));
    writes_.EraseMeta(key);
  }
  account.id_entries -= std::ssize(evicted_entries);
  account.last_evicted_key = evicted_entries.back().first;
  account.horizon = NumberInKey(RequestIdPrefix(account.number), account.last_evicted_key);
}

void DedupTable::EvictLruSession(DedupAccount& account) {
  if (!Flush().ok()) return;
  const std::string prefix = SessionPrefix(account.number);
  auto& lru = cache_.session_lru[account.number];
  if (lru.empty()) {
    reader_.Walk(prefix, "", [&](absl::string_view key, absl::string_view bytes) {
      const auto session = reader_.Decode<SessionRecord>(key, bytes);
      if (session) lru.emplace(session->last_use, NumberInKey(prefix, key));
      return true;
    });
  }
  if (lru.empty()) return reader_.MarkCorrupt(prefix);
  const std::string victim_key = SessionKey(account.number, lru.begin()->second);
  lru.erase(lru.begin());
  if (lru.empty() && account.deleted) cache_.session_lru.erase(account.number);
  const auto victim = reader_.Get<SessionRecord>(victim_key);
  if (!victim) return reader_.MarkCorrupt(victim_key);
  for (const SessionSlot& slot : victim->slots) ReleaseEntry(slot.entry);
  writes_.EraseMeta(victim_key);
  --account.session_count;
  account.session_entries -= 1 + victim->reserved_slots;
}

}  // namespace synod::kv
