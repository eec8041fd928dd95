// Implementations of Worker for production use. A worker runs either on a dedicated thread
// or on an event loop.
#ifndef SYNOD_SERVICES_NODE_THREADS_H_
#define SYNOD_SERVICES_NODE_THREADS_H_

#include <memory>

#include "common/net/event_loop.h"
#include "services/replication/group/runtime/worker.h"

namespace synod::node {

// Thread-safe.
class ThreadWorkerFactory final : public group::WorkerFactory {
 public:
  ThreadWorkerFactory() = default;
  // Creates a factory whose consensus worker (WorkerKind::kDriver) runs on `peer_loop`, the event
  // loop that sends and receives peer messages. This avoids a thread switch for each message. The
  // loop must keep running until all workers have stopped.
  explicit ThreadWorkerFactory(EventLoop* peer_loop) : peer_loop_(peer_loop) {}

  std::unique_ptr<Worker> New(group::WorkerKind kind) override;

 private:
  EventLoop* const peer_loop_ = nullptr;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_THREADS_H_
