// Defines how the deduplication table is stored in the storage engine's metadata column family.
// Internal to this directory. See table.h for the terms "account" and "horizon", and
// docs/internals/storage.md for the layout. Numbers in keys are big-endian, so that keys sort
// numerically.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_STORE_KV_DEDUP_RECORDS_H_
#define SYNOD_SERVICES_STORE_KV_DEDUP_RECORDS_H_

#include <cstdint>
#include <optional>
#include <string>
#include <utility>

#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "services/store/kv/command/field_codec.h"
#include "services/store/kv/dedup/request_id.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/mvcc/versions.h"

namespace synod::kv {

inline constexpr char kDedupTotalsKey[] = "kv.dedup.totals";

struct DedupTotals {
  int64_t counter = 0;  // source of account numbers and session IDs
  int64_t entries = 0;  // sum over all accounts
  int64_t evictable_account_count = 0;
  Revision restore_horizon = 0;     // lower bound on each account's horizon; set by a restore
  Revision last_user_revision = 0;  // highest last_revision among authenticated users

  static void Fields(auto& codec, auto& totals) {
    codec.Number(totals.counter);
    codec.Number(totals.entries);
    codec.Number(totals.evictable_account_count);
    codec.Number(totals.restore_horizon);
    codec.Number(totals.last_user_revision);
  }
};

// The usage and eviction state of one principal.
struct DedupAccount {
  int64_t number = 0;      // appears in the keys of the account's entries
  int64_t id_entries = 0;  // one per stored request ID
  int64_t session_count = 0;
  int64_t session_entries = 0;       // one per session, plus one per reserved slot
  Revision horizon = 0;              // highest revision of any evicted request ID
  std::string last_evicted_key{};    // where the next eviction of request IDs starts
  Revision last_revision = 0;        // store revision after the last write with a request ID
  int64_t ids_at_last_revision = 0;  // number of IDs whose revision is last_revision
  bool deleted = false;              // the user no longer exists
  bool evictable = false;            // counted in DedupTotals::evictable_account_count

  int64_t entries() const { return id_entries + session_entries; }

  static void Fields(auto& codec, auto& account) {
    codec.Number(account.number);
    codec.Number(account.id_entries);
    codec.Number(account.session_count);
    codec.Number(account.session_entries);
    codec.Number(account.horizon);
    codec.Bytes(account.last_evicted_key);
    codec.Number(account.last_revision);
    codec.Number(account.ids_at_last_revision);
    codec.Bool(account.deleted);
    codec.Bool(account.evictable);
  }
};

// The stored outcome of one write that has a request ID or belongs to a session.
struct DedupEntry {
  std::string fingerprint{};  // hash of the request; see request_id.h
  int64_t error = 0;          // numeric value of an Error
  Revision revision = 0;
  // At most one of the next two fields is set. Both are empty if the response was too large.
  std::string response{};      // result of EncodeResponse()
  std::string response_key{};  // see large_responses.h

  static void Fields(auto& codec, auto& entry) {
    codec.Bytes(entry.fingerprint);
    ResultFields(codec, entry);
  }
  static void ResultFields(auto& codec, auto& entry) {
    codec.Number(entry.error);
    codec.Number(entry.revision);
    codec.Bytes(entry.response);
    codec.Bytes(entry.response_key);
  }
};

// The account keys of deleted users sort before all other account keys.
inline constexpr char kAccountPrefix[] = "kv.dedup.account.";
std::string DeletedAccountKey(int64_t account);
// The anonymous principal's name is empty, so its key is a prefix of every user's account key.
std::string AccountKey(absl::string_view user);

std::string RequestIdPrefix(int64_t account);
std::string RequestIdKey(int64_t account, const RequestId& id);

std::string SessionPrefix(int64_t account);
std::string SessionKey(int64_t account, int64_t session);

// Returns `prefix` followed by the 8-byte big-endian encoding of `number`.
std::string NumberedKey(absl::string_view prefix, int64_t number);
// Returns the number that follows `prefix` in `key`.
int64_t NumberInKey(absl::string_view prefix, absl::string_view key);

template <class Record>
std::string EncodeRecord(const Record& record, size_t expected_bytes = 63) {
  FieldWriter<void> writer(expected_bytes);
  Record::Fields(writer, record);
  return std::move(writer).Finish();
}

// Reads records and remembers the first failure, so that an operation needs to check status() only
// once, at the end. A record that cannot be read is treated as absent.
class RecordReader {
 public:
  // `versions` must outlive the reader.
  explicit RecordReader(const Versions& versions) : versions_(versions) {}

  std::optional<std::string> GetBytes(absl::string_view key);

  template <class Record>
  std::optional<Record> Get(absl::string_view key) {
    const std::optional<std::string> bytes = GetBytes(key);
    return bytes ? Decode<Record>(key, *bytes) : std::nullopt;
  }

  // `key` is used only in the error message.
  template <class Record>
  std::optional<Record> Decode(absl::string_view key, absl::string_view bytes) {
    FieldReader<void> reader(bytes, /*max_depth=*/0);
    Record record;
    Record::Fields(reader, record);
    if (reader.done()) return record;
    MarkCorrupt(key);
    return std::nullopt;
  }

  // Visits the records whose keys start with `prefix`, in key order, until `visit` returns false.
  // Starts at `start_key` if that is not empty. Nothing may be written during the walk.
  void Walk(absl::string_view prefix, absl::string_view start_key, Versions::BytesVisitor visit);

  void MarkCorrupt(absl::string_view key);
  const absl::Status& status() const { return status_; }

 private:
  const Versions& versions_;
  absl::Status status_;
};

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_DEDUP_RECORDS_H_
