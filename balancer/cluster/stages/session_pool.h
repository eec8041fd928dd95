// Assigns session slots and sequence numbers to writes (see common/etcd/session_write.h). A pool
// holds sessions of one user. It does not open sessions itself.
//
// Deterministic and not thread-safe. The proxy and the simulator both run this code.
#ifndef SYNOD_BALANCER_CLUSTER_STAGES_SESSION_POOL_H_
#define SYNOD_BALANCER_CLUSTER_STAGES_SESSION_POOL_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <optional>
#include <vector>

#include "common/etcd/session_write.h"

namespace synod::balancer {

class SessionPool {
 private:
  struct Session;

 public:
  static constexpr size_t kMaxSessions = 32;

  // The slot of one write. The destructor frees the slot, after which the write must not be
  // retried. A Slot may outlive its pool.
  class Slot {
   public:
    Slot(std::shared_ptr<Session> session, size_t index);
    Slot(Slot&&) = default;
    Slot& operator=(Slot&&) = delete;
    ~Slot();

    // Returns the identifier to send with the write.
    etcd::SessionWrite Id() const;

    // Assigns a new sequence number. The cluster executes the next attempt even if it has executed
    // an earlier one, and it rejects any earlier attempt that reaches the log afterward.
    void Supersede();

    // Reports that the cluster does not know the session. The pool then stops using its current
    // sessions, because the others have probably been evicted too.
    void MarkExpired();

   private:
    std::shared_ptr<Session> session_;  // Null if moved from.
    size_t index_;
  };

  // Returns a free slot, or nullopt if another session must be opened first.
  std::optional<Slot> Acquire();

  bool can_add_session() const { return sessions_.size() < kMaxSessions; }
  void AddSession(int64_t id, int64_t secret);

 private:
  std::vector<std::shared_ptr<Session>> sessions_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CLUSTER_STAGES_SESSION_POOL_H_
