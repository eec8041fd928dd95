#include "services/api/auth/tokens.h"

#include <openssl/ecdsa.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <openssl/pem.h>
#include <openssl/rand.h>
#include <openssl/rsa.h>

#include <algorithm>
#include <iterator>
#include <map>
#include <nlohmann/json.hpp>
#include <utility>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/base/check.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/config/user_file.h"

namespace synod::api {
namespace {

struct Algorithm {
  absl::string_view name;
  int key_type;
  const EVP_MD* (*digest)();  // Null if the algorithm has a built-in digest.
  int curve_bytes = 0;        // Size of each of the ECDSA values r and s.
  bool uses_pss = false;
};

constexpr Algorithm kAlgorithms[] = {
    {"HS256", EVP_PKEY_HMAC, EVP_sha256},         {"HS384", EVP_PKEY_HMAC, EVP_sha384},
    {"HS512", EVP_PKEY_HMAC, EVP_sha512},         {"RS256", EVP_PKEY_RSA, EVP_sha256},
    {"RS384", EVP_PKEY_RSA, EVP_sha384},          {"RS512", EVP_PKEY_RSA, EVP_sha512},
    {"PS256", EVP_PKEY_RSA, EVP_sha256, 0, true}, {"PS384", EVP_PKEY_RSA, EVP_sha384, 0, true},
    {"PS512", EVP_PKEY_RSA, EVP_sha512, 0, true}, {"ES256", EVP_PKEY_EC, EVP_sha256, 32},
    {"ES384", EVP_PKEY_EC, EVP_sha384, 48},       {"ES512", EVP_PKEY_EC, EVP_sha512, 66},
    {"EdDSA", EVP_PKEY_ED25519, nullptr},
};

struct OpenSslDeleter {
  void operator()(EVP_PKEY* key) const { EVP_PKEY_free(key); }
  void operator()(EVP_MD_CTX* context) const { EVP_MD_CTX_free(context); }
  void operator()(X509* certificate) const { X509_free(certificate); }
  void operator()(BIO* bytes) const { BIO_free(bytes); }
  void operator()(ECDSA_SIG* signature) const { ECDSA_SIG_free(signature); }
};
using Key = std::unique_ptr<EVP_PKEY, OpenSslDeleter>;
using Signature = std::unique_ptr<ECDSA_SIG, OpenSslDeleter>;

const unsigned char* AsBytes(absl::string_view message) {
  return reinterpret_cast<const unsigned char*>(message.data());
}
unsigned char* AsBytes(std::string& message) {
  return reinterpret_cast<unsigned char*>(message.data());
}

// Converts an ECDSA signature from OpenSSL's DER encoding to the JWT encoding, which is the
// concatenation of r and s.
std::string DerToRawSignature(absl::string_view der, int curve_bytes) {
  const unsigned char* der_cursor = AsBytes(der);
  const Signature signature(d2i_ECDSA_SIG(nullptr, &der_cursor, static_cast<int64_t>(der.size())));
  SYNOD_CHECK(signature != nullptr);
  std::string out(2 * static_cast<size_t>(curve_bytes), '\0');
  BN_bn2binpad(ECDSA_SIG_get0_r(signature.get()), AsBytes(out), curve_bytes);
  BN_bn2binpad(ECDSA_SIG_get0_s(signature.get()), AsBytes(out) + curve_bytes, curve_bytes);
  return out;
}

// Inverse of DerToRawSignature(). Returns an empty string if `raw` has the wrong size.
std::string RawToDerSignature(absl::string_view raw, int curve_bytes) {
  if (raw.size() != 2 * static_cast<size_t>(curve_bytes)) return "";
  const Signature signature(ECDSA_SIG_new());
  ECDSA_SIG_set0(signature.get(), BN_bin2bn(AsBytes(raw), curve_bytes, nullptr),
                 BN_bin2bn(AsBytes(raw) + curve_bytes, curve_bytes, nullptr));
  std::string out(static_cast<size_t>(i2d_ECDSA_SIG(signature.get(), nullptr)), '\0');
  unsigned char* der_cursor = AsBytes(out);
  i2d_ECDSA_SIG(signature.get(), &der_cursor);
  return out;
}

class OpenSslKey final : public SigningKey {
 public:
  OpenSslKey(const Algorithm& algorithm, Key key, bool can_sign)
      : algorithm_(algorithm), name_(algorithm.name), key_(std::move(key)), can_sign_(can_sign) {}

