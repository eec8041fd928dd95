// Tests for token validation, token expiry and password hashing.
#include "services/api/auth/tokens.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <openssl/evp.h>
#include <openssl/pem.h>

#include <cstdio>
#include <string>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/synchronization/notification.h"
#include "services/api/auth/logins.h"
#include "services/api/auth/passwords.h"
#include "tests/support/manual_clock.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/api/support/test_node.h"

namespace synod::api {
namespace {

using ::testing::HasSubstr;

kv::AuthStore MakeAuthStore(const std::string& secret) {
  kv::AuthStore auth_store;
  for (const kv::AuthChange& change :
       {kv::AuthChange(kv::AddUser{"root"}), kv::AuthChange(kv::GrantRole{"root", "root"}),
        kv::AuthChange(kv::AddUser{"u"}), kv::AuthChange(kv::EnableAuth{secret})}) {
    EXPECT_EQ(auth_store.Apply(change), kv::Error::kNone);
  }
  return auth_store;
}

class TokensTest : public ::testing::Test {
 protected:
  // Returns an --auth-token value that selects JWTs signed with `method`. `extra_options` is
  // appended to the value.
  std::string JwtOption(const std::string& method, const std::string& extra_options) const {
    return absl::StrCat("jwt,sign-method=", method, extra_options);
  }
  // Writes `key` to PEM files and frees it. Returns the priv-key and pub-key options for the files.
  std::pair<std::string, std::string> WriteKeyFiles(EVP_PKEY* key) {
    const std::string name = absl::StrCat(directory_ / "key", ++key_count_);
    std::FILE* file = std::fopen((name + ".priv").c_str(), "w");
    PEM_write_PrivateKey(file, key, nullptr, nullptr, 0, nullptr, nullptr);
    std::fclose(file);
    file = std::fopen((name + ".pub").c_str(), "w");
    PEM_write_PUBKEY(file, key);
    std::fclose(file);
    EVP_PKEY_free(key);
    return {absl::StrCat(",priv-key=", name, ".priv"), absl::StrCat(",pub-key=", name, ".pub")};
  }
  std::shared_ptr<const TokenProvider> MakeProvider(const std::string& option) {
    auto provider = TokenProvider::Create(option, absl::Minutes(5), &clock_);
    EXPECT_TRUE(provider.ok()) << provider.status();
    return provider.ok() ? *provider : nullptr;
  }

  testing::ManualClock clock_;
  testing::TempDir directory_;
  int key_count_ = 0;
  kv::AuthStore auth_store_ = MakeAuthStore("secret");
};

TEST_F(TokensTest, TokenIsValidOnAllMembersWithSameKey) {
  const std::string token = MakeProvider("simple")->Sign("u", auth_store_);
  const auto other_member_provider = MakeProvider("simple");
  EXPECT_EQ(other_member_provider->Authenticate(token, auth_store_).value().principal,
            (kv::Principal{"u", auth_store_.revision()}));
  EXPECT_FALSE(other_member_provider->Authenticate(token, MakeAuthStore("another secret")));
  EXPECT_THAT(token, ::testing::Not(HasSubstr("secret")));
}

TEST_F(TokensTest, TokenIsInvalidAfterPasswordChangeOrUserDeletion) {
  const auto provider = MakeProvider("simple");
  const std::string token = provider->Sign("u", auth_store_);
  EXPECT_TRUE(provider->Authenticate(token, auth_store_));
  EXPECT_EQ(auth_store_.Apply(kv::AddUser{"v"}), kv::Error::kNone);
  EXPECT_TRUE(provider->Authenticate(token, auth_store_));
  kv::AuthStore modified_store = auth_store_;
  EXPECT_EQ(modified_store.Apply(kv::ChangePassword{"u", "new"}), kv::Error::kNone);
  EXPECT_FALSE(provider->Authenticate(token, modified_store));
  EXPECT_TRUE(provider->Authenticate(provider->Sign("u", modified_store), modified_store));
  EXPECT_TRUE(provider->Authenticate(provider->Sign("u", modified_store), auth_store_))
      << "a lagging member must accept a newer token";
  modified_store = auth_store_;
  EXPECT_EQ(modified_store.Apply(kv::DeleteUser{"u"}), kv::Error::kNone);
  EXPECT_FALSE(provider->Authenticate(token, modified_store));
}

class ForeignJwtTest : public TokensTest {
 protected:
  // Returns whether a correctly signed token with the additional `claims` is accepted.
  bool Accepts(const std::string& claims) const {
    const std::string input = absl::StrCat(
        absl::WebSafeBase64Escape(R"({"alg":"HS256"})"), ".",
        absl::WebSafeBase64Escape(absl::StrCat(R"({"username":"u","revision":9,)", claims, "}")));
    const std::string token =
        absl::StrCat(input, ".", absl::WebSafeBase64Escape(key_->Sign(input)));
    return provider_.Authenticate(token, auth_store_).has_value();
  }

