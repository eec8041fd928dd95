#include "common/tls/certificates.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <openssl/x509v3.h>

#include <algorithm>
#include <ctime>
#include <memory>
#include <optional>
#include <utility>

#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/tls/tls_context.h"

namespace synod {
namespace {

constexpr absl::Duration kMaxExpiryWarningPeriod = absl::Hours(30 * 24);
constexpr absl::Duration kExpiryLogInterval = absl::Hours(1);
constexpr char kTimeFormat[] = "%Y-%m-%dT%H:%M:%SZ";
constexpr char kCaFlagSuffix[] = "trusted-ca-file";

using Certificate = std::unique_ptr<X509, decltype(&X509_free)>;

std::vector<Certificate> ReadCertificates(const std::string& path) {
  std::vector<Certificate> certificates;
  if (path.empty()) return certificates;
  const std::unique_ptr<BIO, decltype(&BIO_free)> file(BIO_new_file(path.c_str(), "r"), BIO_free);
  while (X509* next = file ? PEM_read_bio_X509(file.get(), nullptr, nullptr, nullptr) : nullptr) {
    certificates.emplace_back(next, X509_free);
  }
  ERR_clear_error();
  return certificates;
}

absl::Time ToTime(const ASN1_TIME* time) {
  std::tm fields{};
  return ASN1_TIME_to_tm(time, &fields) == 1 ? absl::FromTM(fields, absl::UTCTimeZone())
                                             : absl::UnixEpoch();
}

std::string FormatUtcTime(absl::Time time) {
  return absl::FormatTime(kTimeFormat, time, absl::UTCTimeZone());
}

std::vector<CertificateExpiry> ReadExpiries(const TlsFlagGroup& group) {
  std::vector<CertificateExpiry> expiries;
  for (const auto& [suffix, path] : {std::pair("cert-file", &group.files.certificate),
                                     std::pair(kCaFlagSuffix, &group.files.trusted_ca)}) {
    std::optional<CertificateExpiry> earliest;
    for (const Certificate& certificate : ReadCertificates(*path)) {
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
    tracked_groups_.clear();
    for (TlsFlagGroup& group : groups) tracked_groups_.push_back({std::move(group)});
  }
  Poll();
}

void CertificateMonitor::Poll() {
  const absl::MutexLock lock(&mutex_);
  if (clock_->Monotonic() - log_interval_start_ >= kExpiryLogInterval) {
    logged_messages_.clear();
    log_interval_start_ = clock_->Monotonic();
  }
  const absl::Time now = clock_->Wall();
  for (TrackedGroup& tracked_group : tracked_groups_) {
    std::vector<CertificateExpiry> current_expiries = ReadExpiries(tracked_group.source);
    if (current_expiries != tracked_group.expiries &&
        TlsContext::Check(tracked_group.source.files).ok()) {
      tracked_group.expiries = std::move(current_expiries);
    }
    for (const CertificateExpiry& expiry : tracked_group.expiries) {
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
  std::vector<CertificateExpiry> all_expiries;
  for (const TrackedGroup& tracked_group : tracked_groups_) {
    all_expiries.insert(all_expiries.end(), tracked_group.expiries.begin(),
                        tracked_group.expiries.end());
  }
  return all_expiries;
}

}  // namespace synod
