#include "common/tls/certificates.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/ssl.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <map>
#include <memory>
#include <optional>
#include <tuple>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/tls/x509.h"

namespace synod {
namespace {

constexpr absl::Duration kMaxExpiryWarningPeriod = absl::Hours(30 * 24);
constexpr absl::Duration kExpiryLogInterval = absl::Hours(1);
constexpr char kTimeFormat[] = "%Y-%m-%dT%H:%M:%SZ";
constexpr char kCaFlagSuffix[] = "trusted-ca-file";

std::vector<Certificate> ReadCertificates(const std::string& path) {
  std::vector<Certificate> certificates;
  if (path.empty()) return certificates;
  const std::unique_ptr<BIO, decltype(&BIO_free)> file(BIO_new_file(path.c_str(), "r"), BIO_free);
  while (X509* next = file ? PEM_read_bio_X509(file.get(), nullptr, nullptr, nullptr) : nullptr) {
    certificates.emplace_back(next);
  }
  ERR_clear_error();
  return certificates;
}

std::string FormatUtcTime(absl::Time time) {
  return absl::FormatTime(kTimeFormat, time, absl::UTCTimeZone());
}

// The certificates that contexts use, by the option and the path from which they were loaded.
struct LoadedCertificates {
  using ByPath = std::map<std::string, std::vector<Certificate>>;

  void Add(const TlsFiles& files, TlsContext& context) {
    // A session without a socket has the configuration that the next connection would get.
    const TlsSession session = context.Accept(/*fd=*/-1);
    SSL_CTX* const loaded = SSL_get_SSL_CTX(session.get());
    if (!files.certificate.empty()) {
      std::vector<Certificate>& chain = chains[files.certificate];
      Share(SSL_CTX_get0_certificate(loaded), chain);
      STACK_OF(X509)* issuers = nullptr;
      SSL_CTX_get0_chain_certs(loaded, static_cast<void*>(&issuers));
      for (int i = 0; i < sk_X509_num(issuers); ++i) Share(sk_X509_value(issuers, i), chain);
    }
    if (!files.trusted_ca.empty()) {
      STACK_OF(X509)* const trusted = X509_STORE_get1_all_certs(SSL_CTX_get_cert_store(loaded));
      for (int i = 0; i < sk_X509_num(trusted); ++i)
        Share(sk_X509_value(trusted, i), cas[files.trusted_ca]);
      sk_X509_pop_free(trusted, X509_free);
    }
  }

  static void Share(X509* certificate, std::vector<Certificate>& list) {
    if (X509_up_ref(certificate) == 1) list.emplace_back(certificate);
  }

