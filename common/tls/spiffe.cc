#include "common/tls/spiffe.h"

#include <openssl/err.h>
#include <openssl/pem.h>

#include <algorithm>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_split.h"
#include "absl/strings/strip.h"
#include "common/tls/x509.h"

namespace synod {

bool IsSpiffeId(absl::string_view text) {
  if (!absl::ConsumePrefix(&text, "spiffe://")) return false;
  const auto is_segment = [](absl::string_view segment) {
    return !segment.empty() && segment != "." && segment != ".." &&
           std::ranges::all_of(segment, [](unsigned char c) {
             return absl::ascii_isalnum(c) || c == '.' || c == '-' || c == '_';
           });
  };
  const std::vector<absl::string_view> segments = absl::StrSplit(text, '/');
  const absl::string_view trust_domain = segments.front();
  return segments.size() > 1 && std::ranges::all_of(segments, is_segment) &&
         std::ranges::none_of(trust_domain, absl::ascii_isupper);
}

bool HasSpiffeId(const X509* certificate, absl::string_view id) {
  const OpenSslPtr<GENERAL_NAMES, GENERAL_NAMES_free> names(static_cast<GENERAL_NAMES*>(
      X509_get_ext_d2i(certificate, NID_subject_alt_name, nullptr, nullptr)));
  std::vector<absl::string_view> uris;
  for (int i = 0; i < sk_GENERAL_NAME_num(names.get()); ++i) {
    const GENERAL_NAME* const name = sk_GENERAL_NAME_value(names.get(), i);
    if (name->type != GEN_URI) continue;
    uris.emplace_back(reinterpret_cast<const char*>(ASN1_STRING_get0_data(name->d.ia5)),
                      static_cast<size_t>(ASN1_STRING_length(name->d.ia5)));
  }
  // X509-SVID, section 2: a certificate with several URIs must be rejected.
  return uris.size() == 1 && uris.front() == id;
}

bool PemHasSpiffeId(absl::string_view pem, absl::string_view id) {
  const OpenSslPtr<BIO, BIO_free> input(BIO_new_mem_buf(pem.data(), static_cast<int>(pem.size())));
  const Certificate certificate(
      input == nullptr ? nullptr : PEM_read_bio_X509(input.get(), nullptr, nullptr, nullptr));
  ERR_clear_error();
  return certificate != nullptr && HasSpiffeId(certificate.get(), id);
}

}  // namespace synod
