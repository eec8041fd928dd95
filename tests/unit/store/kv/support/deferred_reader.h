// Completes a response as the member that responds to the client would.
#ifndef SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_DEFERRED_READER_H_
#define SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_DEFERRED_READER_H_

#include <algorithm>
#include <variant>

#include "services/store/kv/read_view.h"

namespace synod::kv {

// Executes the deferred reads of a transaction. Returns false if one of them is compacted.
struct DeferredReader {
  bool operator()(TxnResponse& txn) const {
    return std::ranges::all_of(txn.responses,
                               [this](auto& nested) { return std::visit(*this, nested); });
  }
  bool operator()(auto& response) const {
    if (response.deferred == nullptr) return true;
    const auto range = view.Range(*response.deferred);
    if (range) Fill(*range, response);
    return range || range.error() != Error::kCompacted;
  }
  static void Fill(const RangeResponse& range, RangeResponse& out) { out = range; }
  static void Fill(const RangeResponse& range, PutResponse& out) { out.prev_kv = range.kvs.at(0); }
  static void Fill(const RangeResponse& range, DeleteRangeResponse& out) {
    out.prev_kvs = range.kvs;
  }

  const ReadView& view;
};

}  // namespace synod::kv

#endif  // SYNOD_TESTS_UNIT_STORE_KV_SUPPORT_DEFERRED_READER_H_
