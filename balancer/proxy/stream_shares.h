// Tracks how the streams to one backend are divided among clients. When all streams are in use,
// this class selects a call to preempt. Clients are not limited while streams are available. A
// fixed quota would be either too small for the watches of a Kubernetes API server or too large to
// prevent one client from taking every stream.
//
// The requester is the new call that needs a stream. The victim is normally a call from the client
// host with the most streams. That host must have at least twice as many streams as the requester's
// host would have after the preemption. If no host has that many, the same rule is applied among
// the connections of the requester's own host. A host therefore cannot obtain more streams by
// opening more connections. This is the "longest queue drop" policy (Suter, Lakshman, Stiliadis and
// Choudhury, "Design considerations for supporting TCP with per-flow queueing", 1998).
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_PROXY_STREAM_SHARES_H_
#define SYNOD_BALANCER_PROXY_STREAM_SHARES_H_

#include <cstddef>
#include <string>

#include "absl/container/inlined_vector.h"
#include "absl/container/node_hash_map.h"
#include "absl/strings/string_view.h"
#include "common/http/client_connection.h"
#include "common/http/server/server_connection.h"

namespace synod::balancer {

class StreamShares {
  struct Client;

 public:
  // A call that holds a stream from Register() until Unregister(). The StreamShares and the client
  // connection must remain valid until Unregister().
  class Holder {
   public:
    // `client` is null for a call that the balancer makes itself.
    explicit Holder(const ServerConnection* client) : client_(client) {}
    Holder(const Holder&) = delete;
    Holder& operator=(const Holder&) = delete;
    virtual ~Holder() { Unregister(); }

    // Returns the backend connection that carries the stream.
    virtual ClientConnection* backend_connection() const = 0;
    // Resets the stream and calls Unregister().
    virtual void Preempt() = 0;
    // Does nothing if the holder is not registered.
    void Unregister();

   private:
    friend class StreamShares;
    absl::string_view client_host() const {
      return client_ == nullptr ? absl::string_view("") : absl::string_view(client_->host());
    }

    const ServerConnection* const client_;
    StreamShares* shares_ = nullptr;
    Client* share_ = nullptr;
    size_t index_ = 0;  // In `share_->holders`.
  };

  // Registers `holder`, which must not be registered with any StreamShares.
  void Register(Holder* holder);

  // Returns the call to preempt in favor of `requester`, or null if there is none. Among the calls
  // on one client connection, a recent one is usually chosen. The running time is linear in the
  // number of hosts plus the number of connections from one host.
  Holder* FindVictim(const Holder& requester) const;

 private:
  struct Host {
    size_t stream_count = 0;
    absl::InlinedVector<Client*, 2> clients;  // Never empty.
  };
  struct Client {
    Host* host = nullptr;
    size_t index = 0;                         // In `host->clients`.
    absl::InlinedVector<Holder*, 2> holders;  // Never empty.
  };

  static const Client& LargestClient(const Host& host);

  // The entries have stable addresses, so only the first stream of a client looks up its host.
  absl::node_hash_map<std::string, Host> hosts_;
  absl::node_hash_map<const ServerConnection*, Client> clients_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_STREAM_SHARES_H_
