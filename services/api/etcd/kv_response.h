// Encodes a response of the KV service whose key-value pairs have yet to be read. A gRPC message
// starts with its length, so the pairs are first sized from the index. The first few MiB are
// encoded in that same pass, which completes most responses.
//
// Thread safety: used by one thread at a time.
#ifndef SYNOD_SERVICES_API_ETCD_KV_RESPONSE_H_
#define SYNOD_SERVICES_API_ETCD_KV_RESPONSE_H_

#include <list>
#include <string>

#include "absl/types/span.h"
#include "etcd/kv.pb.h"
#include "services/api/call/piecewise_response.h"
#include "services/store/kv/model/types.h"
#include "services/store/kv/read_view.h"

namespace synod::api {

class KvResponse final : public PiecewiseResponse {
 public:
  // `reads` has an entry for each range, put and delete response in the message, in order.
  struct Source {
    const kv::ReadView& view;
    kv::ReadLimits limits;  // The limit on bytes applies to sorting.
    absl::Span<const kv::DeferredRead> reads;
    // If true, the first pass encodes only one piece, because a slow client would hold all of it.
    bool saves_memory = false;
  };

  // Lays out `message` with the results of the reads. Must be called once, before any other method.
  // Returns the error of a read, or kResponseTooLarge if exceeds_grpc_limit().
  template <class Message>
  kv::Error Plan(const Message& message, Source source) {
    Add(message, source);
    return FinishPlan();
  }
  bool exceeds_grpc_limit() const;
  // Returns the sum of the `count` fields that the reads have added to range responses.
  int64_t key_count() const { return key_count_; }

  size_t remaining_bytes() const override { return remaining_bytes_; }
  size_t memory_bytes() const override;
  kv::ReadResult<std::string> NextPiece(const kv::ReadView& view, bool is_original_view) override;
  absl::string_view lost_key() const override;

 private:
  // Encoded bytes, followed by the cursor's remaining pairs as field number `field`.
  struct Segment {
    std::string bytes{};
    kv::RangeCursor cursor{};
    int field = 0;
  };

  void Add(const etcdserverpb::RangeResponse& message, Source& source);
  void Add(const etcdserverpb::RangeStreamResponse& message, Source& source);
  void Add(const etcdserverpb::PutResponse& message, Source& source);
  void Add(const etcdserverpb::DeleteRangeResponse& message, Source& source);
  void Add(const etcdserverpb::TxnResponse& message, Source& source);
  // Adds the pairs of the source's next read, and returns the other fields of its result.
  kv::RangeResponse AddPairs(int field, Source& source);
  void AddBytes(const std::string& bytes);
  // Returns the last segment, after starting a new one if it ends with unread pairs.
  Segment& OpenSegment();
  kv::Error FinishPlan();

  std::list<Segment> segments_;
  size_t remaining_bytes_ = 0;
  size_t max_pair_bytes_ = 0;  // Covers the pairs that Plan() did not encode.
  int64_t key_count_ = 0;
  kv::Error error_ = kv::Error::kNone;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_ETCD_KV_RESPONSE_H_
