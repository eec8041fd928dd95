#include "services/tools/bench/revision_table.h"

#include <algorithm>
#include <optional>

#include "common/base/status_macros.h"
#include "etcd/kv.pb.h"
#include "etcd/mvcc.pb.h"

namespace synod::bench {
namespace {

constexpr int64_t kKeysPerPage = 5'000;

void RaiseTo(std::atomic<int64_t>& value, int64_t minimum) {
  int64_t current = value;
  while (current < minimum && !value.compare_exchange_weak(current, minimum)) {
  }
}

}  // namespace

RevisionTable::RevisionTable(const Dataset& dataset)
    : dataset_(dataset), revisions_(static_cast<size_t>(dataset.keys)) {}

RevisionTable::RevisionTable(const RevisionTable& other) : RevisionTable(other.dataset_) {
  for (size_t i = 0; i < revisions_.size(); ++i) revisions_[i] = other.revisions_[i].load();
  latest_ = other.latest();
}

absl::Status RevisionTable::List(const BlockingClient& client) {
  etcdserverpb::RangeRequest request;
  request.set_keys_only(true);
  const int64_t end = dataset_.first_key + dataset_.keys;
  for (int64_t first = dataset_.first_key; first < end; first += kKeysPerPage) {
    request.set_key(dataset_.KeyOf(first));
    request.set_range_end(dataset_.KeyOf(std::min(first + kKeysPerPage, end)));
    etcdserverpb::RangeResponse response;
    RETURN_IF_ERROR(client.Call(PathOf(Operation::kRange), request, &response));
    if (request.revision() == 0) request.set_revision(response.header().revision());
    for (const mvccpb::KeyValue& kv : response.kvs()) {
      if (const auto key = dataset_.NumberOf(kv.key())) Record(*key, kv.mod_revision());
    }
  }
  RaiseTo(latest_, request.revision());
  return absl::OkStatus();
}

// Responses on different connections can arrive in any order, so a revision never decreases.
void RevisionTable::Record(int64_t key, int64_t revision) {
  RaiseTo(revisions_[IndexOf(key)], revision);
  RaiseTo(latest_, revision);
}

absl::StatusOr<bool> RevisionTable::RecordUpdate(int64_t key, absl::string_view body) {
  etcdserverpb::TxnResponse response;
  if (!ParseResponse(body, &response) || response.responses_size() != 1) {
    return absl::DataLossError("malformed transaction response");
  }
  if (response.succeeded()) {
    Record(key, response.header().revision());
    return true;
  }
  const auto& kvs = response.responses(0).response_range().kvs();
  if (kvs.empty()) return absl::DataLossError("response is missing keys");
  Record(key, kvs[0].mod_revision());
  return false;
}

absl::Status RevisionTable::RecordEvent(const mvccpb::Event& event) {
  const std::optional<int64_t> key = dataset_.NumberOf(event.kv().key());
  if (!key) return absl::OkStatus();
  const int64_t revision = event.kv().mod_revision();
  const int64_t previous = Get(*key);
  const bool is_in_order = revision > previous && revision >= latest();
  Record(*key, revision);
  if (!is_in_order) return absl::DataLossError("watch event is repeated or out of order");
  if (event.prev_kv().mod_revision() == previous) return absl::OkStatus();
  return absl::DataLossError(event.has_prev_kv() ? "watch event is missing"
                                                 : "watch event has no prev_kv");
}

uint64_t RevisionTable::CountKeysBehind(const RevisionTable& other) const {
  uint64_t count = 0;
  for (size_t i = 0; i < revisions_.size(); ++i) {
    if (revisions_[i] < other.revisions_[i]) ++count;
  }
  return count;
}

}  // namespace synod::bench
