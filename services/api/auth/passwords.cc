#include "services/api/auth/passwords.h"

#include <crypt.h>
#include <openssl/crypto.h>

#include <memory>

#include "absl/strings/match.h"
#include "common/base/check.h"

namespace synod::api {
namespace {

constexpr size_t kMaxPasswordBytes = 72;

// Hashes `password`. `setting` specifies the algorithm, cost and salt, as in crypt(3). Returns an
// empty string if `setting` is invalid.
std::string Crypt(const std::string& password, const std::string& setting) {
  const auto scratch = std::make_unique<crypt_data>();
  const char* const hash = crypt_r(password.c_str(), setting.c_str(), scratch.get());
  std::string out = hash == nullptr || hash[0] != '$' ? "" : hash;
  OPENSSL_cleanse(scratch.get(), sizeof *scratch);
  return out;
}

// Returns a bcrypt setting with the given cost and a random salt.
std::string NewBcryptSetting(int cost) {
  char setting[CRYPT_GENSALT_OUTPUT_SIZE];
  const auto rounds = static_cast<unsigned long>(cost);  // NOLINT(google-runtime-int): C API type
  SYNOD_CHECK(crypt_gensalt_rn("$2b$", rounds, nullptr, 0, setting, sizeof setting) != nullptr);
  return setting;
}

}  // namespace

absl::StatusOr<std::string> HashPassword(const std::string& password, int cost) {
  // As in etcd, return the bcrypt library's error message with the status code Unknown.
  if (password.size() > kMaxPasswordBytes) {
    return absl::UnknownError("bcrypt: password length exceeds 72 bytes");
  }
  if (password.contains('\0')) {
    return absl::InvalidArgumentError("synod: password must not contain a NUL byte");
  }
  std::string hash = Crypt(password, NewBcryptSetting(cost));
  SYNOD_CHECK(!hash.empty());
  return hash;
}

std::string DummyPasswordHash(const std::string& password, int cost) {
  return Crypt(password, NewBcryptSetting(cost));
}

bool VerifyPassword(const std::string& password, const std::string& hash, int dummy_cost) {
  // Accept only bcrypt hashes. A client can store an arbitrary hash, and some of libcrypt's other
  // algorithms could use unbounded memory to verify a maliciously crafted one.
  if (!absl::StartsWith(hash, "$2") || password.contains('\0')) {
    DummyPasswordHash(password, dummy_cost);
    return false;
  }
  // Go's "2a" variant is equivalent to libcrypt's "2b".
  std::string expected = hash;
  if (absl::StartsWith(expected, "$2a$")) expected[2] = 'b';
  const std::string actual = Crypt(password, expected);
  return actual.size() == expected.size() &&
         CRYPTO_memcmp(actual.data(), expected.data(), expected.size()) == 0;
}

void WipePassword(std::string* password) {
  OPENSSL_cleanse(password->data(), password->size());
  password->clear();
}

}  // namespace synod::api
