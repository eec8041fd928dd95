// Tests the S3 client against a server that verifies signatures.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <set>
#include <thread>

#include "absl/strings/str_cat.h"
#include "services/tools/archive/object_store.h"
#include "services/tools/archive/s3_store.h"
#include "tests/e2e/support/s3_server.h"
#include "tests/support/process/scoped_environment.h"

namespace synod::e2e {
namespace {

using ::testing::HasSubstr;

class S3Test : public ::testing::Test {
 protected:
  void SetUp() override {
    if (!S3Server::IsInstalled()) GTEST_SKIP() << S3Server::kNotInstalled;
    if (!server_) {
      ASSERT_EQ(server_.emplace().Start(), absl::OkStatus());
    }
    for (const auto& [name, value] : server_->Environment()) environment_.Set(name, value);
  }
  static void TearDownTestSuite() { server_.reset(); }

  static auto Open(const std::string& prefix, const archive::S3Options& options = {}) {
    return archive::OpenObjectStore(server_->Location(prefix), options).value();
  }

  static std::multiset<std::string> List(archive::ObjectStore& store, const std::string& prefix) {
    std::multiset<std::string> names;
    const absl::Status status = store.List(prefix, [&](const archive::ObjectInfo& object) {
      names.insert(object.name);
      return absl::OkStatus();
    });
    EXPECT_TRUE(status.ok()) << status;
    return names;
  }

  static void ExpectRoundTrip(archive::ObjectStore& store, const std::string& contents = "text") {
    ASSERT_EQ(store.Put("a/b", contents), absl::OkStatus());
    EXPECT_TRUE(store.Get("a/b").value() == contents);
    EXPECT_THAT(List(store, "a/"), ::testing::ElementsAre("a/b"));
    EXPECT_THAT(List(store, ""), ::testing::Contains("a/b"));
    for (int i = 0; i < 2; ++i) EXPECT_EQ(store.Delete("a/b"), absl::OkStatus());
    EXPECT_EQ(store.Get("a/b").status().code(), absl::StatusCode::kNotFound);
  }

  static inline std::optional<S3Server> server_;
  testing::ScopedEnvironment environment_;
};

TEST_F(S3Test, SignsUnusualPrefixesInBothAddressingStyles) {
  for (const char* prefix : {"", "x//y/", " a b+c", "k=v&<x>?#", "100%41", "größe~*'(:@,$;!)"}) {
    SCOPED_TRACE(prefix);
    ExpectRoundTrip(*Open(prefix));
    ExpectRoundTrip(
        *Open(prefix, {.endpoint = server_->virtual_host_endpoint(), .virtual_host = true}));
  }
}

TEST_F(S3Test, StoresSmallestAndLargestObject) {
  ExpectRoundTrip(*Open("sizes"), "");
  ExpectRoundTrip(*Open("sizes"), std::string(archive::kMaxObjectBytes, 'x'));
}

TEST_F(S3Test, TransfersFileInParts) {
  std::string contents;
  for (int i = 0; contents.size() < (35 << 20); ++i) absl::StrAppend(&contents, i, " ");
  const archive::S3Config config =
      archive::ResolveS3Config(server_->Location("a+b.db"), {}).value();
  const auto read = [&](uint64_t offset, size_t bytes) { return contents.substr(offset, bytes); };
  ASSERT_EQ(archive::UploadS3File(config, contents.size(), read), absl::OkStatus());
  std::string copy;
  const auto append = [&](absl::string_view part, uint64_t remaining_bytes) {
    absl::StrAppend(&copy, part);
    EXPECT_EQ(copy.size() + remaining_bytes, contents.size());
    return absl::OkStatus();
  };
  ASSERT_EQ(archive::DownloadS3File(config, append), absl::OkStatus());
  EXPECT_TRUE(copy == contents);
}

TEST_F(S3Test, ListsMoreThanOnePageOfConcurrentlyWrittenObjects) {
  const auto store = Open("many +");
  ASSERT_EQ(Open("many +more")->Put("other", ""), absl::OkStatus());
  std::multiset<std::string> expected;
  std::vector<std::jthread> writers;
  for (int writer = 0; writer < 3; ++writer) {
    std::vector<std::string> names;
    for (int i = 0; i < 370; ++i) names.push_back(absl::StrCat(writer, "/", i % 2, "/", i));
    expected.insert(names.begin(), names.end());
    writers.emplace_back([&store, names] {
      for (const std::string& name : names) ASSERT_EQ(store->Put(name, ""), absl::OkStatus());
    });
  }
  writers.clear();
  EXPECT_EQ(List(*store, ""), expected);
}

TEST_F(S3Test, ReportsWrongSecret) {
  environment_.Set("AWS_SECRET_ACCESS_KEY", "wrong");
  const auto store = Open("secret");
  for (const absl::Status& status :
       {store->Put("a", std::string(4 << 20, 'x')), store->Get("a").status(), store->Delete("a")}) {
    EXPECT_TRUE(absl::IsPermissionDenied(status));
    EXPECT_THAT(status.ToString(), HasSubstr("SignatureDoesNotMatch"));
  }
}

TEST_F(S3Test, ReportsMissingBucket) {
  const auto store = archive::OpenObjectStore("s3://missing").value();
  EXPECT_THAT(store->List("", [](const auto&) { return absl::OkStatus(); }).ToString(),
              HasSubstr("create the bucket"));
}

TEST_F(S3Test, VerifiesServerCertificate) {
  const std::string endpoint = server_->https_endpoint();
  EXPECT_THAT(Open("tls", {.endpoint = endpoint})->Put("a", "").ToString(),
              HasSubstr("--s3-cacert"));
  ExpectRoundTrip(*Open("tls", {.endpoint = endpoint, .ca_file = server_->ca_file()}));
}

TEST_F(S3Test, ReportsOutageAsTransientAndRecovers) {
  const auto store = Open("outage");
  ExpectRoundTrip(*store);
  server_->Fail();
  EXPECT_TRUE(absl::IsUnavailable(store->Put("a", "text")));
  server_->Recover();
  ExpectRoundTrip(*store);
}

TEST_F(S3Test, SlowUploadOutlastsStallTimeout) {
  server_->relay().SetBytesPerSecond(500'000);
  const auto store = Open("slow", {.stall_timeout = absl::Seconds(4)});
  EXPECT_EQ(store->Put("a", std::string(3'000'000, 'x')), absl::OkStatus());
  server_->relay().SetBytesPerSecond(0);
}

}  // namespace
}  // namespace synod::e2e
