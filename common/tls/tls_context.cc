#include "common/tls/tls_context.h"

#include <arpa/inet.h>
#include <openssl/err.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>
#include <sys/stat.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstring>
#include <fstream>
#include <utility>
#include <vector>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "absl/synchronization/mutex.h"
#include "common/base/check.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/tls/peer_rules.h"
#include "common/tls/x509.h"

namespace synod {
namespace {

constexpr absl::Duration kReloadCheckInterval = absl::Seconds(1);

// Lists of protocol names in ALPN wire format: each name is preceded by its length.
constexpr unsigned char kServerProtocols[] = "\x02h2\x08http/1.1";
constexpr unsigned char kClientProtocols[] = "\x02h2";

using SslContext = std::shared_ptr<SSL_CTX>;

// Returns the most recent OpenSSL error and clears the error queue.
std::string TakeLastOpenSslError() {
  const unsigned long error = ERR_peek_last_error();  // NOLINT(google-runtime-int): OpenSSL's
  ERR_clear_error();
  const char* const reason = ERR_reason_error_string(error);
  return reason == nullptr ? "unknown error" : reason;
}

absl::Status FileError(const std::string& path, absl::string_view problem) {
  return absl::InvalidArgumentError(absl::StrCat(path, ": ", problem));
}

// Prefers HTTP/2 if the client offers it. Without ALPN, the protocol is detected from the client's
// first bytes.
int ChooseProtocol(SSL*, const unsigned char** chosen, unsigned char* size,
                   const unsigned char* offered, unsigned int offered_size, void*) {
  unsigned char* protocol = nullptr;
  const int found = SSL_select_next_proto(&protocol, size, kServerProtocols,
                                          sizeof kServerProtocols - 1, offered, offered_size);
  *chosen = protocol;
  return found == OPENSSL_NPN_NEGOTIATED ? SSL_TLSEXT_ERR_OK : SSL_TLSEXT_ERR_NOACK;
}

absl::Status ApplyPolicy(SSL_CTX* context, const TlsPolicy& policy) {
  SSL_CTX_set_min_proto_version(context,
                                policy.min_version == "TLS1.3" ? TLS1_3_VERSION : TLS1_2_VERSION);
  if (!policy.max_version.empty() && policy.max_version != "TLS1.3") {
    if (policy.max_version != "TLS1.2" || policy.min_version == "TLS1.3") {
      return absl::InvalidArgumentError(
          "--tls-max-version: must be TLS1.2 or TLS1.3, and at least --tls-min-version");
    }
    SSL_CTX_set_max_proto_version(context, TLS1_2_VERSION);
  }
  std::string ciphers;
  for (const std::string& suite : SplitList(policy.cipher_suites)) {
    // Go, and therefore etcd, also accepts the ChaCha20 suite names without the hash suffix.
    const std::string name =
        absl::StrCat(suite, absl::EndsWith(suite, "_POLY1305") ? "_SHA256" : "");
    const absl::string_view cipher = OPENSSL_cipher_name(name.c_str());
    if (cipher == "(NONE)") {
      return absl::InvalidArgumentError(absl::StrCat(
          "--cipher-suites: '", suite,
          "' is not a known cipher suite; list valid names with 'openssl ciphers -stdname'"));
    }
    if (absl::StrContains(suite, "_anon_") || absl::StrContains(suite, "_NULL_")) {
      return absl::InvalidArgumentError(absl::StrCat(
          "--cipher-suites: '", suite, "' lacks encryption or authentication; remove it"));
    }
    absl::StrAppend(&ciphers, cipher, ":");
  }
  if (ciphers.empty()) ciphers = "ECDHE+AESGCM:ECDHE+CHACHA20";
  if (SSL_CTX_set_cipher_list(context, ciphers.c_str()) == 1) return absl::OkStatus();
  return absl::InvalidArgumentError(
      "--cipher-suites: no TLS 1.2 cipher suite listed; to require TLS 1.3, set --tls-min-version "
      "instead");
}

absl::Status LoadFiles(SSL_CTX* context, TlsContext::Side side, const TlsFiles& files) {
  for (const std::string& path : {files.certificate, files.key, files.trusted_ca, files.crl}) {
    if (!path.empty() && !std::ifstream(path)) return FileError(path, std::strerror(errno));
  }
  if (!files.certificate.empty()) {
    if (SSL_CTX_use_certificate_chain_file(context, files.certificate.c_str()) != 1) {
      return FileError(files.certificate,
                       absl::StrCat("no PEM certificate found: ", TakeLastOpenSslError()));
    }
    if (SSL_CTX_use_PrivateKey_file(context, files.key.c_str(), SSL_FILETYPE_PEM) != 1 ||
        SSL_CTX_check_private_key(context) != 1) {
      return FileError(files.key, absl::StrCat("not a valid private key for ", files.certificate,
                                               ": ", TakeLastOpenSslError()));
    }
  }
  if (!files.trusted_ca.empty()) {
    if (SSL_CTX_load_verify_file(context, files.trusted_ca.c_str()) != 1) {
      return FileError(files.trusted_ca,
                       absl::StrCat("no PEM CA certificate found: ", TakeLastOpenSslError()));
    }
  } else if (side == TlsContext::Side::kClient) {
    SSL_CTX_set_default_verify_paths(context);
  }
  // As in Go, every certificate in the CA file is a trust anchor, even if it is not self-signed.
  X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(context), X509_V_FLAG_PARTIAL_CHAIN);
  return InstallPeerRules(context, files);  // Enforces the CRL and the allowed certificate names.
}

absl::StatusOr<SslContext> MakeContext(TlsContext::Side side, const TlsFiles& files) {
  ERR_clear_error();
  const bool is_server = side == TlsContext::Side::kServer;
  const SslContext context(SSL_CTX_new(is_server ? TLS_server_method() : TLS_client_method()),
                           SSL_CTX_free);
  SYNOD_CHECK(context != nullptr) << TakeLastOpenSslError();
  RETURN_IF_ERROR(ApplyPolicy(context.get(), files.policy));
  SSL_CTX_set_options(context.get(), SSL_OP_NO_RENEGOTIATION | SSL_OP_NO_TICKET |
                                         SSL_OP_NO_COMPRESSION | SSL_OP_IGNORE_UNEXPECTED_EOF);
  SSL_CTX_set_session_cache_mode(context.get(), SSL_SESS_CACHE_OFF);
  SSL_CTX_set_num_tickets(context.get(), 0);
  SSL_CTX_set_mode(context.get(), SSL_MODE_ENABLE_PARTIAL_WRITE |
                                      SSL_MODE_ACCEPT_MOVING_WRITE_BUFFER |
                                      SSL_MODE_RELEASE_BUFFERS);
  RETURN_IF_ERROR(LoadFiles(context.get(), side, files));
  if (is_server) {
    SSL_CTX_set_alpn_select_cb(context.get(), ChooseProtocol, nullptr);
    const bool verify_client = !files.trusted_ca.empty();
    SSL_CTX_set_verify(
        context.get(),
        verify_client ? SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT : SSL_VERIFY_NONE,
        nullptr);
  } else {
    SSL_CTX_set_alpn_protos(context.get(), kClientProtocols, sizeof kClientProtocols - 1);
    SSL_CTX_set_verify(context.get(), SSL_VERIFY_PEER, nullptr);
  }
  return context;
}

// File metadata used to detect changes.
struct FileStamp {
  timespec mtime{};
  ino_t inode = 0;
  off_t size = 0;

