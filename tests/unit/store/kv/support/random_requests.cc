#include "tests/unit/store/kv/support/random_requests.h"

#include <algorithm>

#include "services/store/kv/command/validate.h"

namespace synod::kv {

std::string RandomRequests::Key() {
  std::string key(1, static_cast<char>('a' + random_.Below(6)));
  if (random_.Chance(0.3)) key += static_cast<char>('a' + random_.Below(3));
  return key;
}

std::string RandomRequests::RangeEnd() {
  if (random_.Chance(0.4)) return "";
  if (random_.Chance(0.3)) return std::string(1, '\0');
  return Key();
}

Revision RandomRequests::RandomRevision(Revision current_revision) {
  if (random_.Chance(0.4)) return 0;
  if (random_.Chance(0.5))
    return std::max<Revision>(1, current_revision - static_cast<Revision>(random_.Below(12)));
  return static_cast<Revision>(random_.Below(static_cast<uint64_t>(current_revision) + 6)) - 2;
}

int64_t RandomRequests::Lease() {
  return static_cast<int64_t>(1 + random_.Below(kMaxLeaseId));
}

RangeRequest RandomRequests::Range(Revision current_revision) {
  RangeRequest range{
      .key = Key(), .range_end = RangeEnd(), .revision = RandomRevision(current_revision)};
  if (random_.Chance(0.3)) range.limit = static_cast<int64_t>(random_.Below(5)) - 1;
  if (random_.Chance(0.4)) range.sort_order = static_cast<SortOrder>(random_.Below(3));
  if (random_.Chance(0.4)) range.sort_target = static_cast<SortTarget>(random_.Below(5));
  range.keys_only = random_.Chance(0.1);
  range.count_only = random_.Chance(0.1);
  const auto revision_filter = [&] {
    return random_.Chance(0.1)
               ? static_cast<Revision>(random_.Below(static_cast<uint64_t>(current_revision) + 2))
               : 0;
  };
  range.min_mod_revision = revision_filter();
  range.max_mod_revision = revision_filter();
  range.min_create_revision = revision_filter();
  range.max_create_revision = revision_filter();
  return range;
}

PutRequest RandomRequests::Put() {
  PutRequest put{.key = Key(), .prev_kv = random_.Chance(0.3)};
  put.ignore_value = random_.Chance(0.1);
  put.ignore_lease = random_.Chance(0.1);
  if (!put.ignore_value)
    put.value = std::string(random_.Below(4), static_cast<char>('0' + random_.Below(10)));
  if (!put.ignore_lease && random_.Chance(0.3)) put.lease = Lease();
  return put;
}

DeleteRangeRequest RandomRequests::DeleteRange() {
  // Sometimes delete an open-ended range, so that entire buckets are deleted (see
  // services/store/kv/mvcc/buckets.h). A put may follow in the same transaction.
  if (random_.Chance(0.3)) {
    return {.key = random_.Chance(0.5) ? std::string(1, '\0') : Key(),
            .range_end = std::string(1, '\0'),
            .prev_kv = random_.Chance(0.1)};
  }
  return {.key = Key(), .range_end = RangeEnd(), .prev_kv = random_.Chance(0.3)};
}

Compare RandomRequests::RandomCompare(Revision current_revision) {
  Compare compare{.result = static_cast<CompareResult>(random_.Below(4)),
                  .target = static_cast<CompareTarget>(random_.Below(5)),
                  .key = Key(),
                  .range_end = random_.Chance(0.3) ? RangeEnd() : ""};
  compare.number =
      static_cast<int64_t>(compare.target == CompareTarget::kVersion
                               ? random_.Below(4)
                               : random_.Below(static_cast<uint64_t>(current_revision) + 1));
  compare.value = std::string(random_.Below(3), static_cast<char>('0' + random_.Below(10)));
  return compare;
}

Operation RandomRequests::RandomOperation(Revision current_revision, int depth, bool allow_writes) {
  if (depth < 3 && random_.Chance(0.2)) return Txn(current_revision, depth + 1, allow_writes);
  if (allow_writes && random_.Chance(0.5)) return Put();
  if (allow_writes && random_.Chance(0.4)) return DeleteRange();
  RangeRequest range = Range(current_revision);
  // Usually read the latest revision. Otherwise most transactions would fail with a revision error.
  if (random_.Chance(0.7)) range.revision = 0;
  return range;
}

TxnRequest RandomRequests::Txn(Revision current_revision, int depth, bool allow_writes) {
  TxnRequest txn;
  for (uint64_t i = random_.Below(3); i > 0; --i)
    txn.compare.push_back(RandomCompare(current_revision));
  for (auto* branch : {&txn.success, &txn.failure}) {
    for (uint64_t i = random_.Below(4); i > 0; --i) {
      branch->push_back(RandomOperation(current_revision, depth, allow_writes));
    }
  }
  return txn;
}

TxnRequest RandomRequests::ReadOnlyTxn(Revision current_revision) {
  return Txn(current_revision, 1, false);
}

// Deactivations are more frequent than activations, because an active alarm causes other commands
// to be rejected.
AlarmRequest RandomRequests::Alarm() {
  return {.action = random_.Chance(0.15) ? AlarmAction::kActivate : AlarmAction::kDeactivate,
          .alarm = {NodeId(1 + random_.Below(2)), static_cast<AlarmType>(random_.Below(3))}};
}

// Grants are more frequent than revocations, so that most puts with a lease succeed.
Request RandomRequests::LeaseChange() {
  if (random_.Chance(0.25)) return LeaseRevokeRequest{Lease()};
  return LeaseGrantRequest{.id = Lease(), .ttl = static_cast<int64_t>(random_.Below(100))};
}

Request RandomRequests::Command(Revision current_revision) {
  if (random_.Chance(0.45)) return Put();
  if (random_.Chance(0.25)) return DeleteRange();
  if (random_.Chance(0.08)) {
    return CompactRequest{.revision = RandomRevision(current_revision),
                          .physical = random_.Chance(0.5)};
  }
  if (random_.Chance(0.06)) return Alarm();
  if (random_.Chance(0.2)) return LeaseChange();
  while (true) {
    TxnRequest txn = Txn(current_revision, 1, true);
    if (Validate(txn, 128) == Error::kNone) return txn;
  }
}

}  // namespace synod::kv
