// The connection of `undo` to the cluster. Calls survive expired tokens, elections, moves and the
// loss of an endpoint. They give up after a minute without progress, or after --command-timeout if
// that is longer.
#ifndef SYNOD_SERVICES_TOOLS_CTL_STORE_UNDO_CLIENT_H_
#define SYNOD_SERVICES_TOOLS_CTL_STORE_UNDO_CLIENT_H_

#include <grpcpp/grpcpp.h>

#include <atomic>
#include <cstdint>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "etcd/kv.grpc.pb.h"
#include "services/store/kv/model/key_range.h"
#include "services/tools/ctl/client/retrying_client.h"
#include "services/tools/ctl/client/session.h"
#include "services/tools/ctl/client/unary_call.h"
#include "services/tools/undo/live_store.h"
#include "synod/cluster/v1/cluster.pb.h"

namespace synod::ctl {

// Thread-safe.
class UndoClient final : public undo::LiveStore {
 public:
  // `session` must outlive the client.
  explicit UndoClient(const Session* session);

  // Must be the first call. Returns the view of the cluster, or the errors of Session::Connect().
  absl::StatusOr<cluster::v1::View> Connect();

  // Returns a revision that includes all completed writes to `keys` and no later one, in every
  // shard.
  absl::StatusOr<int64_t> CurrentRevision(const kv::Span& keys);
  // Returns whether the history of `keys` has been compacted beyond `revision`.
  absl::StatusOr<bool> IsCompacted(const kv::Span& keys, int64_t revision);

  absl::StatusOr<etcdserverpb::TxnResponse> Txn(const etcdserverpb::TxnRequest& request) override;
  absl::StatusOr<bool> HasLeaseEnded(int64_t lease) override;
  absl::StatusOr<LastChange> FindLastChange(const std::string& key, int64_t max_revision) override;

  // Returns whether a unary call has failed in a way that leaves its effect unknown.
  bool had_unknown_outcome() const { return had_unknown_outcome_; }

  // Streams a span of keys in key order, and resumes after the last key if the stream
  // fails. Not thread-safe.
  class Scan {
   public:
    // If `revision` is 0, each stream reads the current keys, so a compaction does no harm.
    // `client` must outlive the scan.
    Scan(UndoClient* client, const kv::Span& keys, int64_t revision);
    ~Scan();

    // Returns the next key, which is valid until the next call, or null at the end. Returns
    // OutOfRange if the revision has been compacted.
    absl::StatusOr<const mvccpb::KeyValue*> Next();

   private:
    absl::Status ReadChunk(const std::shared_ptr<grpc::Channel>& channel);

    UndoClient& undo_;
    etcdserverpb::RangeRequest request_;  // Selects the keys after `chunk_`.
    std::unique_ptr<grpc::ClientContext> context_;
    std::unique_ptr<grpc::ClientReader<etcdserverpb::RangeStreamResponse>> stream_;
    etcdserverpb::RangeResponse chunk_;
    int next_index_ = 0;
    bool at_end_ = false;
  };

 private:
  template <class Service, class Request, class Response>
  absl::StatusOr<Response> CallWithRetries(UnaryMethod<Service, Request, Response> method,
                                           const Request& request);
  absl::Status Retry(Session::Attempt attempt);
  std::unique_ptr<grpc::ClientContext> NewContext() const;

  const Session& session_;
  RetryingClient client_;
  std::atomic<bool> had_unknown_outcome_ = false;
};

}  // namespace synod::ctl

#endif  // SYNOD_SERVICES_TOOLS_CTL_STORE_UNDO_CLIENT_H_
