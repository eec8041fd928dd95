// Runs the kube-apiserver that tests/kubernetes/install.sh installs.
#ifndef SYNOD_TESTS_CLIENTS_SUPPORT_API_SERVER_H_
#define SYNOD_TESTS_CLIENTS_SUPPORT_API_SERVER_H_

#include "tests/e2e/support/client.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod::clients {

inline constexpr char kApiServer[] = SYNOD_SOURCE_DIR "/build/kubernetes/env/bin/kube-apiserver";

// Returns the command of an API server that stores its data at `store`, which must use TLS. It
// listens on `port` with the client certificate of `store`, and accepts the bearer token "token".
testing::Command ApiServerCommand(const e2e::Endpoint& store, int port,
                                  const testing::TempDir& directory);

}  // namespace synod::clients

#endif  // SYNOD_TESTS_CLIENTS_SUPPORT_API_SERVER_H_
