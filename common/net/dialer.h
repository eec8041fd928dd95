// Opens outgoing connections to one host:port without blocking the event loop.
//
// Each attempt resolves the host name, starts connecting to the next of the host's addresses, and
// passes the resulting Transport to the dialer's owner. The owner runs its protocol's handshake, so
// only the owner learns whether the attempt has succeeded. The owner also decides when to dial
// again, using Backoff (backoff.h).
//
// A dialer runs at most one lookup at a time, so a hung resolver blocks at most one thread per
// dialer. Attempts that start during a lookup share its result.
//
// Thread safety: none; one event loop owns it.
#ifndef SYNOD_COMMON_NET_DIALER_H_
#define SYNOD_COMMON_NET_DIALER_H_

#include <cstddef>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "common/net/event_loop.h"
#include "common/net/socket.h"
#include "common/net/task_scope.h"
#include "common/net/transport.h"
#include "common/thread/work_pool.h"
#include "common/tls/tls_context.h"

namespace synod {

// Resolves host names, one at a time, without blocking the event loop. Dialer uses this class.
//
// getaddrinfo cannot be interrupted, so by default each lookup runs on its own detached thread. As
// a result, a hung lookup does not delay other lookups or shutdown. A program that resolves many
// names can pass a thread pool to limit the number of threads.
//
// Thread safety: none; one event loop owns it.
class NameLookup {
 public:
  // A non-empty list of addresses, or an error.
  using Result = absl::StatusOr<std::vector<SocketAddress>>;
  // A resolver may block. It may still be running after the NameLookup and the loop have been
  // destroyed.
  using Resolver = std::function<Result(const std::string& host_port)>;

  static Result SystemResolver(const std::string& host_port);

  // If `pool` is not null, it runs the lookups and must be destroyed before `loop`.
  NameLookup(EventLoop* loop, Resolver resolver, WorkPool* pool);

  // Starts resolving `host_port`. `done` runs in a later task on the loop, unless this object is
  // destroyed first. If the pool is full, returns Unavailable and never calls `done`.
  // Precondition: !in_progress().
  absl::Status Start(const std::string& host_port, std::function<void(const Result&)> done);

  // Returns true from a successful Start() until just before `done` runs.
  bool in_progress() const { return in_progress_; }

 private:
  EventLoop* const loop_;
  const Resolver resolver_;
  WorkPool* const pool_;
  bool in_progress_ = false;
  TaskScope scope_;
};

struct DialerOptions {
  std::string host_port = {};
  TlsContext* tls = nullptr;         // Null disables TLS. Must outlive the dialer.
  std::string tls_server_name = {};  // The name that the server's certificate must be valid for.

  // The next two fields are passed to NameLookup. They are unused if the host is a numeric address.
  NameLookup::Resolver resolver = NameLookup::SystemResolver;
  WorkPool* resolver_pool = nullptr;
  // Whether the last known addresses are dialed if a lookup fails, which does not prove that the
  // host has moved.
  bool reuses_addresses = true;

  // Starts a non-blocking connection and returns the socket.
  std::function<absl::StatusOr<int>(const SocketAddress&)> connect = StartConnect;
};

class Dialer {
 public:
  // A transport that is still connecting, or the error from the lookup or from starting to connect.
  using Result = absl::StatusOr<std::unique_ptr<Transport>>;

  // `on_dialed` receives the result of each attempt. It may call the dialer's methods but must not
  // destroy the dialer. Destroying the dialer cancels its attempts. `loop` must outlive the dialer.
  Dialer(EventLoop* loop, DialerOptions options, std::function<void(Result)> on_dialed);

  // Starts an attempt. Calls `on_dialed` before returning if the host is a numeric address or if
  // the lookup cannot be started.
  void Dial();
  // Like Dial(), but reuses the addresses from the last successful lookup and always calls
  // `on_dialed` before returning. Precondition: a lookup has succeeded.
  void DialNextAddress();
  // Cancels the attempts that are waiting for the lookup. The lookup itself continues.
  void Cancel() { pending_attempts_ = 0; }

  // Records that an attempt has failed, either in the dialer or in the owner's handshake. Returns
  // true if another address is left to try. Returns false once every address has failed; the owner
  // should then back off. Later attempts go through all of the addresses again.
  bool RecordFailure();
  // Records that a handshake has succeeded and resets the failure count.
  void RecordSuccess() { consecutive_failures_ = 0; }

  // Returns the number of attempts that are waiting for the lookup.
  int pending_attempts() const { return pending_attempts_; }
  // Returns whether a lookup is in progress, even if the attempts that were waiting for it have
  // been canceled.
  bool is_resolving() const { return lookup_.in_progress(); }

 private:
  void OnLookupDone(const NameLookup::Result& addresses);
  // Finishes one attempt. Reports the error of the lookup if there is no address to connect to.
  void FinishAttempt(const NameLookup::Result& addresses);

  const DialerOptions options_;
  const std::function<void(Result)> on_dialed_;
  NameLookup lookup_;
  int pending_attempts_ = 0;
  std::vector<SocketAddress> addresses_;  // From the last successful lookup.
  size_t next_address_index_ = 0;         // Used modulo the number of addresses.
  size_t consecutive_failures_ = 0;
};

}  // namespace synod

#endif  // SYNOD_COMMON_NET_DIALER_H_