  ByPath chains;
  ByPath cas;
};

// Reads a file of `group` only if `loaded` has no certificates from it.
std::vector<CertificateExpiry> ReadExpiries(const TlsFlagGroup& group,
                                            const LoadedCertificates& loaded = {}) {
  std::vector<CertificateExpiry> expiries;
  for (const auto& [suffix, path, by_path] :
       {std::tuple("cert-file", &group.files.certificate, &loaded.chains),
        std::tuple(kCaFlagSuffix, &group.files.trusted_ca, &loaded.cas)}) {
    const auto in_use = by_path->find(*path);
    std::vector<Certificate> stored;
    if (in_use == by_path->end()) stored = ReadCertificates(*path);
    std::optional<CertificateExpiry> earliest;
    for (const Certificate& certificate : in_use == by_path->end() ? stored : in_use->second) {
      const absl::Time not_after = ToTime(X509_get0_notAfter(certificate.get()));
      if (earliest && earliest->not_after <= not_after) continue;
      earliest = {group.prefix + suffix, ToTime(X509_get0_notBefore(certificate.get())), not_after};
    }
    if (earliest) expiries.push_back(*std::move(earliest));
  }
  return expiries;
}

}  // namespace

bool IsIssuedBy(const std::string& path, const std::string& ca_path) {
  const std::vector<Certificate> ca_certificates = ReadCertificates(ca_path);
  bool is_issued = false;
  for (const Certificate& certificate : ReadCertificates(path)) {
    for (const Certificate& ca : ca_certificates) {
      is_issued = is_issued || X509_cmp(certificate.get(), ca.get()) == 0 ||
                  X509_verify(certificate.get(), X509_get0_pubkey(ca.get())) == 1;
    }
  }
  ERR_clear_error();
  return is_issued;
}

absl::Time CertificateExpiry::WarningTime() const {
  return not_after - std::min(kMaxExpiryWarningPeriod, (not_after - not_before) / 4);
}

CertificateExpiry::State CertificateExpiry::StateAt(absl::Time now) const {
  if (now > not_after) return State::kExpired;
  return now > WarningTime() ? State::kExpiresSoon : State::kValid;
}

std::string CertificateExpiry::Describe(absl::Time now) const {
  return absl::StrCat("the certificate in --", flag, now > not_after ? " expired" : " expires",
                      " at ", FormatUtcTime(not_after), "; replace the file");
}

std::string FormatExpiries(const std::vector<CertificateExpiry>& expiries) {
  std::string text;
  for (const CertificateExpiry& expiry : expiries) {
    absl::StrAppend(&text, expiry.flag, " ", FormatUtcTime(expiry.not_before), " ",
                    FormatUtcTime(expiry.not_after), "\n");
  }
  return text;
}

std::vector<CertificateExpiry> ParseExpiries(absl::string_view text) {
  std::vector<CertificateExpiry> expiries;
  for (const absl::string_view line : absl::StrSplit(text, '\n')) {
    const std::vector<absl::string_view> words = absl::StrSplit(line, ' ');
    absl::Time not_before;
    absl::Time not_after;
    if (words.size() == 3 && absl::ParseTime(kTimeFormat, words[1], &not_before, nullptr) &&
        absl::ParseTime(kTimeFormat, words[2], &not_after, nullptr)) {
      expiries.push_back({std::string(words[0]), not_before, not_after});
    }
  }
  return expiries;
}

absl::Status CheckExpiries(const std::vector<TlsFlagGroup>& groups, absl::Time now,
                           std::vector<std::string>& warnings) {
  for (const TlsFlagGroup& group : groups) {
    for (const CertificateExpiry& expiry : ReadExpiries(group)) {
      const CertificateExpiry::State state = expiry.StateAt(now);
      if (state == CertificateExpiry::State::kValid) continue;
      if (state == CertificateExpiry::State::kExpired &&
          !absl::EndsWith(expiry.flag, kCaFlagSuffix)) {
        return absl::InvalidArgumentError(expiry.Describe(now));
      }
      warnings.push_back(expiry.Describe(now));
    }
  }
  return absl::OkStatus();
}

CertificateMonitor::CertificateMonitor(std::vector<TlsFlagGroup> groups, const Clock* clock,
                                       Logger* logger)
    : clock_(clock), logger_(logger), log_interval_start_(clock->Monotonic()) {
  SetGroups(std::move(groups));
}

void CertificateMonitor::SetGroups(std::vector<TlsFlagGroup> groups) {
  {
    const absl::MutexLock lock(&mutex_);
    groups_ = std::move(groups);
  }
  Poll();
}

void CertificateMonitor::Track(const TlsFiles& files, const std::shared_ptr<TlsContext>& context) {
  const absl::MutexLock lock(&mutex_);
  contexts_.push_back({files, context});
}

void CertificateMonitor::Poll() {
  const absl::MutexLock lock(&mutex_);
  if (clock_->Monotonic() - log_interval_start_ >= kExpiryLogInterval) {
    logged_messages_.clear();
    log_interval_start_ = clock_->Monotonic();
  }
  const absl::Time now = clock_->Wall();
  std::erase_if(contexts_, [](const TrackedContext& entry) { return entry.context.expired(); });
  LoadedCertificates loaded;
  for (const TrackedContext& entry : contexts_) {
    if (const auto context = entry.context.lock()) loaded.Add(entry.files, *context);
  }

  expiries_.clear();
  for (const TlsFlagGroup& group : groups_) {
    for (const CertificateExpiry& expiry : ReadExpiries(group, loaded)) {
      expiries_.push_back(expiry);
      const CertificateExpiry::State state = expiry.StateAt(now);
      if (state == CertificateExpiry::State::kValid) continue;
      std::string description = expiry.Describe(now);
      if (std::find(logged_messages_.begin(), logged_messages_.end(), description) !=
          logged_messages_.end())
        continue;
      logged_messages_.push_back(std::move(description));
      (state == CertificateExpiry::State::kExpired ? logger_->Error("certificate expired")
                                                   : logger_->Warn("certificate expires soon"))
          .With("flag", expiry.flag)
          .With("not_after", FormatUtcTime(expiry.not_after));
    }
  }
}

std::vector<CertificateExpiry> CertificateMonitor::expiries() const {
  const absl::MutexLock lock(&mutex_);
  return expiries_;
}

}  // namespace synod