  const std::shared_ptr<const SigningKey> key_ = SigningKey::FromSecret("key");
  const TokenProvider provider_{key_, absl::Minutes(5), &clock_};
};

TEST_F(ForeignJwtTest, IsRejectedBeforeItsNotBeforeTime) {
  const std::string claim = absl::StrCat("\"nbf\":", absl::ToUnixSeconds(clock_.Wall()) + 60);
  clock_.Advance(absl::Seconds(59));
  EXPECT_FALSE(Accepts(claim));
  clock_.Advance(absl::Seconds(1));
  EXPECT_TRUE(Accepts(claim));
}

TEST_F(ForeignJwtTest, IsRejectedIfRegisteredClaimHasWrongType) {
  EXPECT_TRUE(Accepts(R"("exp":9e9,"nbf":0,"iat":1.5,"iss":"a","sub":"b","jti":"c","aud":"d")"));
  EXPECT_TRUE(Accepts(R"("aud":["a","b"],"other":null)"));
  for (const char* claim : {R"("exp":"1")", R"("exp":null)", R"("exp":[1])", R"("exp":-1)",
                            R"("nbf":"1")", R"("nbf":1e300)", R"("iat":true)", R"("iss":1)",
                            R"("sub":{})", R"("jti":1)", R"("aud":1)", R"("aud":["a",1])"}) {
    EXPECT_FALSE(Accepts(claim)) << claim;
  }
}

class LoginsTest : public TokensTest {
 protected:
  LoginsTest() { node_.Apply(kv::AuthRequest{kv::AddUser{"u"}}); }

  // Uses `token` on a member that has not seen it before, and waits for any extension.
  bool Use(const TokenProvider& provider, const std::string& token) {
    const bool is_valid =
        Logins(&provider, &node_).Authenticate(token, auth_store_).value().has_value();
    absl::Notification applied;
    node_.AwaitReadable(MonotonicTime::InfiniteFuture(), [&](group::Failure) { applied.Notify(); });
    applied.WaitForNotification();
    return is_valid;
  }

