// An S3 server (SeaweedFS) with one bucket, on free loopback ports. It verifies signatures.
// The server comes from conda-forge, so tests that use it have the label "clients".
//
// Not thread-safe, except for the const methods.
#ifndef SYNOD_TESTS_E2E_SUPPORT_S3_SERVER_H_
#define SYNOD_TESTS_E2E_SUPPORT_S3_SERVER_H_

#include <map>
#include <optional>
#include <string>
#include <vector>

#include "absl/status/status.h"
#include "tests/support/process/delay_proxy.h"
#include "tests/support/process/process.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {

class S3Server {
 public:
  static constexpr char kNotInstalled[] = "SeaweedFS is not installed, and micromamba is missing";
  static constexpr char kBucket[] = "backups";
  static constexpr char kAccessKeyId[] = "synod-test";
  static constexpr char kSecretAccessKey[] = "test/secret+key:0123456789";

  // Installs the server if necessary. Returns false if micromamba is missing.
  static bool IsInstalled();

  S3Server();
  ~S3Server();

  // Starts the server, and waits until the bucket accepts objects.
  absl::Status Start();

  // Returns s3://BUCKET/`prefix`.
  std::string Location(const std::string& prefix) const;
  // Returns the AWS_* variables with the HTTP endpoint and the credentials.
  std::map<std::string, std::string> Environment() const;

  // An endpoint on which the bucket can be part of the host name.
  std::string virtual_host_endpoint() const;
  std::string https_endpoint() const;  // Not affected by Fail() and relay().
  std::string ca_file() const;

  // Closes all connections and rejects new ones.
  void Fail();
  // Stops responding, but keeps the connections open.
  void Freeze();
  // Ends both kinds of failure.
  void Recover();
  // The network in front of the server. Unavailable between Fail() and Recover().
  testing::DelayProxy& relay() { return *relay_; }

 private:
  std::vector<std::string> ServerCommand() const;
  // Returns whether a signed request succeeded.
  bool Request(const std::string& method, const std::string& path, const std::string& body) const;

  const testing::TempDir directory_;
  const int relay_port_;
  const int http_port_;
  const int https_port_;
  std::map<std::string, int> grpc_ports_;  // By the name of the server's component.
  std::optional<testing::Process> process_;
  std::optional<testing::DelayProxy> relay_;
};

}  // namespace synod::e2e

#endif  // SYNOD_TESTS_E2E_SUPPORT_S3_SERVER_H_
