// Incremental SHA-256. Not thread-safe.
#ifndef SYNOD_COMMON_BASE_SHA256_H_
#define SYNOD_COMMON_BASE_SHA256_H_

#include <openssl/evp.h>

#include <cstddef>
#include <memory>
#include <string>

#include "absl/strings/string_view.h"

namespace synod {

class Sha256 {
 public:
  static constexpr size_t kDigestBytes = 32;

  Sha256() { EVP_DigestInit_ex(context_.get(), EVP_sha256(), nullptr); }

  void Add(absl::string_view bytes) {
    EVP_DigestUpdate(context_.get(), bytes.data(), bytes.size());
  }

  // Returns the digest, which is kDigestBytes long. The object must not be used afterward.
  std::string Finish() {
    std::string hash(kDigestBytes, '\0');
    EVP_DigestFinal_ex(context_.get(), reinterpret_cast<unsigned char*>(hash.data()), nullptr);
    return hash;
  }

 private:
  struct ContextDeleter {
    void operator()(EVP_MD_CTX* context) const { EVP_MD_CTX_free(context); }
  };
  const std::unique_ptr<EVP_MD_CTX, ContextDeleter> context_{EVP_MD_CTX_new()};
};

}  // namespace synod

#endif  // SYNOD_COMMON_BASE_SHA256_H_
