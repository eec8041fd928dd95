#include "services/api/locks/candidates.h"

#include <utility>

#include "absl/strings/str_cat.h"

namespace synod::api {
namespace {

Candidate First(kv::ReadResult<kv::RangeResponse> result) {
  if (result.error != kv::Error::kNone) return {result.error, {}};
  if (result.response.kvs.empty()) return {};
  return {kv::Error::kNone, std::move(result.response.kvs.front())};
}

}  // namespace

Candidates::Candidates(absl::string_view name)
    : begin(absl::StrCat(name, "/")), end(absl::StrCat(name, "0")) {  // '0' comes after '/'
}

kv::Access Candidates::Needs() const {
  return kv::AccessOf(kv::RangeRequest{.key = begin, .range_end = end});
}

std::string Candidates::KeyOf(int64_t lease) const {
  // As Go prints it, which knows no two's complement.
  if (lease < 0) return absl::StrCat(begin, "-", absl::Hex(-static_cast<uint64_t>(lease)));
  return absl::StrCat(begin, absl::Hex(lease));
}

Candidate FindHolder(const kv::ReadView& view, const Candidates& of, kv::ReadLimits limits) {
  const Candidate oldest = First(view.Range({.key = of.begin,
                                             .range_end = of.end,
                                             .limit = 1,
                                             .sort_order = kv::SortOrder::kAscend,
                                             .sort_target = kv::SortTarget::kCreate,
                                             .keys_only = true},
                                            limits));
  if (!oldest.response.has_value()) return oldest;
  return First(view.Range({.key = oldest.response->key}, limits));
}

kv::ReadResult<Standing> FindStanding(const kv::ReadView& view, const Candidates& among,
                                      const kv::KeyValue& own, kv::ReadLimits limits) {
  const Candidate now = First(view.Range({.key = own.key, .keys_only = true}, limits));
  if (now.error != kv::Error::kNone) return {now.error, {}};
  Candidate before = First(view.Range({.key = among.begin,
                                       .range_end = among.end,
                                       .limit = 1,
                                       .sort_order = kv::SortOrder::kDescend,
                                       .sort_target = kv::SortTarget::kCreate,
                                       .keys_only = true,
                                       .max_create_revision = own.create_revision - 1},
                                      limits));
  const bool there = now.response && now.response->create_revision == own.create_revision;
  return {before.error, {there, std::move(before.response)}};
}

kv::TxnRequest IfCreatedAt(kv::Revision created, const std::string& key, kv::Operation operation) {
  kv::TxnRequest txn;
  txn.compare.push_back({.target = kv::CompareTarget::kCreate, .key = key, .number = created});
  txn.success.push_back(std::move(operation));
  return txn;
}

}  // namespace synod::api
