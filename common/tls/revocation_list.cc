#include "common/tls/revocation_list.h"

#include <openssl/err.h>
#include <openssl/pem.h>
#include <sys/stat.h>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/base/clock.h"
#include "common/base/sha256.h"

namespace synod {
namespace {

constexpr absl::Duration kRefreshInterval = absl::Seconds(1);

std::string FormatSerial(const ASN1_INTEGER* serial) {
  return absl::BytesToHexString({reinterpret_cast<const char*>(ASN1_STRING_get0_data(serial)),
                                 static_cast<size_t>(ASN1_STRING_length(serial))});
}

// Takes ownership of `crl`. Returns false if it is null.
bool AddSerials(X509_CRL* crl, RevocationList::Serials& serials) {
  if (crl == nullptr) return false;
  const STACK_OF(X509_REVOKED)* const revoked = X509_CRL_get_REVOKED(crl);
  for (int i = 0; i < sk_X509_REVOKED_num(revoked); ++i)
    serials.insert(FormatSerial(X509_REVOKED_get0_serialNumber(sk_X509_REVOKED_value(revoked, i))));
  X509_CRL_free(crl);
  return true;
}

bool ReadSerials(const std::string& path, RevocationList::Serials& serials) {
  const std::unique_ptr<BIO, decltype(&BIO_free)> file(BIO_new_file(path.c_str(), "rb"), BIO_free);
  if (file == nullptr) return false;
  bool found = false;
  while (AddSerials(PEM_read_bio_X509_CRL(file.get(), nullptr, nullptr, nullptr), serials))
    found = true;
  if (found) return ERR_GET_REASON(ERR_peek_last_error()) == PEM_R_NO_START_LINE;
  return BIO_reset(file.get()) == 0 && AddSerials(d2i_X509_CRL_bio(file.get(), nullptr), serials);
}

}  // namespace

std::string SerialOf(const X509* certificate) {
  return FormatSerial(X509_get0_serialNumber(certificate));
}

std::string KeySerialOf(const X509* certificate) {
  constexpr size_t kSerialBytes = 19;  // With the prefix, the 20 bytes that RFC 5280 allows.
  const ASN1_BIT_STRING* const key = X509_get0_pubkey_bitstr(certificate);
  Sha256 hash;
  hash.Add({reinterpret_cast<const char*>(ASN1_STRING_get0_data(key)),
            static_cast<size_t>(ASN1_STRING_length(key))});
  // The prefix keeps leading zeros from being dropped.
  return "01" + absl::BytesToHexString(hash.Finish().substr(0, kSerialBytes));
}

absl::StatusOr<std::shared_ptr<RevocationList>> RevocationList::Load(const std::string& path) {
  if (path.empty()) return nullptr;
  const std::shared_ptr<RevocationList> list(new RevocationList(path));
  if (list->Current() != nullptr) return list;
  return absl::InvalidArgumentError(
      absl::StrCat(path, ": not a certificate revocation list in PEM or DER"));
}

std::shared_ptr<const RevocationList::Serials> RevocationList::Current() {
  const MonotonicTime now = SystemClock().Monotonic();
  const absl::MutexLock lock(&mutex_);
  if (now >= next_refresh_time_) {
    next_refresh_time_ = now + kRefreshInterval;
    Refresh();
  }
  return serials_;
}

void RevocationList::Refresh() {
  struct stat info{};
  if (stat(path_.c_str(), &info) != 0) return;
  const std::array<int64_t, 4> version = {info.st_mtim.tv_sec, info.st_mtim.tv_nsec,
                                          static_cast<int64_t>(info.st_ino), info.st_size};
  if (version == file_version_) return;

  auto serials = std::make_shared<Serials>();
  const bool is_read = ReadSerials(path_, *serials);
  ERR_clear_error();
  if (!is_read) return;
  serials_ = std::move(serials);
  file_version_ = version;
}

}  // namespace synod
