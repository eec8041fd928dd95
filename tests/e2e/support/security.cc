#include "tests/e2e/support/security.h"

#include <utility>

#include "gtest/gtest.h"
#include "tests/support/process/process.h"

namespace synod::e2e {
namespace {

void IssueCertificate(const std::string& directory, const std::string& name) {
  const testing::ProcessResult result = testing::RunToCompletion(
      {.argv = {SYNOD_SOURCE_DIR "/deploy/local/certificates.sh", directory, name}},
      absl::Seconds(30));
  EXPECT_EQ(result.exit_code, 0) << result.error;
}

}  // namespace

void PrintTo(const Security& security, std::ostream* out) {
  if (security.tls) *out << "Tls";
  if (security.auth) *out << "Auth";
  if (security.expiring_tokens) *out << "Expiring";
  if (!security.tls && !security.auth) *out << "Plain";
}

Certificates::Certificates(std::string directory) : directory_(std::move(directory)) {
  if (directory_.empty()) return;
  IssueServerCertificates();
  IssueCertificate(directory_ + "/client", "client");
}

void Certificates::IssueServerCertificates() const {
  IssueCertificate(directory_ + "/peer", "node");
  IssueCertificate(directory_ + "/client", "node");
  IssueCertificate(directory_ + "/client", "balancer");
}

std::vector<std::string> Certificates::NodeFlags() const {
  if (directory_.empty()) return {};
  return {"--cert-file=" + directory_ + "/client/node.crt",
          "--key-file=" + directory_ + "/client/node.key",
          "--trusted-ca-file=" + directory_ + "/client/ca.crt",
          "--client-cert-auth",
          "--peer-cert-file=" + directory_ + "/peer/node.crt",
          "--peer-key-file=" + directory_ + "/peer/node.key",
          "--peer-trusted-ca-file=" + directory_ + "/peer/ca.crt",
          "--peer-client-cert-auth"};
}

std::vector<std::string> Certificates::BalancerFlags() const {
  if (directory_.empty()) return {};
  std::vector<std::string> flags = {"--client-cert-auth"};
  for (const std::string prefix : {"--", "--backend-"}) {
    flags.push_back(prefix + "cert-file=" + directory_ + "/client/balancer.crt");
    flags.push_back(prefix + "key-file=" + directory_ + "/client/balancer.key");
    flags.push_back(prefix + "trusted-ca-file=" + directory_ + "/client/ca.crt");
  }
  return flags;
}

Credentials Certificates::ClientCredentials() const {
  if (directory_.empty()) return {};
  return {.ca_file = directory_ + "/client/ca.crt",
          .cert_file = directory_ + "/client/client.crt",
          .key_file = directory_ + "/client/client.key"};
}

std::vector<std::string> CtlFlags(const Credentials& credentials) {
  std::vector<std::string> flags;
  if (!credentials.ca_file.empty()) {
    flags = {"--cacert=" + credentials.ca_file, "--cert=" + credentials.cert_file,
             "--key=" + credentials.key_file};
  }
  if (!credentials.user.empty()) {
    flags.push_back("--user=" + credentials.user + ":" + credentials.password);
  }
  return flags;
}

}  // namespace synod::e2e
