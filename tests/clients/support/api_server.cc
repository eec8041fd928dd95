#include "tests/clients/support/api_server.h"

#include "absl/strings/str_cat.h"
#include "tests/clients/support/clients.h"

namespace synod::clients {

testing::Command ApiServerCommand(const e2e::Endpoint& store, int port,
                                  const testing::TempDir& directory) {
  const e2e::Credentials& tls = store.credentials;
  testing::WriteFile(directory / "tokens", "token,admin,admin,system:masters\n");
  const Argv server = {kApiServer,
                       "--etcd-servers=https://" + store.address,
                       "--etcd-cafile=" + tls.ca_file,
                       "--etcd-certfile=" + tls.cert_file,
                       "--etcd-keyfile=" + tls.key_file,
                       "--bind-address=127.0.0.1",
                       absl::StrCat("--secure-port=", port),
                       "--advertise-address=192.0.2.1",
                       "--tls-cert-file=" + tls.cert_file,
                       "--tls-private-key-file=" + tls.key_file,
                       "--service-account-key-file=" + tls.cert_file,
                       "--service-account-signing-key-file=" + tls.key_file,
                       "--service-account-issuer=https://kubernetes.default.svc",
                       "--service-cluster-ip-range=10.96.0.0/16",
                       "--token-auth-file=" + directory / "tokens"};
  return {server};
}

}  // namespace synod::clients
