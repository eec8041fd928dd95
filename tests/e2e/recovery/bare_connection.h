// A connection for tests that use gRPC stubs directly. It does not retry calls, reopen streams or
// renew its auth token by itself, so the test sees every failure that the balancer passes on.
//
// The const methods are thread-safe.
#ifndef SYNOD_TESTS_E2E_RECOVERY_BARE_CONNECTION_H_
#define SYNOD_TESTS_E2E_RECOVERY_BARE_CONNECTION_H_

#include <grpcpp/grpcpp.h>

#include <memory>
#include <string>

#include "absl/time/time.h"
#include "tests/e2e/support/client.h"

namespace synod::e2e {

class BareConnection {
 public:
  // Authenticates if the endpoint has a user name.
  explicit BareConnection(const Endpoint& endpoint);

  // Replaces the auth token.
  void LogIn();

  const std::shared_ptr<grpc::Channel>& channel() const { return channel_; }

  // Returns a context that carries the auth token. The timeout only keeps a failing test from
  // hanging.
  std::unique_ptr<grpc::ClientContext> NewContext(absl::Duration timeout = absl::Minutes(1)) const;

 private:
  const Credentials credentials_;
  std::shared_ptr<grpc::Channel> channel_;
  std::string token_;
};

// Returns "OK", or the code and the message of the error.
std::string StatusText(const grpc::Status& status);

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_RECOVERY_BARE_CONNECTION_H_
