// Tokens and passwords: what holds, until when, and what is none.
#include "services/api/auth/tokens.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <openssl/evp.h>
#include <openssl/pem.h>

#include <cstdio>
#include <string>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "services/api/auth/passwords.h"
#include "tests/support/manual_clock.h"
#include "tests/support/temp_dir.h"

namespace synod::api {
namespace {

using ::testing::HasSubstr;

kv::Rights SomeRights(const std::string& secret) {
  kv::Rights rights;
  for (const kv::RightsChange& change :
       {kv::RightsChange(kv::AddUser{"root"}), kv::RightsChange(kv::GrantRole{"root", "root"}),
        kv::RightsChange(kv::AddUser{"u"}), kv::RightsChange(kv::EnableAuth{secret})}) {
    EXPECT_EQ(rights.Apply(change), kv::Error::kNone);
  }
  return rights;
}

class TokensTest : public ::testing::Test {
 protected:
  // With both files, if there are any.
  std::string JwtOption(const std::string& method, const std::string& rest) const {
    return absl::StrCat("jwt,sign-method=", method, rest);
  }
  // Writes a new pair of keys and gives the options that name them.
  std::pair<std::string, std::string> NewKeys(EVP_PKEY* key) {
    const std::string name = absl::StrCat(directory_ / "key", ++keys_);
    std::FILE* file = std::fopen((name + ".priv").c_str(), "w");
    PEM_write_PrivateKey(file, key, nullptr, nullptr, 0, nullptr, nullptr);
    std::fclose(file);
    file = std::fopen((name + ".pub").c_str(), "w");
    PEM_write_PUBKEY(file, key);
    std::fclose(file);
    EVP_PKEY_free(key);
    return {absl::StrCat(",priv-key=", name, ".priv"), absl::StrCat(",pub-key=", name, ".pub")};
  }
  std::shared_ptr<const Tokens> Make(const std::string& option) {
    auto tokens = Tokens::Make(option, absl::Minutes(5), &clock_);
    EXPECT_TRUE(tokens.ok()) << tokens.status();
    return tokens.ok() ? *tokens : nullptr;
  }

