#include "services/api/locks/candidates.h"

#include <algorithm>
#include <utility>
#include <variant>

#include "absl/strings/str_cat.h"

namespace synod::api {
namespace {

CandidateResult FirstKeyValue(kv::ReadResult<kv::RangeResponse> result) {
  if (!result) return std::unexpected(result.error());
  if (result->kvs.empty()) return std::nullopt;
  return std::move(result->kvs.front());
}

}  // namespace

CandidateRange::CandidateRange(absl::string_view name)
    : begin(absl::StrCat(name, "/")), end(absl::StrCat(name, "0")) {  // '0' follows '/' in ASCII.
}

kv::RequiredAccess CandidateRange::RequiredAccess() const {
  return kv::RequiredAccessFor(kv::RangeRequest{.key = begin, .range_end = end});
}

std::string CandidateRange::KeyForLease(int64_t lease) const {
  // Match Go's %x, which prints negative numbers with a sign rather than in two's complement.
  if (lease < 0) return absl::StrCat(begin, "-", absl::Hex(-static_cast<uint64_t>(lease)));
  return absl::StrCat(begin, absl::Hex(lease));
}

CandidateResult FindHolder(const kv::ReadView& view, const CandidateRange& candidates,
                           kv::ReadLimits limits, kv::Revision revision) {
  const CandidateResult oldest = FirstKeyValue(view.Range({.key = candidates.begin,
                                                           .range_end = candidates.end,
                                                           .limit = 1,
                                                           .revision = revision,
                                                           .sort_order = kv::SortOrder::kAscend,
                                                           .sort_target = kv::SortTarget::kCreate,
                                                           .keys_only = true},
                                                          limits));
  if (!oldest || !oldest->has_value()) return oldest;
  return FirstKeyValue(view.Range({.key = (*oldest)->key, .revision = revision}, limits));
}

kv::ReadResult<QueuePosition> FindQueuePosition(const kv::ReadView& view,
                                                const CandidateRange& candidates,
                                                const kv::KeyValue& own_key,
                                                kv::ReadLimits limits) {
  const CandidateResult own_key_result =
      FirstKeyValue(view.Range({.key = own_key.key, .keys_only = true}, limits));
  if (!own_key_result) return std::unexpected(own_key_result.error());
  CandidateResult predecessor =
      FirstKeyValue(view.Range({.key = candidates.begin,
                                .range_end = candidates.end,
                                .limit = 1,
                                .sort_order = kv::SortOrder::kDescend,
                                .sort_target = kv::SortTarget::kCreate,
                                .keys_only = true,
                                .max_create_revision = own_key.create_revision - 1},
                               limits));
  if (!predecessor) return std::unexpected(predecessor.error());
  const std::optional<kv::KeyValue>& found = *own_key_result;
  return QueuePosition{found && found->create_revision == own_key.create_revision,
                       *std::move(predecessor)};
}

kv::TxnRequest TxnIfCreatedAt(kv::Revision expected_revision, const std::string& key,
                              kv::Operation operation) {
  kv::TxnRequest txn;
  txn.compare.push_back(
      {.target = kv::CompareTarget::kCreate, .key = key, .number = expected_revision});
  txn.success.push_back(std::move(operation));
  return txn;
}

// A balancer builds an equivalent transaction (balancer/cluster/requests/queued_key.h). Keep the
// two in sync.
kv::TxnRequest TxnToWithdraw(const kv::KeyValue& own_key) {
  kv::TxnRequest txn;
  txn.compare.push_back(
      {.target = kv::CompareTarget::kMod, .key = own_key.key, .number = own_key.mod_revision});
  kv::DeleteRangeRequest delete_key{.key = own_key.key};
  if (own_key.create_revision != own_key.mod_revision) {
    const CandidateRange candidates(own_key.key.substr(0, own_key.key.rfind('/')));
    // Delete the key only if some other key is older. Any older key will do, because the
    // predecessor may be withdrawing at the same time.
    kv::TxnRequest unless_first;
    unless_first.compare.push_back({.result = kv::CompareResult::kGreater,
                                    .target = kv::CompareTarget::kCreate,
                                    .key = candidates.begin,
                                    .range_end = candidates.end,
                                    .number = own_key.create_revision - 1});
    unless_first.failure.emplace_back(std::move(delete_key));
    txn.success.emplace_back(std::move(unless_first));
  } else {
    txn.success.emplace_back(std::move(delete_key));
  }
  return txn;
}

bool MayAdoptKey(const kv::TxnRequest& txn) {
  if (txn.compare.size() != 1 || txn.success.empty() || txn.failure.empty()) return false;
  const kv::Compare& compare = txn.compare.front();
  const auto* create = std::get_if<kv::PutRequest>(&txn.success.front());
  const auto* read = std::get_if<kv::RangeRequest>(&txn.failure.front());
  const bool creates_or_reads_key =
      compare.target == kv::CompareTarget::kCreate && compare.result == kv::CompareResult::kEqual &&
      compare.number == 0 && compare.range_end.empty() && create != nullptr &&
      create->key == compare.key && read != nullptr && read->key == compare.key;
  if (!creates_or_reads_key || create->lease == 0) return false;

  const CandidateRange candidates(compare.key.substr(0, compare.key.rfind('/')));
  const auto is_read = [](const kv::Operation& operation) {
    return std::holds_alternative<kv::RangeRequest>(operation);
  };
  return compare.key == candidates.KeyForLease(create->lease) &&
         std::ranges::all_of(txn.failure, is_read);
}

void ProtectAdoptedKey(kv::TxnRequest& txn) {
  txn.failure.emplace_back(
      kv::PutRequest{.key = txn.compare.front().key, .ignore_value = true, .ignore_lease = true});
}

}  // namespace synod::api