  const std::string& algorithm() const override { return name_; }
  bool can_sign() const override { return can_sign_; }

  std::string Sign(absl::string_view message) const override {
    const auto context = NewContext(EVP_DigestSignInit);
    size_t size = 0;
    SYNOD_CHECK(EVP_DigestSign(context.get(), nullptr, &size, AsBytes(message), message.size()) ==
                1);
    std::string signature(size, '\0');
    SYNOD_CHECK(EVP_DigestSign(context.get(), AsBytes(signature), &size, AsBytes(message),
                               message.size()) == 1);
    signature.resize(size);
    return algorithm_.curve_bytes == 0 ? signature
                                       : DerToRawSignature(signature, algorithm_.curve_bytes);
  }

  bool Verify(absl::string_view message, absl::string_view signature) const override {
    if (algorithm_.key_type == EVP_PKEY_HMAC) {
      const std::string expected = Sign(message);
      return signature.size() == expected.size() &&
             CRYPTO_memcmp(signature.data(), expected.data(), expected.size()) == 0;
    }
    std::string der;
    if (algorithm_.curve_bytes != 0) {
      der = RawToDerSignature(signature, algorithm_.curve_bytes);
      signature = der;
    }
    const auto context = NewContext(EVP_DigestVerifyInit);
    return EVP_DigestVerify(context.get(), AsBytes(signature), signature.size(), AsBytes(message),
                            message.size()) == 1;
  }

 private:
  template <class Init>
  std::unique_ptr<EVP_MD_CTX, OpenSslDeleter> NewContext(Init init) const {
    std::unique_ptr<EVP_MD_CTX, OpenSslDeleter> context(EVP_MD_CTX_new());
    EVP_PKEY_CTX* key_context = nullptr;
    const EVP_MD* const digest = algorithm_.digest == nullptr ? nullptr : algorithm_.digest();
    SYNOD_CHECK(init(context.get(), &key_context, digest, nullptr, key_.get()) == 1) << name_;
    if (algorithm_.uses_pss) {
      EVP_PKEY_CTX_set_rsa_padding(key_context, RSA_PKCS1_PSS_PADDING);
      EVP_PKEY_CTX_set_rsa_pss_saltlen(key_context, RSA_PSS_SALTLEN_DIGEST);
    }
    return context;
  }

