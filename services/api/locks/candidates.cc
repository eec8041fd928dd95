#include "services/api/locks/candidates.h"

#include <utility>

#include "absl/strings/str_cat.h"

namespace synod::api {
namespace {

Candidate FirstKeyValue(kv::ReadResult<kv::RangeResponse> result) {
  if (result.error != kv::Error::kNone) return {result.error, {}};
  if (result.response.kvs.empty()) return {};
  return {kv::Error::kNone, std::move(result.response.kvs.front())};
}

}  // namespace

Candidates::Candidates(absl::string_view name)
    : begin(absl::StrCat(name, "/")), end(absl::StrCat(name, "0")) {  // '0' is '/' + 1.
}

kv::RequiredAccess Candidates::RequiredAccess() const {
  return kv::RequiredAccessFor(kv::RangeRequest{.key = begin, .range_end = end});
}

std::string Candidates::KeyOf(int64_t lease) const {
  // Match Go's %x, which prints negative numbers with a sign rather than in two's complement.
  if (lease < 0) return absl::StrCat(begin, "-", absl::Hex(-static_cast<uint64_t>(lease)));
  return absl::StrCat(begin, absl::Hex(lease));
}

Candidate FindHolder(const kv::ReadView& view, const Candidates& candidates,
                     kv::ReadLimits limits) {
  const Candidate oldest = FirstKeyValue(view.Range({.key = candidates.begin,
                                                     .range_end = candidates.end,
                                                     .limit = 1,
                                                     .sort_order = kv::SortOrder::kAscend,
                                                     .sort_target = kv::SortTarget::kCreate,
                                                     .keys_only = true},
                                                    limits));
  if (!oldest.response.has_value()) return oldest;
  return FirstKeyValue(view.Range({.key = oldest.response->key}, limits));
}

kv::ReadResult<QueuePosition> FindQueuePosition(const kv::ReadView& view,
                                                const Candidates& candidates,
                                                const kv::KeyValue& own, kv::ReadLimits limits) {
  const Candidate current = FirstKeyValue(view.Range({.key = own.key, .keys_only = true}, limits));
  if (current.error != kv::Error::kNone) return {current.error, {}};
  Candidate predecessor = FirstKeyValue(view.Range({.key = candidates.begin,
                                                    .range_end = candidates.end,
                                                    .limit = 1,
                                                    .sort_order = kv::SortOrder::kDescend,
                                                    .sort_target = kv::SortTarget::kCreate,
                                                    .keys_only = true,
                                                    .max_create_revision = own.create_revision - 1},
                                                   limits));
  const bool exists = current.response && current.response->create_revision == own.create_revision;
  return {predecessor.error, {exists, std::move(predecessor.response)}};
}

kv::TxnRequest IfCreatedAt(kv::Revision created, const std::string& key, kv::Operation operation) {
  kv::TxnRequest txn;
  txn.compare.push_back({.target = kv::CompareTarget::kCreate, .key = key, .number = created});
  txn.success.push_back(std::move(operation));
  return txn;
}

}  // namespace synod::api
