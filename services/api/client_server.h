// The gRPC server on a node's client port: etcd's services, also as JSON, cluster view, health,
// reflection.
#ifndef SYNOD_SERVICES_API_CLIENT_SERVER_H_
#define SYNOD_SERVICES_API_CLIENT_SERVER_H_

#include <cstddef>
#include <cstdint>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/statusor.h"
#include "absl/time/time.h"
#include "common/http/server/endpoints.h"
#include "common/http/server/origin_policy.h"
#include "common/log/logger.h"
#include "common/tls/tls_context.h"
#include "services/api/auth/passwords.h"
#include "services/api/auth/tokens.h"
#include "services/api/backend.h"
#include "services/api/core/call_observer.h"

namespace synod::api {

struct ClientServerOptions {
  std::vector<std::string> listen;       // URLs, or host:port; port 0 picks a free one
  std::shared_ptr<TlsContext> tls;       // for https:// among them
  std::shared_ptr<HttpEndpoints> pages;  // for HTTP/1.1 on the same ports
  AllowedHosts allowed_hosts;
  AllowedOrigins allowed_origins;
  size_t max_request_bytes = 1'572'864;
  int max_txn_ops = 128;
  int64_t min_lease_ttl = 2;                // seconds; shorter ones are raised to it
  uint32_t max_concurrent_streams = 1'000;  // per connection
  size_t max_long_lived_calls = 128 << 10;  // Streams and lock waiters of all clients together.
  absl::Duration request_timeout = absl::Seconds(7);  // etcd: 5 s + 2 election timeouts

  // Health: a node that has been without quorum contact for longer is NOT_SERVING, ...
  absl::Duration quorum_contact_limit = absl::Seconds(3);

  // ... one that has known no leader for longer, since calls wait while one leader follows another,
  // ...
  absl::Duration leaderless_limit = absl::Seconds(1);

  // ... and one whose log or state machine has: its disk hangs, or is full, and what comes in
  // waits.
  absl::Duration stall_limit = absl::Seconds(3);

  // Watch streams whose clients ask for a leader end when the node has known none for longer than
  // quorum_contact_limit, or is late by one of the last two limits.

  // Between two notices of progress to watchers that want them, and up to a tenth more.
  absl::Duration watch_progress_interval = absl::Minutes(10);

  // Where a backup is put in order while it is sent (backup/sorted_records.h), and how much room
  // its disk keeps; without a directory there are no backups.
  struct {
    std::string dir;
    uint64_t reserve_bytes = 0;
  } backups;

  // Who has signed in; null: simple tokens with their default TTL.
  std::shared_ptr<const TokenProvider> tokens;
  // A client without a token is the user that the common name of its certificate says.
  bool cert_common_name_auth = false;
  int password_cost = kDefaultPasswordCost;
  // Threads for passwords, each of which takes some 50 ms.
  int password_threads = 1;

  // Threads that serve connections.
  int serving_threads = 1;
  // Threads for ranges.
  int read_threads = 2;
  // A range that takes longer makes room for others: it begins anew among the large reads.
  absl::Duration max_small_read_duration = absl::Milliseconds(500);

  CallObserver* observer = nullptr;  // outlives the server
  Logger* log = nullptr;             // ditto; hears of clients that misbehave
};

class ClientServer {
 public:
  // FailedPrecondition, with the address, when a port is in use. The backend outlives the server.
  static absl::StatusOr<std::unique_ptr<ClientServer>> Start(ClientServerOptions options,
                                                             Backend* backend);
  virtual ~ClientServer() = default;

  virtual std::vector<uint16_t> ports() const = 0;

  // Whether a linearizable read has succeeded since the start (startup_gate.h).
  virtual bool ready() const = 0;

  // Health turns NOT_SERVING and streams end; calls under way may finish until the deadline, then
  // are cancelled. Returns when all are done, which a cancelled call is only once the backend has
  // answered: let it answer with kStopped by then. The destructor does this without grace.
  virtual void Shutdown(absl::Duration grace) = 0;
};

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_CLIENT_SERVER_H_