  const Algorithm& algorithm_;
  const std::string name_;
  const Key key_;
  const bool can_sign_;
};

absl::Status FileError(const std::string& path, absl::string_view reason) {
  return absl::InvalidArgumentError(absl::StrCat(path, ": ", reason));
}

absl::StatusOr<std::string> ReadFile(const std::string& path) {
  absl::StatusOr<std::string> bytes = ReadUserFile(path);
  if (!bytes.ok()) return FileError(path, bytes.status().message());
  if (bytes->empty()) return FileError(path, "is empty");
  return bytes;
}

// Reads a public key, or else the key of a certificate. The certificate is not verified.
EVP_PKEY* ReadPublicKey(BIO* pem) {
  if (EVP_PKEY* key = PEM_read_bio_PUBKEY(pem, nullptr, nullptr, nullptr)) return key;
  ERR_clear_error();
  if (BIO_reset(pem) != 1) return nullptr;
  const std::unique_ptr<X509, OpenSslDeleter> certificate(
      PEM_read_bio_X509(pem, nullptr, nullptr, nullptr));
  return certificate == nullptr ? nullptr : X509_get_pubkey(certificate.get());
}

// Reads a PEM key and checks that it matches `algorithm`.
absl::StatusOr<Key> ReadKey(const std::string& path, bool is_private, const Algorithm& algorithm) {
  ASSIGN_OR_RETURN(const std::string bytes, ReadFile(path));
  const std::unique_ptr<BIO, OpenSslDeleter> pem(
      BIO_new_mem_buf(bytes.data(), static_cast<int>(bytes.size())));
  Key key(is_private ? PEM_read_bio_PrivateKey(pem.get(), nullptr, nullptr, nullptr)
                     : ReadPublicKey(pem.get()));
  if (key == nullptr || EVP_PKEY_base_id(key.get()) != algorithm.key_type ||
      (algorithm.curve_bytes != 0 && (EVP_PKEY_bits(key.get()) + 7) / 8 != algorithm.curve_bytes)) {
    return FileError(path, absl::StrCat("no PEM-encoded ", is_private ? "private" : "public",
                                        " key for ", algorithm.name));
  }
  return key;
}

std::shared_ptr<const SigningKey> MakeHmacKey(const Algorithm& algorithm,
                                              absl::string_view secret) {
  Key key(EVP_PKEY_new_raw_private_key(EVP_PKEY_HMAC, nullptr, AsBytes(secret), secret.size()));
  SYNOD_CHECK(key != nullptr);
  return std::make_shared<OpenSslKey>(algorithm, std::move(key), /*can_sign=*/true);
}

using nlohmann::json;

// etcd's default TTL for --auth-token=jwt.
constexpr absl::Duration kDefaultJwtTtl = absl::Minutes(5);

constexpr size_t kMaxCachedTokens = 4096;

std::string EncodeJwtSegment(const json& claims) {
  // Invalid UTF-8 is replaced. This is safe because a user whose name is not valid UTF-8 cannot
  // authenticate.
  return absl::WebSafeBase64Escape(claims.dump(-1, ' ', false, json::error_handler_t::replace));
}

// Returns an empty object if `segment` does not encode a JSON object.
json DecodeJwtSegment(absl::string_view segment) {
  std::string text;
  if (!absl::WebSafeBase64Unescape(segment, &text)) return json::object();
  json claims = json::parse(text, nullptr, /*allow_exceptions=*/false);
  // A copy would recurse through the nesting, which the caller controls.
  return claims.is_object() ? std::move(claims) : json::object();
}

// Returns whether `claim` is a nonnegative number that fits in an int64_t.
bool IsNonNegativeInt64(const json& claim) {
  return claim.is_number() && claim.get<double>() >= 0 && claim.get<double>() < 0x1p63;
}

// Returns whether the registered claims that are present have the types of RFC 7519, section 4.1.
bool HasValidRegisteredClaims(const json& claims) {
  const auto is_string = [](const json& value) { return value.is_string(); };
  for (const auto& [name, value] : claims.get_ref<const json::object_t&>()) {
    if ((name == "exp" || name == "nbf" || name == "iat") && !IsNonNegativeInt64(value))
      return false;
    if ((name == "iss" || name == "sub" || name == "jti") && !is_string(value)) return false;
    if (name == "aud" && !is_string(value) &&
        !(value.is_array() && std::all_of(value.begin(), value.end(), is_string))) {
      return false;
    }
  }
  return true;
}

// Precondition: HasValidRegisteredClaims(claims).
absl::Time TimeClaim(const json& claims, const char* name, absl::Time if_absent) {
  const auto claim = claims.find(name);
  return claim == claims.end() ? if_absent : absl::FromUnixSeconds(claim->get<int64_t>());
}

// The result contains no period, so it differs from the signing input of every token.
std::string VoucherSigningInput(absl::string_view name, const kv::User& user) {
  return absl::StrCat("synod voucher/", absl::WebSafeBase64Escape(name), "/",
                      user.credential_revision, "/", absl::WebSafeBase64Escape(user.password_hash));
}

absl::Status OptionError(absl::string_view reason) {
  return absl::InvalidArgumentError(absl::StrCat("--auth-token: ", reason));
}

}  // namespace

std::shared_ptr<const SigningKey> SigningKey::FromSecret(absl::string_view secret) {
  return MakeHmacKey(kAlgorithms[0], secret);
}

absl::StatusOr<std::shared_ptr<const SigningKey>> SigningKey::Load(const std::string& algorithm,
                                                                   const Files& files) {
  const auto* const algorithm_info =
      std::find_if(std::begin(kAlgorithms), std::end(kAlgorithms),
                   [&](const Algorithm& candidate) { return candidate.name == algorithm; });
  if (algorithm_info == std::end(kAlgorithms)) {
    std::string supported_names;
    for (const Algorithm& candidate : kAlgorithms)
      absl::StrAppend(&supported_names, " ", candidate.name);
    return absl::InvalidArgumentError(
        absl::StrCat("invalid sign-method '", algorithm, "'; must be one of", supported_names));
  }
  if (algorithm_info->key_type == EVP_PKEY_HMAC) {
    if (files.private_file.empty()) {
      return absl::InvalidArgumentError(
          absl::StrCat(algorithm, " requires a secret; set priv-key"));
    }
    ASSIGN_OR_RETURN(const std::string secret, ReadFile(files.private_file));
    return MakeHmacKey(*algorithm_info, secret);
  }
  Key public_key;
  if (!files.public_file.empty()) {
    ASSIGN_OR_RETURN(public_key, ReadKey(files.public_file, /*is_private=*/false, *algorithm_info));
  }
  if (files.private_file.empty()) {
    if (public_key == nullptr) {
      return absl::InvalidArgumentError(absl::StrCat(
          algorithm, " requires a key; set priv-key (or pub-key for verification only)"));
    }
    return std::make_shared<OpenSslKey>(*algorithm_info, std::move(public_key), /*can_sign=*/false);
  }
  ASSIGN_OR_RETURN(auto key, ReadKey(files.private_file, /*is_private=*/true, *algorithm_info));
  if (public_key != nullptr && EVP_PKEY_eq(key.get(), public_key.get()) != 1) {
    return FileError(files.public_file,
                     absl::StrCat("public key does not match ", files.private_file));
  }
  return std::make_shared<OpenSslKey>(*algorithm_info, std::move(key), /*can_sign=*/true);
}

std::string NewTokenKey() {
  unsigned char key[32];
  SYNOD_CHECK(RAND_priv_bytes(key, sizeof key) == 1) << "RAND_priv_bytes failed";
  return std::string(key, key + sizeof key);
}

absl::StatusOr<std::shared_ptr<const TokenProvider>> TokenProvider::Create(absl::string_view option,
                                                                           absl::Duration ttl,
                                                                           const Clock* clock) {
  std::vector<std::string> parts = SplitList(option);
  if (parts.empty()) parts.emplace_back();
  if (parts == std::vector<std::string>{"simple"})
    return std::make_shared<const TokenProvider>(nullptr, ttl, clock);
  if (parts.front() != "jwt") {
    return OptionError(
        absl::StrCat("invalid token type '", parts.front(), "'; must be simple or jwt"));
  }
  std::map<std::string, std::string> values = {
      {"sign-method", ""}, {"pub-key", ""}, {"priv-key", ""}, {"ttl", ""}};
  for (size_t i = 1; i < parts.size(); ++i) {
    const std::pair<std::string, std::string> pair = SplitAssignment(parts[i]);
    const auto value = values.find(pair.first);
    if (value == values.end() || !value->second.empty() || pair.second.empty()) {
      return OptionError(
          absl::StrCat("invalid option '", parts[i], "'; jwt accepts sign-method, ",
                       "pub-key, priv-key and ttl, each at most once, as name=value"));
    }
    value->second = pair.second;
  }
  const absl::Duration lifetime = values["ttl"].empty()
                                      ? kDefaultJwtTtl
                                      : ParseDuration(values["ttl"]).value_or(absl::ZeroDuration());
  if (lifetime == absl::ZeroDuration()) {
    return OptionError(absl::StrCat("invalid ttl '", values["ttl"],
                                    "'; must be a positive duration such as 5m or 30s"));
  }
  auto key = SigningKey::Load(values["sign-method"], {values["pub-key"], values["priv-key"]});
  if (!key.ok()) return OptionError(key.status().message());
  return std::make_shared<const TokenProvider>(*std::move(key), lifetime, clock);
}

std::shared_ptr<const SigningKey> TokenProvider::KeyFor(const kv::AuthStore& auth_store) const {
  if (configured_key_ != nullptr) return configured_key_;  // From --auth-token=jwt.
  absl::MutexLock lock(&mutex_);
  if (cached_key_ == nullptr || cached_secret_ != auth_store.token_key()) {
    verified_tokens_.clear();
    cached_secret_ = auth_store.token_key();
    cached_key_ = SigningKey::FromSecret(cached_secret_);
  }
  return cached_key_;
}

std::string TokenProvider::Sign(const std::string& user, const kv::AuthStore& auth_store) const {
  const auto key = KeyFor(auth_store);
  const std::string signing_input = absl::StrCat(
      EncodeJwtSegment({{"alg", key->algorithm()}, {"typ", "JWT"}}), ".",
      EncodeJwtSegment(
          {{"username", user}, {"revision", auth_store.revision()}, {"exp", NewExpiry()}}));
  return absl::StrCat(signing_input, ".", absl::WebSafeBase64Escape(key->Sign(signing_input)));
}

std::string TokenProvider::SignVoucher(const std::string& user,
                                       const kv::AuthStore& auth_store) const {
  const std::string signature =
      KeyFor(auth_store)->Sign(VoucherSigningInput(user, *auth_store.FindUser(user)));
  return absl::StrCat(absl::WebSafeBase64Escape(user), "/", absl::WebSafeBase64Escape(signature));
}

bool IsTrustedAsBalancer(const kv::User* user) {
  return user != nullptr && std::ranges::any_of(user->roles, [](const std::string& role) {
           return role == kBalancerRole || role == kv::AuthStore::kRoot;
         });
}

bool TokenProvider::IsTrustedVoucher(absl::string_view voucher,
                                     const kv::AuthStore& auth_store) const {
  const std::pair<absl::string_view, absl::string_view> parts =
      absl::StrSplit(voucher, absl::MaxSplits('/', 1));
  std::string name;
  std::string signature;
  if (!HasKey(auth_store) || !absl::WebSafeBase64Unescape(parts.first, &name) ||
      !absl::WebSafeBase64Unescape(parts.second, &signature)) {
    return false;
  }
  const kv::User* const user = auth_store.FindUser(name);
  return IsTrustedAsBalancer(user) &&
         KeyFor(auth_store)->Verify(VoucherSigningInput(name, *user), signature);
}

std::optional<TokenProvider::Claims> TokenProvider::Verify(const std::string& token,
                                                           const kv::AuthStore& auth_store) const {
  const auto key = KeyFor(auth_store);
  {
    absl::MutexLock lock(&mutex_);
    const auto cached = verified_tokens_.find(token);
    if (cached != verified_tokens_.end() && cached->second.key == key) return cached->second;
  }
  const std::vector<absl::string_view> parts = absl::StrSplit(token, '.');
  std::string signature;
  if (parts.size() != 3 || !absl::WebSafeBase64Unescape(parts[2], &signature)) return std::nullopt;
  // The base64 decoder ignores padding and whitespace, so different strings can decode to the same
  // signature. Accept only the canonical encoding.
  if (absl::WebSafeBase64Escape(signature) != parts[2]) return std::nullopt;
  const absl::string_view signing_input = absl::string_view(token).substr(0, token.rfind('.'));
  if (!key->Verify(signing_input, signature)) return std::nullopt;
  // Parse the JSON only after verifying the signature. The JSON library copies nested values
  // recursively, so untrusted input could overflow the stack.
  if (DecodeJwtSegment(parts[0]).value("alg", json()) != key->algorithm()) return std::nullopt;
  const json claims = DecodeJwtSegment(parts[1]);
  const json name = claims.value("username", json());
  const json revision = claims.value("revision", json());
  if (!name.is_string() || !IsNonNegativeInt64(revision) || !HasValidRegisteredClaims(claims))
    return std::nullopt;
  const Claims verified_claims{{name.get<std::string>(), revision.get<uint64_t>()},
                               TimeClaim(claims, "nbf", absl::InfinitePast()),
                               TimeClaim(claims, "exp", absl::InfiniteFuture()),
                               key};
  absl::MutexLock lock(&mutex_);
  if (verified_tokens_.size() >= kMaxCachedTokens) verified_tokens_.clear();
  verified_tokens_.insert_or_assign(token, verified_claims);
  return verified_claims;
}

std::optional<TokenProvider::Claims> TokenProvider::Authenticate(
    absl::string_view token, const kv::AuthStore& auth_store) const {
  if (!HasKey(auth_store)) return std::nullopt;
  std::optional<Claims> claims = Verify(std::string(token), auth_store);
  if (!claims || Now() < claims->not_before) return std::nullopt;
  const kv::User* const user = auth_store.FindUser(claims->principal.user);
  if (user == nullptr || claims->principal.revision < user->credential_revision)
    return std::nullopt;
  return claims;
}

}  // namespace synod::api
