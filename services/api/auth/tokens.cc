#include "services/api/auth/tokens.h"

#include <openssl/rand.h>

#include <map>
#include <nlohmann/json.hpp>
#include <utility>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/base/check.h"

namespace synod::api {
namespace {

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
  return claims.is_object() ? claims : json::object();
}

// Returns whether `claim` is a nonnegative number that fits in an int64_t.
bool IsNonNegativeInt64(const json& claim) {
  return claim.is_number() && claim.get<double>() >= 0 && claim.get<double>() < 0x1p63;
}

absl::Status OptionError(absl::string_view reason) {
  return absl::InvalidArgumentError(absl::StrCat("--auth-token: ", reason));
}

}  // namespace

std::string NewTokenKey() {
  unsigned char key[32];
  SYNOD_CHECK(RAND_priv_bytes(key, sizeof key) == 1) << "RAND_priv_bytes failed";
  return std::string(key, key + sizeof key);
}

absl::StatusOr<std::shared_ptr<const TokenProvider>> TokenProvider::Create(absl::string_view option,
                                                                           absl::Duration ttl,
                                                                           const Clock* clock) {
  if (option == "simple") return std::make_shared<const TokenProvider>(nullptr, ttl, clock);
  const std::vector<std::string> parts = absl::StrSplit(option, ',');
  if (parts.front() != "jwt") {
    return OptionError(
        absl::StrCat("invalid token type '", parts.front(), "'; must be simple or jwt"));
  }
  std::map<std::string, std::string> values = {
      {"sign-method", ""}, {"pub-key", ""}, {"priv-key", ""}, {"ttl", ""}};
  for (size_t i = 1; i < parts.size(); ++i) {
    const std::pair<std::string, std::string> pair =
        absl::StrSplit(parts[i], absl::MaxSplits('=', 1));
    const auto value = values.find(pair.first);
    if (value == values.end() || !value->second.empty() || pair.second.empty()) {
      return OptionError(
          absl::StrCat("invalid option '", parts[i], "'; jwt accepts sign-method, ",
                       "pub-key, priv-key and ttl, each at most once, as name=value"));
    }
    value->second = pair.second;
  }
  absl::Duration lifetime = kDefaultJwtTtl;
  if (!values["ttl"].empty() &&
      (!absl::ParseDuration(values["ttl"], &lifetime) || lifetime <= absl::ZeroDuration())) {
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
  const std::string signing_input =
      absl::StrCat(EncodeJwtSegment({{"alg", key->algorithm()}, {"typ", "JWT"}}), ".",
                   EncodeJwtSegment({{"username", user},
                                     {"revision", auth_store.revision()},
                                     {"exp", absl::ToUnixSeconds(clock_->Wall() + ttl_)}}));
  return absl::StrCat(signing_input, ".", absl::WebSafeBase64Escape(key->Sign(signing_input)));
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
  const json expiry = claims.value("exp", json());
  if (!name.is_string() || !IsNonNegativeInt64(revision)) return std::nullopt;
  if (expiry.is_number() && !IsNonNegativeInt64(expiry)) return std::nullopt;
  const Claims verified_claims{
      {name.get<std::string>(), revision.get<uint64_t>()},
      expiry.is_number() ? absl::FromUnixSeconds(expiry.get<int64_t>()) : absl::InfiniteFuture(),
      key};
  absl::MutexLock lock(&mutex_);
  if (verified_tokens_.size() >= kMaxCachedTokens) verified_tokens_.clear();
  verified_tokens_.insert_or_assign(token, verified_claims);
  return verified_claims;
}

std::optional<kv::Principal> TokenProvider::Authenticate(absl::string_view token,
                                                         const kv::AuthStore& auth_store) const {
  if (!HasKey(auth_store)) return std::nullopt;
  const std::optional<Claims> claims = Verify(std::string(token), auth_store);
  if (!claims || clock_->Wall() >= claims->expiry) return std::nullopt;
  const kv::User* const user = auth_store.FindUser(claims->principal.user);
  if (user == nullptr || claims->principal.revision < user->credential_revision)
    return std::nullopt;
  return claims->principal;
}

}  // namespace synod::api