  TestNode node_;
};

TEST_F(LoginsTest, SimpleTokenExpiresOnlyWhenUnused) {
  const auto provider = MakeProvider("simple");
  const std::string idle_token = provider->Sign("u", auth_store_);
  clock_.Advance(absl::Seconds(1));
  const std::string token = provider->Sign("u", auth_store_);
  const Slot start = node_.View()->applied();
  for (int i = 0; i < 300; ++i) {
    clock_.Advance(absl::Seconds(10));
    ASSERT_TRUE(Use(*provider, token)) << i;
  }
  EXPECT_LE(node_.View()->applied() - start, 40u) << "at most four writes per TTL";
  EXPECT_FALSE(Use(*provider, idle_token));
  clock_.Advance(absl::Minutes(5) - absl::Seconds(1));
  EXPECT_TRUE(Use(*provider, token));
  clock_.Advance(absl::Seconds(375));
  EXPECT_FALSE(Use(*provider, token));
}

TEST_F(LoginsTest, UnusedTokenLastsFiveMinutesByDefault) {
  const TokenProvider provider(nullptr, kDefaultTokenTtl, &clock_);
  const std::string token = provider.Sign("u", auth_store_);
  clock_.Advance(absl::Minutes(5));
  EXPECT_TRUE(Use(provider, token));
  clock_.Advance(absl::Seconds(375));
  EXPECT_FALSE(Use(provider, token));
}

TEST_F(LoginsTest, UnreadableExtensionIsAnErrorOnceTokenDependsOnIt) {
  const auto batch = node_.engine().NewBatch();
  batch->Put(storage::Column::kMeta, "kv.logins.u", "corrupt");
  ASSERT_TRUE(node_.engine().Write(*batch).ok());
  node_.Apply(kv::PutRequest{.key = "k"});  // Publishes the damage.
  const auto provider = MakeProvider("simple");
  const std::string token = provider->Sign("u", auth_store_);
  const Slot start = node_.View()->applied();
  clock_.Advance(absl::Minutes(4));
  EXPECT_TRUE(Use(*provider, token));
  EXPECT_EQ(node_.View()->applied(), start);
  clock_.Advance(absl::Minutes(4));
  EXPECT_EQ(Logins(&*provider, &node_).Authenticate(token, auth_store_).error_or(kv::Error::kNone),
            kv::Error::kUnreadable);
}

TEST_F(LoginsTest, JwtExpiresEvenWhileInUse) {
  const TokenProvider provider(SigningKey::FromSecret("key"), absl::Minutes(5), &clock_);
  const std::string token = provider.Sign("u", auth_store_);
  clock_.Advance(absl::Minutes(4));
  EXPECT_TRUE(Use(provider, token));
  clock_.Advance(absl::Minutes(1));
  EXPECT_FALSE(Use(provider, token));
}

TEST_F(TokensTest, RejectsTamperedAndMalformedTokens) {
  const auto provider = MakeProvider("simple");
  const std::string token = provider->Sign("u", auth_store_);
  for (size_t i = 0; i < token.size(); ++i) {
    std::string bad_token = token;
    bad_token[i] = bad_token[i] == 'A' ? 'B' : 'A';
    // Skip the last character. It may contain unused base64 bits, so changing it does not
    // necessarily change the signature.
    if (bad_token[i] != token[i] && i + 1 != token.size()) {
      EXPECT_FALSE(provider->Authenticate(bad_token, auth_store_)) << i;
    }
    EXPECT_FALSE(provider->Authenticate(token.substr(0, i), auth_store_)) << i;
  }
  const std::string unsigned_token = absl::StrCat(
      absl::WebSafeBase64Escape(R"({"alg":"none"})"), ".",
      absl::WebSafeBase64Escape(R"({"username":"root","revision":9,"exp":99999999999})"), ".");
  for (const std::string& bad_token :
       {std::string(), std::string(".."), std::string("a.b"), unsigned_token, token + "."}) {
    EXPECT_FALSE(provider->Authenticate(bad_token, auth_store_)) << bad_token;
  }
}

TEST_F(TokensTest, DoesNotParseHeaderBeforeVerifyingSignature) {
  constexpr size_t kNestingDepth = 1'000'000;  // Deep enough to overflow the stack if parsed.
  const std::string header = absl::StrCat("{\"alg\":", std::string(kNestingDepth, '['),
                                          std::string(kNestingDepth, ']'), "}");
  EXPECT_FALSE(
      MakeProvider("simple")->Authenticate(absl::WebSafeBase64Escape(header) + "..", auth_store_));
}

TEST_F(TokensTest, SupportsAllJwtAlgorithms) {
  const std::string secret = directory_ / "secret";
  testing::WriteFile(secret, "operator secret");
  struct Case {
    const char* method;
    std::pair<std::string, std::string> keys;
  };
  const auto rsa = WriteKeyFiles(EVP_RSA_gen(2048));
  const Case cases[] = {{"HS512", {",priv-key=" + secret, ""}},
                        {"RS256", rsa},
                        {"PS384", rsa},
                        {"ES256", WriteKeyFiles(EVP_EC_gen("P-256"))},
                        {"ES512", WriteKeyFiles(EVP_EC_gen("P-521"))},
                        {"EdDSA", WriteKeyFiles(EVP_PKEY_Q_keygen(nullptr, nullptr, "ED25519"))}};
  std::string other_algorithm_token = MakeProvider("simple")->Sign("u", auth_store_);
  for (const auto& [method, keys] : cases) {
    SCOPED_TRACE(method);
    const auto signer = MakeProvider(JwtOption(method, keys.first + keys.second + ",ttl=1m"));
    ASSERT_NE(signer, nullptr);
    const std::string token = signer->Sign("u", auth_store_);
    EXPECT_TRUE(signer->Authenticate(token, auth_store_));
    EXPECT_FALSE(signer->Authenticate(other_algorithm_token, auth_store_));
    other_algorithm_token = token;
    if (keys.second.empty()) continue;
    const auto verifier = MakeProvider(JwtOption(method, keys.second));
    EXPECT_FALSE(verifier->can_sign());
    EXPECT_TRUE(verifier->Authenticate(token, auth_store_));
  }
}

TEST_F(TokensTest, RejectsInvalidOptions) {
  const auto [private_key, public_key] = WriteKeyFiles(EVP_EC_gen("P-256"));
  const auto [other_private_key, other_public_key] = WriteKeyFiles(EVP_EC_gen("P-256"));
  const std::pair<std::string, const char*> cases[] = {
      {"", "must be simple or jwt"},
      {"jwt", "invalid sign-method ''"},
      {"jwt,sign-method=none", "must be one of HS256"},
      {"jwt,sign-method=ES256", "requires a key"},
      {"jwt,sign-method=HS256" + public_key, "requires a secret"},
      {"jwt,sign-method=RS256" + private_key, "no PEM-encoded private key for RS256"},
      {"jwt,sign-method=ES384" + private_key, "no PEM-encoded private key for ES384"},
      {"jwt,sign-method=ES256" + private_key + other_public_key, "public key does not match"},
      {"jwt,sign-method=ES256,priv-key=/nowhere", "/nowhere: cannot be read"},
      {"jwt,sign-method=ES256,ttl=never" + private_key, "invalid ttl 'never'"},
      {"jwt,sign-method=ES256,ttl=1m,ttl=2m", "invalid option 'ttl=2m'"},
      {"jwt,key=a", "invalid option 'key=a'"},
  };
  for (const auto& [option, error] : cases) {
    const auto provider = TokenProvider::Create(option, absl::Minutes(5), &clock_);
    EXPECT_EQ(provider.status().code(), absl::StatusCode::kInvalidArgument) << option;
    EXPECT_THAT(std::string(provider.status().message()), HasSubstr(error)) << option;
  }
}

TEST(PasswordsTest, RejectsHashesOtherThanBcrypt) {
  // The MD5-crypt hash of "password".
  EXPECT_FALSE(VerifyPassword("password", "$1$salt$qJH7.N4xYta3aEG/dfqo/0", kMinPasswordCost));
}

TEST(PasswordsTest, DummyHashHasConfiguredCost) {
  EXPECT_THAT(DummyPasswordHash("pass", 4), ::testing::StartsWith("$2b$04$"));
  EXPECT_THAT(DummyPasswordHash("pass", 6), ::testing::StartsWith("$2b$06$"));
  // This password is too long for bcrypt. It must be hashed anyway, so that the check takes as long
  // for an unknown user as for an existing one.
  EXPECT_THAT(DummyPasswordHash(std::string(73, 'x'), 5), ::testing::StartsWith("$2b$05$"));
}

TEST(PasswordsTest, HashesAreCompatibleWithEtcd) {
  // This test vector comes from Go's bcrypt package, which etcd uses.
  EXPECT_TRUE(VerifyPassword(
      "allmine", "$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga", kMinPasswordCost));
  EXPECT_FALSE(VerifyPassword(
      "allmin", "$2a$10$XajjQvNhvvRt5GSeFk1xFeyqRrsxkhBkUiQeg0dt.wU1qD4aFDcga", kMinPasswordCost));
  const auto hash = HashPassword("pass", kMinPasswordCost);
  ASSERT_TRUE(hash.ok());
  EXPECT_THAT(*hash, ::testing::StartsWith("$2b$04$"));
  EXPECT_NE(*HashPassword("pass", kMinPasswordCost), *hash) << "the salt was reused";
  EXPECT_TRUE(VerifyPassword("pass", *hash, kMinPasswordCost));
  EXPECT_FALSE(VerifyPassword("", *hash, kMinPasswordCost));
  EXPECT_FALSE(VerifyPassword("", "", kMinPasswordCost));
  EXPECT_FALSE(VerifyPassword("pass", "no hash", kMinPasswordCost));
  EXPECT_FALSE(VerifyPassword(std::string("pass\0word", 9), *hash, kMinPasswordCost))
      << "bcrypt would stop at the NUL byte";
  EXPECT_EQ(HashPassword(std::string(73, 'x'), kMinPasswordCost).status().message(),
            "bcrypt: password length exceeds 72 bytes");
}

TEST_F(TokensTest, ReadsPublicKeyFromCertificate) {
  EVP_PKEY* const key = EVP_RSA_gen(2048);
  const std::unique_ptr<X509, decltype(&X509_free)> certificate(X509_new(), X509_free);
  X509_gmtime_adj(X509_getm_notBefore(certificate.get()), 0);
  X509_gmtime_adj(X509_getm_notAfter(certificate.get()), 0);
  X509_set_pubkey(certificate.get(), key);
  X509_sign(certificate.get(), key, EVP_sha256());
  const std::string path = directory_ / "server.crt";
  std::FILE* const file = std::fopen(path.c_str(), "w");
  PEM_write_X509(file, certificate.get());
  std::fclose(file);
  EXPECT_NE(MakeProvider(JwtOption("RS256", WriteKeyFiles(key).first + ",pub-key=" + path)),
            nullptr);
  const std::string other_key = WriteKeyFiles(EVP_RSA_gen(2048)).first;
  EXPECT_FALSE(TokenProvider::Create(JwtOption("RS256", other_key + ",pub-key=" + path),
                                     absl::Minutes(5), &clock_)
                   .ok());
}

}  // namespace
}  // namespace synod::api
