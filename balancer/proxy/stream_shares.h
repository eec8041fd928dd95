// Which client holds how many of the streams to one backend, and who gives one up when there are
// no more: the client that holds the most, to one that would then still hold no more than half as
// many. So a client's share is unlimited while streams are to be had, and no number of calls that
// never end keeps out a client that asks for few. It is longest queue drop (Suter, Lakshman,
// Stiliadis and Choudhury, "Design considerations for supporting TCP with per-flow queueing",
// 1998).
//
// Thread-safety: none; one worker owns it.
#ifndef SYNOD_BALANCER_PROXY_STREAM_SHARES_H_
#define SYNOD_BALANCER_PROXY_STREAM_SHARES_H_

#include <cstddef>

#include "absl/container/flat_hash_map.h"
#include "absl/container/inlined_vector.h"

namespace synod {
class ClientConnection;
class ServerConnection;
}  // namespace synod

namespace synod::balancer {

class StreamShares {
 public:
  // A call. It holds a stream from Add until Leave, which the shares outlive.
  class Holder {
   public:
    explicit Holder(const ServerConnection* client) : client_(client) {}
    Holder(const Holder&) = delete;
    Holder& operator=(const Holder&) = delete;
    virtual ~Holder() { Leave(); }

    // Resets its stream and leaves; it may delete itself. Returns the stream's connection.
    virtual ClientConnection* Yield() = 0;

   protected:
    // No effect when it holds none.
    void Leave();

   private:
    friend class StreamShares;
    const ServerConnection* const client_;
    StreamShares* shares_ = nullptr;
    size_t index_ = 0;  // among those of its client
  };

  // Precondition: it holds none.
  void Add(Holder* holder);

  // Who must yield to `newcomer`, or null: one of the later calls of its client.
  Holder* WhoYieldsTo(const Holder& newcomer);

 private:
  absl::flat_hash_map<const ServerConnection*, absl::InlinedVector<Holder*, 2>> by_client_;
  size_t most_ = 0;  // no client holds more; saves those who are refused a look at all clients
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_STREAM_SHARES_H_
