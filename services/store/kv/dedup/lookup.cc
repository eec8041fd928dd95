#include "services/store/kv/dedup/lookup.h"

#include <algorithm>
#include <string>
#include <utility>
#include <vector>

#include "common/base/status_macros.h"
#include "services/store/kv/auth/access.h"
#include "services/store/kv/dedup/request_id.h"
#include "services/store/kv/dedup/response_codec.h"

namespace synod::kv {
namespace {

class RetryLookup {  // An account is one principal's part of the table (see table.h).
 public:
  RetryLookup(RecordReader& reader, const Command& command, Revision revision)
      : reader_(reader), command_(command), revision_(revision) {}

  std::optional<RetryResult> FindByRequestId() {
    const std::optional<RequestId> id = ParseRequestId(command_.header.request_id);
    if (!id) return Reject(Error::kRequestIdTooOld);
    if (id->revision > revision_) return Reject(Error::kFutureRevision);
    const auto totals = reader_.Get<DedupTotals>(kDedupTotalsKey).value_or(DedupTotals());
    Revision horizon = totals.restore_horizon;  // IDs up to this revision may have been evicted
    if (const auto account = reader_.Get<DedupAccount>(AccountKey(user()))) {
      if (const auto entry = FindEntry(*account, *id)) return ReplayIfSameRequest(*entry);
      horizon = std::max(horizon, account->horizon);
    }
    // Search the accounts of other principals too. If one of them holds a different request with
    // the same ID, that is not a conflict, because the request may have come from another client.
    for (const DedupAccount& account : AccountsBeforeAuthChange(totals, *id)) {
      const std::optional<DedupEntry> entry = FindEntry(account, *id);
      if (entry && entry->fingerprint == Fingerprint(command_.request)) return Replay(*entry);
      horizon = std::max(horizon, account.horizon);
    }
    if (id->revision <= horizon) return Reject(Error::kRequestIdTooOld);
    return std::nullopt;
  }

  std::optional<SessionRecord> ReadSession() {
    const auto account = reader_.Get<DedupAccount>(AccountKey(user()));
    if (!account) return std::nullopt;
    return reader_.Get<SessionRecord>(
        SessionKey(account->number, command_.header.session->session));
  }

  std::optional<RetryResult> FindInSession(const SessionRecord* session) {
    const SessionWrite& write = *command_.header.session;
    if (session == nullptr || session->secret != write.secret) {
      return Reject(Error::kSessionNotFound);
    }
    if (write.sequence <
        std::max(session->first_incomplete_sequence, write.first_incomplete_sequence)) {
      return Reject(Error::kRequestIdTooOld);
    }
    if (write.slot() >= session->slots.size()) return std::nullopt;
    const SessionSlot& slot = session->slots[write.slot()];
    if (!slot.in_use || write.sequence > slot.sequence) return std::nullopt;
    return write.sequence == slot.sequence ? Replay(slot.entry) : Reject(Error::kRequestIdTooOld);
  }

  RetryResult Reject(Error error) const {
    return {.result = {.error = error, .response = {}, .revision = revision_}};
  }

 private:
  const std::string& user() const { return command_.header.principal.user; }

  std::optional<DedupEntry> FindEntry(const DedupAccount& account, const RequestId& id) {
    if (id.revision > account.last_revision) return std::nullopt;
    return reader_.Get<DedupEntry>(RequestIdKey(account.number, id));
  }

  // Returns the other accounts that may hold the entry for `id`. If authentication was enabled or
  // disabled between two attempts, the first attempt was recorded under another principal.
  std::vector<DedupAccount> AccountsBeforeAuthChange(const DedupTotals& totals,
                                                     const RequestId& id) {
    const std::string anonymous_key = AccountKey("");
    std::vector<DedupAccount> accounts;
    if (!user().empty()) {
      if (auto account = reader_.Get<DedupAccount>(anonymous_key)) accounts.push_back(*account);
    } else if (id.revision <= totals.last_user_revision) {
      reader_.Walk(anonymous_key, anonymous_key + '\0',
                   [&](absl::string_view key, absl::string_view bytes) {
                     if (auto account = reader_.Decode<DedupAccount>(key, bytes))
                       accounts.push_back(*account);
                     return true;
                   });
    }
    return accounts;
  }

  RetryResult ReplayIfSameRequest(const DedupEntry& entry) {
    const bool is_same_request = entry.fingerprint == Fingerprint(command_.request);
    return is_same_request ? Replay(entry) : Reject(Error::kRequestIdInUse);
  }

  RetryResult Replay(const DedupEntry& entry) {  // Returns the stored result without re-executing.
    RetryResult retry{.result = {.error = static_cast<Error>(entry.error),
                                 .response = {},
                                 .revision = entry.revision,
                                 .is_duplicate = true}};
    if (retry.result.error != Error::kNone) return retry;
    std::string bytes = entry.response;
    if (!entry.response_key.empty()) {
      bytes = reader_.GetBytes(entry.response_key).value_or("");
      retry.large_response_bytes = bytes.size();
    }
    if (bytes.empty()) {
      retry.result.error = Error::kResponseNotStored;
    } else if (std::optional<Response> response = DecodeResponseFor(command_.request, bytes)) {
      retry.result.response = *std::move(response);
    } else if (command_.header.session) {  // The owner reused the sequence number.
      return Reject(Error::kRequestIdInUse);
    } else {
      reader_.MarkCorrupt(command_.header.request_id);
    }
    return retry;
  }

  RecordReader& reader_;
  const Command& command_;
  const Revision revision_;
};

}  // namespace

absl::StatusOr<std::optional<RetryResult>> FindResultInSession(RecordReader& reader,
                                                               const SessionRecord* session,
                                                               Revision revision,
                                                               const Command& command) {
  std::optional<RetryResult> retry = RetryLookup(reader, command, revision).FindInSession(session);
  RETURN_IF_ERROR(reader.status());
  return retry;
}

absl::StatusOr<std::optional<RetryResult>> FindRetryResult(const Versions& versions,
                                                           const AuthStore& auth, Revision revision,
                                                           const Command& command) {
  const CommandHeader& header = command.header;
  RecordReader reader(versions);
  RetryLookup lookup(reader, command, revision);
  if (header.session) {
    const std::optional<SessionRecord> session = lookup.ReadSession();
    return FindResultInSession(reader, session ? &*session : nullptr, revision, command);
  }
  std::optional<RetryResult> retry = lookup.FindByRequestId();
  RETURN_IF_ERROR(reader.status());
  if (!retry || !auth.enabled()) return retry;
  ASSIGN_OR_RETURN(
      const Error auth_error,
      CheckAccess(auth, header.principal, RequiredAccessFor(command.request), versions));
  if (auth_error != Error::kNone) return lookup.Reject(auth_error);
  return retry;
}

}  // namespace synod::kv