  testing::ManualClock clock_;
  testing::TempDir directory_;
  int keys_ = 0;
  kv::Rights rights_ = SomeRights("secret");
};

TEST_F(TokensTest, HoldAtEveryMemberThatKnowsTheRights) {
  const std::string token = Make("simple")->Sign("u", rights_);
  const auto elsewhere = Make("simple");
  EXPECT_EQ(elsewhere->Read(token, rights_), (kv::Asker{"u", rights_.revision()}));
  EXPECT_FALSE(elsewhere->Read(token, SomeRights("another secret")));
  EXPECT_THAT(token, ::testing::Not(HasSubstr("secret")));
}

TEST_F(TokensTest, EndWithTheirTimeAndWithThePassword) {
  const auto tokens = Make("simple");
  const std::string token = tokens->Sign("u", rights_);
  clock_.Advance(absl::Minutes(5) - absl::Seconds(1));
  EXPECT_TRUE(tokens->Read(token, rights_));
  EXPECT_EQ(rights_.Apply(kv::AddUser{"v"}), kv::Error::kNone);
  EXPECT_TRUE(tokens->Read(token, rights_));
  kv::Rights changed = rights_;
  EXPECT_EQ(changed.Apply(kv::ChangePassword{"u", "new"}), kv::Error::kNone);
  EXPECT_FALSE(tokens->Read(token, changed));
  EXPECT_TRUE(tokens->Read(tokens->Sign("u", changed), changed));
  EXPECT_TRUE(tokens->Read(tokens->Sign("u", changed), rights_)) << "by a member that is behind";
  changed = rights_;
  EXPECT_EQ(changed.Apply(kv::DeleteUser{"u"}), kv::Error::kNone);
  EXPECT_FALSE(tokens->Read(token, changed));
  clock_.Advance(absl::Seconds(1));
  EXPECT_FALSE(tokens->Read(token, rights_));
}

TEST_F(TokensTest, NothingElseIsAToken) {
  const auto tokens = Make("simple");
  const std::string token = tokens->Sign("u", rights_);
  for (size_t i = 0; i < token.size(); ++i) {
    std::string other = token;
    other[i] = other[i] == 'A' ? 'B' : 'A';
    // The last letter of a part may have bits that do not count.
    if (other[i] != token[i] && i + 1 != token.size()) {
      EXPECT_FALSE(tokens->Read(other, rights_)) << i;
    }
    EXPECT_FALSE(tokens->Read(token.substr(0, i), rights_)) << i;
  }
  const std::string unsigned_token = absl::StrCat(
      absl::WebSafeBase64Escape(R"({"alg":"none"})"), ".",
      absl::WebSafeBase64Escape(R"({"username":"root","revision":9,"exp":99999999999})"), ".");
  for (const std::string& other :
       {std::string(), std::string(".."), std::string("a.b"), unsigned_token, token + "."}) {
    EXPECT_FALSE(tokens->Read(other, rights_)) << other;
  }
}

TEST_F(TokensTest, AnUnsignedHeaderIsNotParsed) {
  constexpr size_t kDepth = 1'000'000;  // Enough to overflow the stack of a recursive copy.
  const std::string header =
      absl::StrCat("{\"alg\":", std::string(kDepth, '['), std::string(kDepth, ']'), "}");
  EXPECT_FALSE(Make("simple")->Read(absl::WebSafeBase64Escape(header) + "..", rights_));
}

TEST_F(TokensTest, KeysOfTheOperatorsSignByEveryAlgorithm) {
  const std::string secret = directory_ / "secret";
  testing::WriteFile(secret, "a secret of the operator's");
  struct Case {
    const char* method;
    std::pair<std::string, std::string> keys;
  };
  const auto rsa = NewKeys(EVP_RSA_gen(2048));
  const Case cases[] = {{"HS512", {",priv-key=" + secret, ""}},
                        {"RS256", rsa},
                        {"PS384", rsa},
                        {"ES256", NewKeys(EVP_EC_gen("P-256"))},
                        {"ES512", NewKeys(EVP_EC_gen("P-521"))},
                        {"EdDSA", NewKeys(EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519"))}};
  std::string of_another = Make("simple")->Sign("u", rights_);
  for (const auto& [method, keys] : cases) {
    SCOPED_TRACE(method);
    const auto signer = Make(JwtOption(method, keys.first + keys.second + ",ttl=1m"));
    ASSERT_NE(signer, nullptr);
    const std::string token = signer->Sign("u", rights_);
    EXPECT_TRUE(signer->Read(token, rights_));
    EXPECT_FALSE(signer->Read(of_another, rights_));
    of_another = token;
    if (keys.second.empty()) continue;
    const auto reader = Make(JwtOption(method, keys.second));
    EXPECT_FALSE(reader->can_sign());
    EXPECT_TRUE(reader->Read(token, rights_));
  }
}

TEST_F(TokensTest, OptionsThatCannotWorkAreRefused) {
  const auto [private_key, public_key] = NewKeys(EVP_EC_gen("P-256"));
  const auto [other_private_key, other_public_key] = NewKeys(EVP_EC_gen("P-256"));
  const std::pair<std::string, const char*> table[] = {
      {"", "neither simple nor jwt"},
      {"jwt", "sign-method is ''"},
      {"jwt,sign-method=none", "must be one of HS256"},
      {"jwt,sign-method=ES256", "needs a key"},
      {"jwt,sign-method=HS256" + public_key, "needs a secret"},
      {"jwt,sign-method=RS256" + private_key, "has no private key for RS256"},
      {"jwt,sign-method=ES384" + private_key, "has no private key for ES384"},
      {"jwt,sign-method=ES256" + private_key + other_public_key, "it is not the key of"},
      {"jwt,sign-method=ES256,priv-key=/nowhere", "/nowhere: it cannot be read"},
      {"jwt,sign-method=ES256,ttl=never" + private_key, "ttl is 'never'"},
      {"jwt,sign-method=ES256,ttl=1m,ttl=2m", "'ttl=2m' is not understood"},
      {"jwt,key=a", "'key=a' is not understood"},
  };
  for (const auto& [option, problem] : table) {
    const auto tokens = Tokens::Make(option, absl::Minutes(5), &clock_);
    EXPECT_EQ(tokens.status().code(), absl::StatusCode::kInvalidArgument) << option;
    EXPECT_THAT(std::string(tokens.status().message()), HasSubstr(problem)) << option;
  }
}

TEST(PasswordsTest, OnlyBcryptHashesMatch) {
  // The MD5-crypt hash of "password".
  EXPECT_FALSE(IsPassword("password", "$1$salt$qJH7.N4xYta3aEG/dfqo/0"));
}

TEST(PasswordsTest, AreHashedAsEtcdDoes) {
  // From the tests of Go's bcrypt, which etcd uses.
  EXPECT_TRUE(
      IsPassword("allmine", "$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga"));
  EXPECT_FALSE(
      IsPassword("allmin", "$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga"));
  const auto hash = HashPassword("pass", kLeastPasswordCost);
  ASSERT_TRUE(hash.ok());
  EXPECT_THAT(*hash, ::testing::StartsWith("$2b$04$"));
  EXPECT_NE(*HashPassword("pass", kLeastPasswordCost), *hash) << "the same salt";
  EXPECT_TRUE(IsPassword("pass", *hash));
  EXPECT_FALSE(IsPassword("", *hash));
  EXPECT_FALSE(IsPassword("", ""));
  EXPECT_FALSE(IsPassword("pass", "no hash"));
  EXPECT_FALSE(IsPassword(std::string("pass\0word", 9), *hash)) << "bcrypt would stop at the zero";
  EXPECT_EQ(HashPassword(std::string(73, 'x'), kLeastPasswordCost).status().message(),
            "bcrypt: password length exceeds 72 bytes");
}

}  // namespace
}  // namespace synod::api
