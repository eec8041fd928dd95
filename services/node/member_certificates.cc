#include "services/node/member_certificates.h"

#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <set>
#include <utility>

#include "absl/base/thread_annotations.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "absl/synchronization/mutex.h"
#include "common/base/check.h"
#include "common/net/url.h"
#include "common/tls/certificates.h"
#include "common/tls/peer_rules.h"

namespace synod::node {
namespace {

constexpr char kSharedCaRemedy[] =
    "set --peer-cert-allowed-cn or --peer-cert-allowed-hostname, or use a separate CA in "
    "--peer-trusted-ca-file";

bool ListsNames(const TlsFiles& files) {
  return !files.allowed_common_names.empty() || !files.allowed_hostnames.empty();
}

// Like the member that dials `host`, accepts the common name if there is no alternative DNS name.
bool CanServe(X509* certificate, absl::string_view host) {
  if ((X509_get_extended_key_usage(certificate) & XKU_SSL_SERVER) == 0) return false;
  if (absl::ConsumePrefix(&host, "[")) absl::ConsumeSuffix(&host, "]");
  const std::string name(absl::StripSuffix(host, "."));
  return X509_check_ip_asc(certificate, name.c_str(), 0) == 1 ||
         X509_check_host(certificate, name.data(), name.size(), 0, nullptr) == 1;
}

class MembersOnlyContext final : public TlsContext {
 public:
  MembersOnlyContext(std::shared_ptr<TlsContext> base, const NodeOptions& options,
                     PeerUrlSource peer_urls, Logger* logger)
      : base_(std::move(base)),
        client_ca_(options.client_tls.trusted_ca),
        peer_ca_(options.peer_tls.trusted_ca),
        peer_urls_(std::move(peer_urls)),
        logger_(logger),
        shares_ca_(IsIssuedBy(client_ca_, peer_ca_)) {
    for (const ClusterMember& member : options.initial_cluster) {
      for (const Url& url : member.peer_urls) hosts_.insert(url.address.host);
    }
  }

  // The listener keeps this context for as long as it has sessions.
  TlsSession Accept(int fd) override {
    TlsSession session = base_->Accept(fd);
    SYNOD_CHECK(SSL_set_ex_data(session.get(), ContextIndex(), this) == 1);
    SSL_set_verify(session.get(), SSL_get_verify_mode(session.get()), Verify);
    return session;
  }
  TlsSession Connect(int fd, const std::string& host) override { return base_->Connect(fd, host); }
  uint64_t CaRemovalCount() override { return base_->CaRemovalCount(); }

 private:
  static int ContextIndex() {
    static const int index = SSL_get_ex_new_index(0, nullptr, nullptr, nullptr, nullptr);
    return index;
  }

  // OpenSSL calls this for each certificate of the chain. The caller's own one has depth 0.
  static int Verify(int is_valid, X509_STORE_CTX* store) {
    if (is_valid == 0 || X509_STORE_CTX_get_error_depth(store) != 0) return is_valid;
    const auto* const session = static_cast<const SSL*>(
        X509_STORE_CTX_get_ex_data(store, SSL_get_ex_data_X509_STORE_CTX_idx()));
    auto* const self = static_cast<MembersOnlyContext*>(SSL_get_ex_data(session, ContextIndex()));
    if (self->Admits(X509_STORE_CTX_get0_cert(store))) return 1;
    X509_STORE_CTX_set_error(store, X509_V_ERR_APPLICATION_VERIFICATION);
    return 0;
  }

  bool Admits(X509* certificate) {
    const std::vector<std::string> urls = peer_urls_ ? peer_urls_() : std::vector<std::string>();
    const absl::MutexLock lock(&mutex_);
    for (const std::string& text : urls) {
      if (const absl::StatusOr<Url> url = ParseUrl(text); url.ok())
        hosts_.insert(url->address.host);
    }
    if (std::ranges::any_of(hosts_, std::bind_front(CanServe, certificate))) return true;

    // The CA files are reloaded when they change. The flag is never cleared, because a file that
    // cannot be read looks like one with other CAs.
    shares_ca_ = shares_ca_ || IsIssuedBy(client_ca_, peer_ca_);
    if (!shares_ca_) return true;
    logger_
        ->Warn(
            "rejected a peer; clients have the same CA, and the certificate is not valid for the "
            "host of any known member")
        .With("common_name", CommonNameOf(certificate))
        .With("if_member", kSharedCaRemedy);
    return false;
  }

  const std::shared_ptr<TlsContext> base_;
  const std::string client_ca_;
  const std::string peer_ca_;
  const PeerUrlSource peer_urls_;
  Logger* const logger_;

  absl::Mutex mutex_;
  bool shares_ca_ ABSL_GUARDED_BY(mutex_);
  // Only grows, so that a removed member can still connect to learn of its removal.
  std::set<std::string> hosts_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace

absl::Status CheckMembersAreIdentifiable(const NodeOptions& options) {
  const TlsFiles& peer = options.peer_tls;
  if (!AnyUsesTls(options.listen.peer) || !options.verify_peers) return absl::OkStatus();
  if (peer.trusted_ca.empty()) {
    return absl::InvalidArgumentError(
        "--listen-peer-urls has an https URL, which requires --peer-trusted-ca-file, because "
        "anyone could otherwise act as a member; set it to the CA of the members' "
        "--peer-cert-file");
  }
  if (ListsNames(peer) || !IsIssuedBy(options.client_tls.trusted_ca, peer.trusted_ca))
    return absl::OkStatus();

  // A node that joins by itself has no known host, and a certificate for dialing need not name one.
  const bool has_dialing_certificate = options.peer_client_tls.certificate != peer.certificate;
  if (!options.auto_join.allow_others && !has_dialing_certificate) return absl::OkStatus();
  return absl::InvalidArgumentError(absl::StrCat(
      has_dialing_certificate ? "--peer-client-cert-file" : "--allow-auto-join",
      ": a client's certificate could act as a member, because both have the same CA; ",
      kSharedCaRemedy));
}

std::shared_ptr<TlsContext> AcceptOnlyMembers(std::shared_ptr<TlsContext> context,
                                              const NodeOptions& options, PeerUrlSource peer_urls,
                                              Logger* logger) {
  if (options.client_tls.trusted_ca.empty() || ListsNames(options.peer_tls)) return context;
  return std::make_shared<MembersOnlyContext>(std::move(context), options, std::move(peer_urls),
                                              logger);
}

}  // namespace synod::node
