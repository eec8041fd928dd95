#include "tests/e2e/support/s3_server.h"

#include <gtest/gtest.h>

#include <csignal>
#include <cstdio>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/substitute.h"
#include "common/base/sha256.h"
#include "tests/support/await.h"
#include "tests/support/process/tcp_ports.h"

namespace synod::e2e {

bool S3Server::IsInstalled() {
  constexpr int kSkipExitCode = 77;
  const testing::ProcessResult result = testing::RunToCompletion(
      {{SYNOD_SOURCE_DIR "/tests/e2e/support/install_seaweedfs.sh"}}, absl::Minutes(5));
  EXPECT_TRUE(result.exit_code == 0 || result.exit_code == kSkipExitCode) << result.error;
  return result.exit_code == 0;
}

S3Server::S3Server()
    : relay_port_(testing::FreePorts(1).front()),
      http_port_(testing::FreePorts(1).front()),
      https_port_(testing::FreePorts(1).front()) {
  for (const char* component : {"master", "volume", "filer", "s3"}) {
    grpc_ports_[component] = testing::FreePorts(1).front();
  }
}

S3Server::~S3Server() {
  process_.reset();
  // No flag moves these sockets into the temporary directory.
  for (const auto& [component, port] : grpc_ports_) {
    std::remove(absl::StrCat("/tmp/seaweedfs-", component, "-grpc-", port, ".sock").c_str());
  }
}

absl::Status S3Server::Start() {
  const testing::ProcessResult certificate = testing::RunToCompletion(
      {{"openssl", "req", "-x509", "-nodes", "-newkey=ec", "-pkeyopt=ec_paramgen_curve:P-256",
        "-subj=/CN=s3", "-addext=subjectAltName=IP:127.0.0.1", "-keyout", directory_ / "s3.key",
        "-out", ca_file()}},
      absl::Minutes(1));
  if (certificate.exit_code != 0) return absl::InternalError(certificate.error);
  // Without an identity, the server would accept unsigned requests.
  testing::WriteFile(directory_ / "s3.json", absl::Substitute(R"({"identities": [{
      "name": "test", "credentials": [{"accessKey": "$0", "secretKey": "$1"}],
      "actions": ["Admin", "Read", "Write", "List"]}]})",
                                                              kAccessKeyId, kSecretAccessKey));
  process_.emplace(testing::Command{ServerCommand()}, directory_ / "server.log");
  Recover();
  const auto eventually = [this](const char* method, const char* path, const char* body) {
    return testing::Await(absl::Minutes(2),
                          [&] { return !process_->IsRunning() || Request(method, path, body); }) &&
           process_->IsRunning();
  };
  if (eventually("PUT", "", "") && eventually("PUT", "/probe", "data") &&
      eventually("DELETE", "/probe", "")) {
    return absl::OkStatus();
  }
  return absl::InternalError("SeaweedFS did not start:\n" +
                             testing::ReadFile(directory_ / "server.log"));
}

std::vector<std::string> S3Server::ServerCommand() const {
  std::vector<std::string> argv = {SYNOD_SOURCE_DIR "/build/third_party/seaweedfs/bin/weed",
                                   "-logtostderr",
                                   "server",
                                   "-dir=" + directory_.path(),
                                   "-ip=127.0.0.1",
                                   "-master.telemetry=false",
                                   "-master.peers=none",
                                   "-master.volumeSizeLimitMB=1024",
                                   "-volume.max=100",
                                   "-volume.minFreeSpace=0",
                                   "-filer.localSocket=" + directory_ / "filer.sock",
                                   "-s3",
                                   "-s3.config=" + directory_ / "s3.json",
                                   "-s3.localSocket=" + directory_ / "s3.sock",
                                   "-s3.domainName=s3.localhost",
                                   "-s3.cert.file=" + ca_file(),
                                   "-s3.key.file=" + directory_ / "s3.key",
                                   "-s3.port.iceberg=0",
                                   absl::StrCat("-s3.port=", http_port_),
                                   absl::StrCat("-s3.port.https=", https_port_)};
  for (const char* component : {"master", "volume", "filer"}) {
    argv.push_back(absl::StrCat("-", component, ".port=", testing::FreePorts(1).front()));
  }
  for (const auto& [component, port] : grpc_ports_) {
    argv.push_back(absl::StrCat("-", component, ".port.grpc=", port));
  }
  return argv;
}

bool S3Server::Request(const std::string& method, const std::string& path,
                       const std::string& body) const {
  const std::string address = testing::Loopback(http_port_);
  if (!testing::IsListening(address)) return false;
  Sha256 hash;
  hash.Add(body);
  const testing::Command curl = {
      {"curl", "--fail", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3", "--user",
       absl::StrCat(kAccessKeyId, ":", kSecretAccessKey), "--header",
       "x-amz-content-sha256: " + absl::BytesToHexString(hash.Finish()), "--request", method,
       "--data", body, absl::StrCat("http://", address, "/", kBucket, path)}};
  return testing::RunToCompletion(curl, absl::Minutes(1)).exit_code == 0;
}

std::string S3Server::Location(const std::string& prefix) const {
  return absl::StrCat("s3://", kBucket, "/", prefix);
}

std::map<std::string, std::string> S3Server::Environment() const {
  return {{"AWS_ENDPOINT_URL_S3", "http://" + testing::Loopback(relay_port_)},
          {"AWS_REGION", "us-east-1"},
          {"AWS_ACCESS_KEY_ID", kAccessKeyId},
          {"AWS_SECRET_ACCESS_KEY", kSecretAccessKey},
          {"AWS_SESSION_TOKEN", ""},
          {"no_proxy", "127.0.0.1,localhost"}};
}

// libcurl resolves all names below "localhost" itself.
std::string S3Server::virtual_host_endpoint() const {
  return absl::StrCat("http://s3.localhost:", relay_port_);
}

std::string S3Server::https_endpoint() const {
  return "https://" + testing::Loopback(https_port_);
}

std::string S3Server::ca_file() const {
  return directory_ / "s3.crt";
}

void S3Server::Fail() {
  relay_.reset();
}

void S3Server::Freeze() {
  process_->Signal(SIGSTOP);
}

void S3Server::Recover() {
  process_->Signal(SIGCONT);
  if (!relay_) relay_.emplace(relay_port_, http_port_);
}

}  // namespace synod::e2e
