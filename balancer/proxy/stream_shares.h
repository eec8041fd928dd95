// Tracks how many streams to one backend each client holds, and selects a call to preempt when the
// streams are exhausted. Clients are not limited while streams are available.
//
// The victim comes from the host with the most streams, if that host holds at least twice as many
// as the requester's host would hold with the new stream. Otherwise the same rule is applied to the
// connections of the requester's own host. A host therefore cannot increase its share by opening
// more connections. This is the "longest queue drop" policy (Suter, Lakshman, Stiliadis and
// Choudhury, "Design considerations for supporting TCP with per-flow queueing", 1998).
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_PROXY_STREAM_SHARES_H_
#define SYNOD_BALANCER_PROXY_STREAM_SHARES_H_

#include <cstddef>
#include <string>

#include "absl/container/flat_hash_map.h"
#include "absl/container/inlined_vector.h"
#include "common/http/client_connection.h"
#include "common/http/server/server_connection.h"

namespace synod::balancer {

class StreamShares {
 public:
  // A call that holds a stream from Register() until Unregister(). The StreamShares and the client
  // connection must remain valid until Unregister().
  class Holder {
   public:
    explicit Holder(const ServerConnection* client) : client_(client) {}
    Holder(const Holder&) = delete;
    Holder& operator=(const Holder&) = delete;
    virtual ~Holder() { Unregister(); }

    // Returns the backend connection that carries the stream.
    virtual ClientConnection* backend() const = 0;
    // Resets the stream and calls Unregister(). May delete the holder.
    virtual void Preempt() = 0;
    // Does nothing if the holder is not registered.
    void Unregister();

   private:
    friend class StreamShares;
    const ServerConnection* const client_;
    StreamShares* shares_ = nullptr;
    size_t index_ = 0;  // Position in the client's Holders.
  };

  // Registers `holder`, which must not be registered with any StreamShares.
  void Register(Holder* holder);

  // Returns the call to preempt in favor of `requester`, usually a recent call, or null. Takes time
  // linear in the number of hosts and the number of connections of one host.
  Holder* FindVictim(const Holder& requester) const;

 private:
  using Holders = absl::InlinedVector<Holder*, 2>;  // Never empty.
  struct Host {
    size_t streams = 0;
    absl::flat_hash_map<const ServerConnection*, Holders> clients;  // Never empty.
  };

  static const Holders& LargestClient(const Host& host);

  absl::flat_hash_map<std::string, Host> hosts_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_STREAM_SHARES_H_
