// The TLS flags of a node, for its client, metrics and peer connections.
//
// Not thread-safe.
#ifndef SYNOD_SERVICES_NODE_CONFIG_TLS_FLAGS_H_
#define SYNOD_SERVICES_NODE_CONFIG_TLS_FLAGS_H_

#include <string>

#include "absl/status/status.h"
#include "common/config/flags.h"
#include "common/tls/tls_files.h"
#include "services/node/config/listeners.h"

namespace synod::node {

class TlsFlags {
 public:
  void AddTo(Flags& flags);

  // Returns InvalidArgument if the flags contradict each other or the schemes of `urls`, or if a
  // file cannot be loaded.
  absl::Status Check(const ListenUrls& urls) const;

  bool client_cert_auth() const { return client_.client_cert_auth; }
  TlsFiles ClientFiles() const;      // For the client and metrics listeners.
  TlsFiles PeerFiles() const;        // For the peer listeners.
  TlsFiles PeerClientFiles() const;  // For outgoing peer connections.

 private:
  ServerTlsFlags client_{.prefix = ""};
  ServerTlsFlags peer_{.prefix = "peer-"};
  std::string peer_client_certificate_;
  std::string peer_client_key_;
  TlsPolicy policy_;
};

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_CONFIG_TLS_FLAGS_H_