  bool operator==(const FileStamp& other) const {
    return mtime.tv_sec == other.mtime.tv_sec && mtime.tv_nsec == other.mtime.tv_nsec &&
           inode == other.inode && size == other.size;
  }
};
using FileStamps = std::array<FileStamp, 4>;

FileStamps StatFiles(const TlsFiles& files) {
  FileStamps stamps;
  const std::string* const paths[] = {&files.certificate, &files.key, &files.trusted_ca,
                                      &files.crl};
  for (size_t i = 0; i < stamps.size(); ++i) {
    struct stat info{};
    if (paths[i]->empty() || stat(paths[i]->c_str(), &info) != 0) continue;
    stamps[i] = {info.st_mtim, info.st_ino, info.st_size};
  }
  return stamps;
}

std::vector<Certificate> TrustedCasOf(SSL_CTX* context) {
  STACK_OF(X509)* const stack = X509_STORE_get1_all_certs(SSL_CTX_get_cert_store(context));
  std::vector<Certificate> cas;
  while (sk_X509_num(stack) > 0) cas.emplace_back(sk_X509_pop(stack));
  sk_X509_free(stack);
  return cas;
}

bool RemovesCa(SSL_CTX* before, SSL_CTX* after) {
  const std::vector<Certificate> remaining = TrustedCasOf(after);
  return std::ranges::any_of(TrustedCasOf(before), [&](const Certificate& ca) {
    return std::ranges::none_of(
        remaining, [&](const Certificate& other) { return X509_cmp(ca.get(), other.get()) == 0; });
  });
}

// Returns whether the CAs of `context` verify the certificate that the peer of `session` presented.
bool TrustsPeer(SSL_CTX* context, const SSL* session) {
  X509* const leaf = SSL_get0_peer_certificate(session);
  if (leaf == nullptr || SSL_get_verify_mode(session) == SSL_VERIFY_NONE) return true;
  const OpenSslPtr<X509_STORE_CTX, X509_STORE_CTX_free> verification(X509_STORE_CTX_new());
  SYNOD_CHECK(verification != nullptr &&
              X509_STORE_CTX_init(verification.get(), SSL_CTX_get_cert_store(context), leaf,
                                  SSL_get_peer_cert_chain(session)) == 1);
  // A connection may outlast its certificate, and the removal of another CA must not change that.
  X509_STORE_CTX_set_flags(verification.get(),
                           X509_V_FLAG_PARTIAL_CHAIN | X509_V_FLAG_NO_CHECK_TIME);
  const bool is_trusted = X509_verify_cert(verification.get()) == 1;
  ERR_clear_error();
  return is_trusted;
}

class ReloadingTlsContext;

// What a session knows about the CAs that its peer was last verified with.
struct SessionTrust {
  std::weak_ptr<ReloadingTlsContext> source;
  const Clock* clock;
  MonotonicTime next_check_time;  // The source does not reload its files before this time.
  uint64_t ca_removal_count;
};

// Returns the ex_data index under which a session owns its SessionTrust.
int SessionTrustIndex() {
  static const int index = SSL_get_ex_new_index(
      0, nullptr, nullptr, nullptr,
      [](void*, void* trust, CRYPTO_EX_DATA*, int, long, void*) {  // NOLINT(google-runtime-int)
        delete static_cast<SessionTrust*>(trust);
      });
  return index;
}

class ReloadingTlsContext final : public TlsContext,
                                  public std::enable_shared_from_this<ReloadingTlsContext> {
 public:
  struct Loaded {
    SslContext context;
    MonotonicTime next_check_time;  // When the files are next compared with `context`.
    uint64_t ca_removal_count = 0;
  };

  ReloadingTlsContext(Side side, TlsFiles files, const Clock* clock, Logger* logger,
                      const FileStamps& stamps, SslContext context)
      : side_(side),
        files_(std::move(files)),
        clock_(clock),
        logger_(logger),
        stamps_(stamps),
        loaded_{std::move(context), clock->Monotonic() + kReloadCheckInterval} {}

  TlsSession Accept(int fd) override {
    TlsSession session = NewSession(fd);
    SSL_set_accept_state(session.get());
    return session;
  }

  TlsSession Connect(int fd, const std::string& host) override {
    TlsSession session = NewSession(fd);
    SSL_set_connect_state(session.get());
    X509_VERIFY_PARAM* const params = SSL_get0_param(session.get());
    if (X509_VERIFY_PARAM_set1_ip_asc(params, host.c_str()) != 1) {
      const std::string name(absl::StripSuffix(host, "."));  // Certificates omit the root's label.
      SSL_set_hostflags(session.get(), kHostCheckFlags);
      SSL_set1_host(session.get(), name.c_str());
      SSL_set_tlsext_host_name(session.get(), name.c_str());
    }
    if (!files_.spiffe_id.empty()) {
      // The peer rules check the ID instead. The host remains the name that the client requests.
      X509_VERIFY_PARAM_set1_ip(params, nullptr, 0);
      X509_VERIFY_PARAM_set1_host(params, nullptr, 0);
    }
    return session;
  }

  uint64_t CaRemovalCount() override { return Current().ca_removal_count; }

  // Reloads the files if they have changed and a check is due.
  Loaded Current() {
    absl::MutexLock lock(&mutex_);
    const MonotonicTime now = clock_->Monotonic();
    if (now < loaded_.next_check_time) return loaded_;
    loaded_.next_check_time = now + kReloadCheckInterval;
    const FileStamps stamps = StatFiles(files_);
    if (stamps == stamps_) return loaded_;
    // A failure may end without a change of the files, so the next check tries again.
    auto reloaded = MakeContext(side_, files_);
    const bool is_new_error = std::exchange(reload_status_, reloaded.status()) != reloaded.status();
    if (reloaded.ok()) {
      logger_->Info("reloaded certificates").With("file", files_.certificate);
      if (!files_.trusted_ca.empty() && RemovesCa(loaded_.context.get(), reloaded->get())) {
        ++loaded_.ca_removal_count;
        logger_->Info("a CA was removed; closing the connections that depend on it")
            .With("file", files_.trusted_ca);
      }
      stamps_ = stamps;
      loaded_.context = *std::move(reloaded);
    } else if (is_new_error) {
      logger_->Error("failed to reload certificates; keeping the previous ones")
          .With("error", reloaded.status().message());
    }
    return loaded_;
  }

 private:
  TlsSession NewSession(int fd) {
    const Loaded loaded = Current();
    TlsSession session(SSL_new(loaded.context.get()));
    SYNOD_CHECK(session != nullptr) << TakeLastOpenSslError();
    SYNOD_CHECK(SSL_set_fd(session.get(), fd) == 1);
    if (!files_.trusted_ca.empty()) {
      auto* const trust = new SessionTrust{weak_from_this(), clock_, loaded.next_check_time,
                                           loaded.ca_removal_count};
      SYNOD_CHECK(SSL_set_ex_data(session.get(), SessionTrustIndex(), trust) == 1);
    }
    return session;
  }

  const Side side_;
  const TlsFiles files_;
  const Clock* const clock_;
  Logger* const logger_;
  absl::Mutex mutex_;
  // Stamps of the files that `loaded_` was made from.
  FileStamps stamps_ ABSL_GUARDED_BY(mutex_);
  absl::Status reload_status_ ABSL_GUARDED_BY(mutex_);
  Loaded loaded_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace

void FreeTlsSession::operator()(ssl_st* session) const {
  SSL_free(session);
}

bool HasLostTrust(SSL* session) {
  auto* const trust = static_cast<SessionTrust*>(SSL_get_ex_data(session, SessionTrustIndex()));
  if (trust == nullptr || trust->clock->Monotonic() < trust->next_check_time) return false;
  // A handshake uses the CAs of its start, so the first check must follow its end.
  if (SSL_is_init_finished(session) != 1) return false;
  const std::shared_ptr<ReloadingTlsContext> source = trust->source.lock();
  if (source == nullptr) return false;

  const ReloadingTlsContext::Loaded loaded = source->Current();
  if (loaded.ca_removal_count != trust->ca_removal_count &&
      !TrustsPeer(loaded.context.get(), session)) {
    return true;
  }
  trust->next_check_time = loaded.next_check_time;
  trust->ca_removal_count = loaded.ca_removal_count;
  return false;
}

absl::Status TlsContext::Check(const TlsFiles& files) {
  return MakeContext(Side::kServer, files).status();
}

absl::StatusOr<std::shared_ptr<TlsContext>> TlsContext::Load(Side side, const TlsFiles& files,
                                                             const Clock* clock, Logger* logger) {
  const FileStamps stamps = StatFiles(files);
  ASSIGN_OR_RETURN(auto context, MakeContext(side, files));
  return std::make_shared<ReloadingTlsContext>(side, files, clock, logger, stamps,
                                               std::move(context));
}

}  // namespace synod
