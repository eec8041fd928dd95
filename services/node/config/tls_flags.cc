#include "services/node/config/tls_flags.h"

#include "common/base/status_macros.h"
#include "common/tls/tls_context.h"

namespace synod::node {

void TlsFlags::AddTo(Flags& flags) {
  flags.BeginGroup("TLS for clients");
  client_.AddTo(flags, "clients");
  flags.BeginGroup("TLS for peers");
  peer_.AddTo(flags, "peers");
  flags.Add(
      "peer-client-cert-file=FILE", &peer_client_certificate_,
      "Path to the TLS certificate (PEM) for connecting to peers (default: --peer-cert-file)");
  flags.Add("peer-client-key-file=FILE", &peer_client_key_,
            "Path to the TLS private key (PEM) of --peer-client-cert-file");
  flags.BeginGroup("TLS versions and ciphers");
  policy_.AddTo(flags);
}

absl::Status TlsFlags::Check(const ListenUrls& urls) const {
  const bool serves_tls = AnyUsesTls(urls.client) || AnyUsesTls(urls.metrics);
  RETURN_IF_ERROR(client_.Check(serves_tls ? "--listen-client-urls has an https URL" : ""));
  if (!serves_tls && !client_.files.empty()) {
    return absl::InvalidArgumentError(
        "--listen-client-urls: must include an https URL when --cert-file is set");
  }
  absl::Status status =
      peer_.Check(AnyUsesTls(urls.peer) ? "--listen-peer-urls has an https URL" : "");
  if (!status.ok()) return status;
  if (peer_client_certificate_.empty() != peer_client_key_.empty()) {
    return absl::InvalidArgumentError(
        "--peer-client-cert-file must be set together with --peer-client-key-file");
  }
  for (const TlsFiles& files : {ClientFiles(), PeerFiles(), PeerClientFiles()}) {
    status.Update(TlsContext::Check(files));
  }
  return status;
}

TlsFiles TlsFlags::ClientFiles() const {
  TlsFiles files = client_.files;
  files.policy = policy_;
  return files;
}

TlsFiles TlsFlags::PeerFiles() const {
  TlsFiles files = peer_.files;
  files.policy = policy_;
  return files;
}

TlsFiles TlsFlags::PeerClientFiles() const {
  TlsFiles files = PeerFiles();
  if (!peer_client_certificate_.empty()) {
    files.certificate = peer_client_certificate_;
    files.key = peer_client_key_;
  }
  return files;
}

}  // namespace synod::node
