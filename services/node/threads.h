// Production workers, which run either on a dedicated thread or on an event loop.
#ifndef SYNOD_SERVICES_NODE_THREADS_H_
#define SYNOD_SERVICES_NODE_THREADS_H_

#include <memory>

#include "common/net/event_loop.h"
#include "services/group/worker.h"

namespace synod::node {

// Thread-safe.
class Threads final : public group::Workers {
 public:
  Threads() = default;
  // Runs the consensus core on `messages`, the event loop that sends and receives peer messages, so
  // that a round trip requires no thread handoff. The loop must keep running until all workers have
  // stopped.
  explicit Threads(EventLoop* messages) : messages_(messages) {}

  std::unique_ptr<group::Worker> New(group::Task task) override;

 private:
  EventLoop* const messages_ = nullptr;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_THREADS_H_
