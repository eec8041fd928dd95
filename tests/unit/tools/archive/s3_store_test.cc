// Tests the S3 client with scripted responses. tests/e2e/store/s3_test.cc uses a real server.
#include "services/tools/archive/s3_store.h"

#include <gmock/gmock.h>
#include <gtest/gtest.h>
#include <sys/socket.h>
#include <unistd.h>

#include <future>
#include <sstream>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "services/tools/archive/aws_request.h"
#include "services/tools/archive/s3_config.h"
#include "tests/support/process/scoped_environment.h"
#include "tests/support/process/tcp_ports.h"
#include "tests/support/process/temp_dir.h"

namespace synod::archive {
namespace {

using ::testing::AllOf;
using ::testing::HasSubstr;
using ::testing::Not;

class S3StoreTest : public ::testing::Test {
 protected:
  void SetUp() override {
    for (const char* name : {"AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE",
                             "AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"}) {
      environment_.Set(name, "");
    }
    environment_.Set("no_proxy", "*");
    environment_.Set("AWS_REGION", "eu-west-1");
    environment_.Set("AWS_SHARED_CREDENTIALS_FILE", directory_ / "credentials");
    SetCredentials("[default]\naws_access_key_id = first\naws_secret_access_key = hunter2\n");
    const sockaddr_in address = testing::LoopbackAddress(port_);
    const int on = 1;
    setsockopt(listener_, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on);
    ASSERT_EQ(bind(listener_, reinterpret_cast<const sockaddr*>(&address), sizeof address), 0);
    ASSERT_EQ(listen(listener_, 16), 0);
    Open(absl::InfiniteDuration());
  }
  void TearDown() override { close(listener_); }

  void SetCredentials(const std::string& text) {
    testing::WriteFile(directory_ / "credentials", text);
  }

  void Open(absl::Duration stall_timeout) {
    const S3Options options = {.endpoint = "http://" + testing::Loopback(port_),
                               .stall_timeout = stall_timeout};
    store_ = OpenObjectStore("s3://bucket/p", options).value();
  }

  std::future<absl::Status> StartGet() {
    return std::async(std::launch::async, [this] { return store_->Get("a").status(); });
  }

  std::future<absl::Status> StartList() {
    return std::async(std::launch::async, [this] {
      return store_->List("", [](const ObjectInfo&) { return absl::OkStatus(); });
    });
  }

  // Starts an upload of two parts, and serves it up to its completion. Returns the header line that
  // identifies the resulting object.
  std::string ServeUploadUntilCompletion(std::future<absl::Status>& upload) {
    upload = std::async(std::launch::async, [this] {
      const auto config =
          ResolveS3Config("s3://bucket/file", {.endpoint = "http://" + testing::Loopback(port_)});
      return UploadS3File(*config, 20 << 20, [](uint64_t, size_t) { return "part"; });
    });
    const std::string creation = Respond(
        200,
        "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>");
    for (int part = 0; part < 2; ++part) Respond(200, "");
    return "x-amz-meta-synod-upload: " + HeaderOf(creation, "x-amz-meta-synod-upload") + "\r\n";
  }

  static std::string HeaderOf(const std::string& request, const std::string& name) {
    const size_t line = absl::AsciiStrToLower(request).find("\n" + name + ": ");
    if (line == std::string::npos) return "";
    const size_t start = line + name.size() + 3;
    return request.substr(start, request.find('\r', start) - start);
  }

  // Serves one request and returns its header.
  std::string Respond(int status, const std::string& body, size_t missing_bytes = 0,
                      const std::string& headers = "") {
    const int connection = accept(listener_, nullptr, nullptr);
    std::string request;
    char c = 0;
    while (!absl::EndsWith(request, "\r\n\r\n") && read(connection, &c, 1) == 1) request += c;
    // Closing with an unread body would reset the connection.
    size_t body_bytes = 0;
    std::istringstream(HeaderOf(request, "content-length")) >> body_bytes;
    std::string request_body(body_bytes, '\0');
    if (body_bytes > 0) recv(connection, request_body.data(), body_bytes, MSG_WAITALL);
    const std::string response = absl::StrCat(
        "HTTP/1.1 ", status, " X\r\n", headers,
        "Connection: close\r\nContent-Length: ", body.size() + missing_bytes, "\r\n\r\n", body);
    send(connection, response.data(), response.size(), MSG_NOSIGNAL);
    close(connection);
    return request;
  }

