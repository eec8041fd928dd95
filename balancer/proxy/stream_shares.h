// Which client holds how many of the streams to one backend, and who yields one when there are no
// more. While streams are to be had nobody is limited.
//
// The host that holds the most yields, if that is at least twice what the newcomer's host would
// hold. Otherwise the same rule decides among the connections of the newcomer's own host. So more
// connections win a host nothing against others. It is longest queue drop (Suter, Lakshman,
// Stiliadis and Choudhury, "Design considerations for supporting TCP with per-flow queueing",
// 1998).
//
// Thread-safety: none; one worker owns it.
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
  // A call. It counts from Add until Leave, which the shares and its client outlive.
  class Holder {
   public:
    explicit Holder(const ServerConnection* client) : client_(client) {}
    Holder(const Holder&) = delete;
    Holder& operator=(const Holder&) = delete;
    virtual ~Holder() { Leave(); }

    // Where its stream is.
    virtual ClientConnection* backend() const = 0;
    // Resets its stream and leaves; it may delete itself.
    virtual void Preempt() = 0;
    // No effect when it does not count.
    void Leave();

   private:
    friend class StreamShares;
    const ServerConnection* const client_;
    StreamShares* shares_ = nullptr;
    size_t index_ = 0;  // among those of its client
  };

  // Precondition: it does not count yet, here or elsewhere.
  void Add(Holder* holder);

  // A call that must yield to `newcomer`, most likely a recent one; or null. Takes a look at all
  // hosts and at all connections of one.
  Holder* FindVictim(const Holder& requester) const;

 private:
  using Holders = absl::InlinedVector<Holder*, 2>;  // never empty
  struct Host {
    size_t streams = 0;
    absl::flat_hash_map<const ServerConnection*, Holders> clients;  // never empty
  };

  static const Holders& LargestClient(const Host& host);

  absl::flat_hash_map<std::string, Host> hosts_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_STREAM_SHARES_H_
