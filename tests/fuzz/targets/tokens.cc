// Fuzzes the verification of simple tokens and JWTs, with one algorithm from each JWT family. Only
// a byte-for-byte copy of an issued token may pass verification, and only with the key that signed
// it.
//
// The first byte of the input selects the algorithm. The rest is a token. If the token has exactly
// two lines, the target also builds several JWTs with forged signatures. The first line is their
// header, and the second line holds their claims.
#include "services/api/auth/tokens.h"

#include <openssl/evp.h>
#include <openssl/pem.h>

#include <cstdio>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"
#include "common/base/check.h"
#include "tests/fuzz/target.h"
#include "tests/support/manual_clock.h"
#include "tests/support/process/temp_dir.h"

namespace synod::fuzz {
namespace tokens {

kv::AuthStore AuthStoreWithKey(const std::string& key) {
  kv::AuthStore auth_store;
  for (const kv::AuthChange& change :
       std::vector<kv::AuthChange>{kv::AddUser{"root"}, kv::GrantRole{"root", "root"},
                                   kv::AddUser{"alice"}, kv::EnableAuth{key}}) {
    SYNOD_CHECK(auth_store.Apply(change) == kv::Error::kNone);
  }
  return auth_store;
}

// Writes a new private key for `algorithm`. HS256 uses the text of the file as its secret.
void WriteSigningKey(const std::string& algorithm, const std::string& path) {
  EVP_PKEY* const key = algorithm == "ES256" ? EVP_PKEY_Q_keygen(nullptr, nullptr, "EC", "P-256")
                        : algorithm == "RS256" || algorithm == "PS256"
                            ? EVP_PKEY_Q_keygen(nullptr, nullptr, "RSA", size_t{2048})
                            : EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519");
  std::FILE* const file = std::fopen(path.c_str(), "w");
  SYNOD_CHECK(key != nullptr && file != nullptr);
  PEM_write_PrivateKey(file, key, nullptr, nullptr, 0, nullptr, nullptr);
  std::fclose(file);
  EVP_PKEY_free(key);
}

// One issuer per algorithm. The issuers are reused for all inputs, because generating keys is slow.
struct TokenIssuers {
  struct Issuer {
    std::shared_ptr<const api::TokenProvider> provider;
    std::map<std::string, std::string> issued_tokens = {};  // maps a token to its user name
  };

  TokenIssuers() {
    const testing::TempDir directory;
    Add("simple");
    for (const char* algorithm : {"HS256", "RS256", "PS256", "ES256", "EdDSA"}) {
      WriteSigningKey(algorithm, directory / algorithm);
      Add(absl::StrCat("jwt,sign-method=", algorithm, ",priv-key=", directory / algorithm));
    }
  }

  void Add(const std::string& option) {
    const auto provider = api::TokenProvider::Create(option, absl::Minutes(5), &clock);
    SYNOD_CHECK(provider.ok()) << provider.status();
    Issuer& issuer = entries.emplace_back(Issuer{*provider});
    for (const char* user : {"root", "alice"})
      issuer.issued_tokens[(*provider)->Sign(user, auth_store)] = user;
  }

  testing::ManualClock clock;
  const kv::AuthStore auth_store = AuthStoreWithKey("the key of this cluster");
  const kv::AuthStore other_auth_store = AuthStoreWithKey("the key of another cluster");
  std::vector<Issuer> entries;
};

const TokenIssuers& Issuers() {
  static const auto& issuers = *new TokenIssuers;
  return issuers;
}

void CheckToken(const TokenIssuers::Issuer& issuer, const std::string& token) {
  const auto claims = issuer.provider->Authenticate(token, Issuers().auth_store);
  const auto it = issuer.issued_tokens.find(token);
  SYNOD_CHECK(claims.has_value() == (it != issuer.issued_tokens.end()))
      << (claims ? "accepted: " : "rejected: ") << absl::CHexEscape(token);
  SYNOD_CHECK(!claims || claims->principal.user == it->second) << token;
}

void RunToken(absl::string_view input) {
  if (input.empty()) return;
  const auto& issuers = Issuers().entries;
  const TokenIssuers::Issuer& issuer =
      issuers[static_cast<uint8_t>(input.front()) % issuers.size()];
  const std::string token(input.substr(1));
  CheckToken(issuer, token);
  SYNOD_CHECK(!issuers.front().provider->Authenticate(token, Issuers().other_auth_store)) << token;

  const std::vector<std::string> parts = absl::StrSplit(token, '\n');
  if (parts.size() != 2) return;
  const std::string signing_input =
      absl::StrCat(absl::WebSafeBase64Escape(parts[0]), ".", absl::WebSafeBase64Escape(parts[1]));
  CheckToken(issuer, signing_input + ".");
  CheckToken(issuer, absl::StrCat(signing_input, ".",
                                  absl::WebSafeBase64Escape(
                                      api::SigningKey::FromSecret("")->Sign(signing_input))));
  for (const auto& [issued_token, user] : issuer.issued_tokens) {
    CheckToken(issuer, signing_input + issued_token.substr(issued_token.rfind('.')));
  }
}

std::vector<std::string> TokenSeeds() {
  std::vector<std::string> seeds;
  for (size_t i = 0; i < Issuers().entries.size(); ++i) {
    const std::string selector(1, static_cast<char>(i));
    for (const auto& [token, user] : Issuers().entries[i].issued_tokens) {
      for (const char* suffix : {"", "=", " "}) seeds.push_back(selector + token + suffix);
    }
    for (const char* algorithm : {"none", "HS256"}) {
      seeds.push_back(absl::StrCat(selector, R"({"alg":")", algorithm, R"(","typ":"JWT"})", "\n",
                                   R"({"exp":9999999999,"revision":9,"username":"root"})"));
    }
  }
  return seeds;
}

}  // namespace tokens

const Target kTokens{"tokens", tokens::RunToken, tokens::TokenSeeds};

}  // namespace synod::fuzz