  std::string ErrorOf(std::future<absl::Status> call, int status, const std::string& body) {
    Respond(status, body);
    return call.get().ToString();
  }

  const testing::TempDir directory_;
  testing::ScopedEnvironment environment_;
  const int port_ = testing::FreePorts(1).front();
  const int listener_ = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
  std::unique_ptr<ObjectStore> store_;
};

TEST_F(S3StoreTest, ChoosesAddressingStyle) {
  EXPECT_EQ(ResolveS3Config("s3://a", {})->bucket_url, "https://a.s3.eu-west-1.amazonaws.com");
  EXPECT_EQ(ResolveS3Config("s3://a.b", {})->bucket_url, "https://s3.eu-west-1.amazonaws.com/a.b");
  environment_.Set("AWS_ENDPOINT_URL", "http://host:1/");
  EXPECT_EQ(ResolveS3Config("s3://a", {})->bucket_url, "http://host:1/a");
  EXPECT_EQ(ResolveS3Config("s3://a", {.virtual_host = true})->bucket_url, "http://a.host:1");
}

TEST_F(S3StoreTest, RejectsMalformedSettingsWithoutRepeatingSecrets) {
  environment_.Set("AWS_EC2_METADATA_DISABLED", "true");
  SetCredentials("[default]\nhunter2\n");
  for (const absl::Status& status :
       {OpenObjectStore("s3://a", {}).status(), ResolveS3Config("s3://id:hunter2@a", {}).status(),
        ResolveS3Config("s3://a/../b", {}).status(),
        ResolveS3Config("s3://a", {.endpoint = "https://id:hunter2@host"}).status(),
        ResolveS3Config("s3://a", {.endpoint = "host:1"}).status()}) {
    EXPECT_THAT(status.ToString(), AllOf(Not("OK"), Not(HasSubstr("hunter2"))));
  }
}

TEST_F(S3StoreTest, RereadsCredentialsAndSignsSessionToken) {
  auto get = StartGet();
  EXPECT_THAT(Respond(200, ""), AllOf(HasSubstr("Credential=first/"), HasSubstr("/eu-west-1/s3/")));
  EXPECT_TRUE(get.get().ok());
  SetCredentials(
      "[default]\naws_access_key_id=second\naws_secret_access_key=s\naws_session_token=t=");
  get = StartGet();
  EXPECT_THAT(Respond(200, ""),
              AllOf(HasSubstr("Credential=second/"), HasSubstr(";x-amz-security-token,"),
                    HasSubstr("x-amz-security-token: t=\r\n")));
}

TEST_F(S3StoreTest, RetriesOverloadAndIncompleteResponse) {
  auto get = std::async(std::launch::async, [this] { return store_->Get("a"); });
  Respond(503, "<Error><Code>SlowDown</Code></Error>");
  Respond(200, "te", /*missing_bytes=*/2);
  Respond(200, "text");
  EXPECT_EQ(get.get().value(), "text");
}

TEST_F(S3StoreTest, CompletesUploadDespiteThrottlingAndErrorInSuccessfulResponse) {
  std::future<absl::Status> upload;
  ServeUploadUntilCompletion(upload);
  Respond(200, " <Error><Code>InternalError</Code></Error>");
  for (int i = 0; i < 3; ++i) Respond(503, "<Error><Code>SlowDown</Code></Error>");
  Respond(200, " <CompleteMultipartUploadResult/>");
  EXPECT_EQ(upload.get(), absl::OkStatus());
}

TEST_F(S3StoreTest, RecognizesOnlyOwnObjectAfterLostCompletion) {
  for (const bool is_own : {true, false}) {
    std::future<absl::Status> upload;
    const std::string tag = ServeUploadUntilCompletion(upload);
    Respond(200, "", /*missing_bytes=*/1);
    Respond(404, "<Error><Code>NoSuchUpload</Code></Error>");
    Respond(206, "p", 0, is_own ? tag : "x-amz-meta-synod-upload: 0\r\n");
    if (!is_own) {
      EXPECT_THAT(Respond(204, ""), ::testing::StartsWith("DELETE"));
    }
    EXPECT_EQ(upload.get().ok(), is_own);
  }
}

TEST_F(S3StoreTest, HonorsOrRejectsEverySettingOfEndpoint) {
  environment_.Set("AWS_CONFIG_FILE", directory_ / "config");
  const auto url_for = [&](const std::string& config) {
    testing::WriteFile(directory_ / "config", config);
    const absl::StatusOr<S3Config> resolved = ResolveS3Config("s3://a", {});
    return resolved.ok() ? resolved->bucket_url : resolved.status().ToString();
  };
  const std::string services = "[services own]\ns3 =\n  endpoint_url = http://own\n";
  const std::string profile = "[default]\nendpoint_url = http://all\nservices = own\n";
  EXPECT_EQ(url_for(services + profile), "http://own/a");
  EXPECT_EQ(url_for(services + profile + "s3 =\n\taddressing_style = virtual\n"), "http://a.own");
  EXPECT_EQ(url_for(services + profile + "ignore_configured_endpoint_urls = true\n"),
            "https://a.s3.eu-west-1.amazonaws.com");
  EXPECT_THAT(url_for(profile), HasSubstr("has no section [services own]"));
  EXPECT_THAT(url_for("[default]\nuse_fips_endpoint = true\n"), HasSubstr("not supported"));
  EXPECT_THAT(url_for("[default]\ns3 =\n use_dualstack_endpoint = true\n"),
              HasSubstr("not supported"));
  environment_.Set("AWS_PROFILE", "misspelled");
  EXPECT_THAT(url_for(services + profile), HasSubstr("misspelled does not exist"));
}

TEST_F(S3StoreTest, NamesRegionOfBucket) {
  auto get = StartGet();
  Respond(301, "", 0, "x-amz-bucket-region: ap-south-1\r\n");
  EXPECT_THAT(get.get().message(), HasSubstr("set --s3-region=ap-south-1"));
}

TEST_F(S3StoreTest, ExplainsPermanentErrors) {
  EXPECT_THAT(ErrorOf(StartGet(), 301, ""), HasSubstr("--s3-region"));
  EXPECT_THAT(ErrorOf(StartGet(), 404, "<html>"), HasSubstr("FAILED_PRECONDITION"));
  EXPECT_EQ(
      ErrorOf(StartGet(), 400,
              "<Error><Code>ExpiredToken</Code><Message>\x1b[m</Message>"
              "<Token-0>hunter2</Token-0></Error>"),
      "PERMISSION_DENIED: cannot read s3://bucket/p/a: HTTP 400 ExpiredToken (\\x1b[m); check "
      "the S3 credentials and their permissions, and whether the bucket requires --s3-sse");
}

TEST_F(S3StoreTest, ContinuesAfterEmptyPageButNeverAcceptsIncompleteListing) {
  const std::string start = "<ListBucketResult><IsTruncated>true</IsTruncated>";
  const std::string page =
      start + "<NextContinuationToken>a+/=</NextContinuationToken></ListBucketResult>";
  auto list = StartList();
  Respond(200, page);
  EXPECT_THAT(Respond(200, page),
              HasSubstr("?continuation-token=a%2B%2F%3D&list-type=2&prefix=p%2F "));
  EXPECT_TRUE(absl::IsFailedPrecondition(list.get()));
  for (const std::string& body : {std::string(), start, start + "</ListBucketResult>"}) {
    EXPECT_THAT(ErrorOf(StartList(), 200, body), HasSubstr("not a valid ListObjectsV2 result"));
  }
}

TEST_F(S3StoreTest, BoundsResponses) {
  EXPECT_THAT(ErrorOf(StartList(), 200, std::string(9 << 20, ' ')), HasSubstr("response exceeds"));
}

TEST_F(S3StoreTest, RejectsDeeplyNestedXml) {
  for (const char* level : {"<a>", "<a b='/>'>", "<a><!--</a>-->", "<a><![CDATA[</a>]]>",
                            "<a><?p </a>?>", "<a=\">", "<a \"='/>'>"}) {
    std::string body;
    for (int i = 0; i < 200'000; ++i) body += level;
    EXPECT_THAT(ErrorOf(StartList(), 200, body), HasSubstr("nested too deeply")) << level;
    EXPECT_THAT(ErrorOf(StartGet(), 400, body), HasSubstr("HTTP 400")) << level;
  }
}

TEST(ParseXmlTest, AcceptsManySiblings) {
  std::string text = "<?xml version=\"1.0\"?><r xmlns=\"http://a/b\">";
  for (int i = 0; i < 100; ++i) text += "<a>x/y=z</a><b/><c d='>' /><!-- <e> -->";
  EXPECT_EQ(ParseXml(text + "</r>").value().get_child("r").count("c"), 100U);
}

TEST_F(S3StoreTest, RejectsDeeplyNestedCredentials) {
  testing::WriteFile(directory_ / "json", std::string(200'000, '['));
  SetCredentials("[default]\ncredential_process = cat " + directory_ / "json");
  EXPECT_THAT(OpenObjectStore("s3://a", {.endpoint = "http://" + testing::Loopback(port_)})
                  .status()
                  .ToString(),
              HasSubstr("nested too deeply"));
}

TEST(ContainerUrlTest, AllowsPlainHttpOnlyForLoopbackAndLinkLocalAddresses) {
  for (const char* url : {"https://example.test/c", "http://127.0.0.2:80/c", "HTTP://LocalHost/c",
                          "http://[::1]:80/c", "http://169.254.170.2/c", "http://169.254.170.23",
                          "http://[fd00:ec2::23]/c", "http://[fe80::1]/c"}) {
    EXPECT_TRUE(IsAllowedContainerUrl(url)) << url;
  }
  for (const char* url : {"http://example.test/c", "http://10.0.0.1/c", "http://[fd00::1]/c",
                          "http://127.0.0.1.example.test/", "http://169.254.170.2@example.test/",
                          "http://example.test#@127.0.0.1", "example.test/c", "file:///c", ""}) {
    EXPECT_FALSE(IsAllowedContainerUrl(url)) << url;
  }
}

TEST_F(S3StoreTest, ReplacesStalledConnection) {
  Open(absl::Milliseconds(500));
  auto get = StartGet();
  const int stalled = accept(listener_, nullptr, nullptr);
  close(accept(listener_, nullptr, nullptr));  // Returns only if the client starts a new attempt.
  store_->Cancel();
  close(stalled);
}

TEST_F(S3StoreTest, CancelInterruptsTransfer) {
  auto get = StartGet();
  const int stalled = accept(listener_, nullptr, nullptr);
  store_->Cancel();
  EXPECT_TRUE(absl::IsCancelled(get.get()));
  EXPECT_TRUE(absl::IsCancelled(store_->Delete("a")));
  close(stalled);
}

TEST_F(S3StoreTest, RejectsIncompleteOrMalformedCredentials) {
  for (const auto& [id, secret] : {std::pair{"id", ""}, {"", "secret"}, {"id\r\nx: y", "secret"}}) {
    environment_.Set("AWS_ACCESS_KEY_ID", id);
    environment_.Set("AWS_SECRET_ACCESS_KEY", secret);
    EXPECT_EQ(OpenObjectStore("s3://a", {}).status().code(), absl::StatusCode::kFailedPrecondition)
        << id << "/" << secret;
  }
}

}  // namespace
}  // namespace synod::archive
