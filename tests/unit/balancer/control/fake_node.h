// A fake node for balancer tests. It serves synod.cluster.v1 and grpc.health.v1 on a real port,
// with responses scripted by the test.
#ifndef SYNOD_TESTS_UNIT_BALANCER_CONTROL_FAKE_NODE_H_
#define SYNOD_TESTS_UNIT_BALANCER_CONTROL_FAKE_NODE_H_

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/synchronization/mutex.h"
#include "grpc/health/v1/health.grpc.pb.h"
#include "grpcpp/server.h"
#include "synod/balancer/v1/admin.grpc.pb.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"

namespace synod::balancer {

// Thread-safe.
class FakeNode {
 public:
  struct Services {
    bool cluster = true;
    bool health = true;
    grpc::Service* extra = nullptr;  // Must outlive the node.
  };

  // Listens on 127.0.0.1:`port`, or on a free port if `port` is 0.
  explicit FakeNode(Services services, int port = 0);
  FakeNode() : FakeNode(Services()) {}
  ~FakeNode();

  std::string address() const;
  int port() const { return port_; }

  // Sends `view` on every WatchView stream immediately, and then resends it every 50 ms.
  void SetView(const synod::cluster::v1::View& view);
  void SetServing(bool serving);
  // Ends all current and future WatchView streams with `status`.
  void EndViewStreams(grpc::Status status);

 private:
  class ClusterService final : public synod::cluster::v1::Cluster::Service {
   public:
    explicit ClusterService(FakeNode* node) : node_(node) {}
    grpc::Status WatchView(grpc::ServerContext* context,
                           const synod::cluster::v1::WatchViewRequest*,
                           grpc::ServerWriter<synod::cluster::v1::View>* writer) override;

   private:
    FakeNode* const node_;
  };

  ClusterService cluster_service_{this};
  synod::balancer::v1::Admin::Service placeholder_service_;  // gRPC needs at least one service.
  int port_ = 0;
  std::unique_ptr<grpc::Server> server_;

  absl::Mutex mutex_;
  synod::cluster::v1::View view_ ABSL_GUARDED_BY(mutex_);
  uint64_t view_version_ ABSL_GUARDED_BY(mutex_) = 0;
  // If set, all WatchView streams end with this status.
  std::optional<grpc::Status> final_status_ ABSL_GUARDED_BY(mutex_);
};

// Starts nodes n1, n2, ... as members of cluster 0xc1. The cluster has no leader yet.
std::vector<std::unique_ptr<FakeNode>> StartFakeCluster(int count);

// Returns a view of the cluster as `nodes[index]` would report it. Member IDs start at 1, and a
// `leader_id` of 0 means that there is no leader. `round` is the round of the leader's ballot.
synod::cluster::v1::View FakeView(const std::vector<std::unique_ptr<FakeNode>>& nodes, size_t index,
                                  uint64_t leader_id, uint64_t round);

}  // namespace synod::balancer

#endif  // SYNOD_TESTS_UNIT_BALANCER_CONTROL_FAKE_NODE_H_
