#include "services/tools/archive/s3_store.h"

#include <netinet/in.h>
#include <netinet/tcp.h>

#include <atomic>
#include <chrono>
#include <map>
#include <utility>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/clock.h"
#include "common/base/backoff.h"
#include "common/base/random.h"
#include "common/base/status_macros.h"
#include "common/base/steady_wait.h"
#include "common/process/signal_cleanup.h"
#include "services/tools/archive/aws_request.h"
#include "services/tools/archive/curl_transfer.h"

namespace synod::archive {
namespace {

constexpr int kMaxS3Attempts = 4;
// These take about a minute. An archive's agent repeats its own work, but a command that transfers
// a file would have to start over.
constexpr int kMaxThrottledFileAttempts = 64;
// The object's metadata holds a random number for each multipart upload.
constexpr char kUploadTagHeader[] = "x-amz-meta-synod-upload";
constexpr size_t kMaxXmlBytes = 8 << 20;  // A page lists up to 1,000 keys of up to 1,024 bytes.
constexpr uint64_t kFilePartBytes = 16 << 20;
constexpr uint64_t kMaxFileParts = 10'000;
constexpr size_t kMaxErrorBodyBytes = 16 << 10;
constexpr size_t kMaxErrorTextBytes = 300;

absl::Status CurlError(CURLcode code, const std::string& text) {
  switch (code) {
    case CURLE_PEER_FAILED_VERIFICATION:
    case CURLE_SSL_CACERT_BADFILE:
      return absl::FailedPreconditionError(text + "; check --s3-endpoint and --s3-cacert");
    case CURLE_URL_MALFORMAT:
    case CURLE_UNSUPPORTED_PROTOCOL:
      return absl::InvalidArgumentError(text + "; check --s3-endpoint");
    default:
      return absl::UnavailableError(text);
  }
}

// Other elements of the error document are omitted, because they may repeat the session token.
absl::Status S3ResponseError(long status, const std::string& body,
                             const std::string& bucket_region) {
  const absl::StatusOr<XmlTree> parsed = ParseXml(body.substr(0, kMaxErrorBodyBytes));
  const XmlTree xml = parsed.value_or(XmlTree());
  const std::string code = xml.get("Error.Code", "");
  std::string text = absl::StrCat("HTTP ", status);
  if (!parsed.ok()) absl::StrAppend(&text, ": ", parsed.status().message());
  if (!code.empty()) absl::StrAppend(&text, " ", code, " (", xml.get("Error.Message", ""), ")");
  text = absl::CHexEscape(text.substr(0, kMaxErrorTextBytes));
  if (code == "NoSuchKey") return absl::NotFoundError(text);
  if (code == "NoSuchBucket") return absl::FailedPreconditionError(text + "; create the bucket");
  if (code == "InvalidObjectState") {
    return absl::AbortedError(text +
                              "; restore the object from its archival storage class, and exclude "
                              "the backups from lifecycle transitions to that class");
  }
  const bool is_server_fault = status >= 500 && status != 501;
  const bool is_busy = status == 429 || code == "OperationAborted";
  const bool is_timeout = status == 408 || code == "RequestTimeout";
  const bool is_garbled =
      code == "IncompleteBody" || code == "BadDigest" || code == "XAmzContentSHA256Mismatch";
  if (is_server_fault || is_busy || is_timeout || is_garbled) return absl::UnavailableError(text);
  if (code == "RequestTimeTooSkewed")
    return absl::FailedPreconditionError(text + "; set the clock");
  if (status == 401 || status == 403 || code == "ExpiredToken" || code == "InvalidToken") {
    return absl::PermissionDeniedError(text +
                                       "; check the S3 credentials and their permissions, and "
                                       "whether the bucket requires --s3-sse");
  }
  if (const std::string region = xml.get("Error.Region", bucket_region);
      !region.empty() && (status / 100 == 3 || code == "AuthorizationHeaderMalformed")) {
    return absl::FailedPreconditionError(
        absl::StrCat(text, "; the bucket is in another region, so set --s3-region=",
                     absl::CHexEscape(region.substr(0, kMaxErrorTextBytes))));
  }
  return absl::FailedPreconditionError(text + "; check --s3-endpoint and --s3-region");
}

struct S3Response {
  std::string body;
  std::string etag;
  std::string content_range;
  std::string upload_tag;
};

// One attempt of a request.
class S3Transfer {
 public:
  S3Transfer(const S3Config& config, const AwsRequest& request,
             absl::FunctionRef<bool()> is_cancelled)
      : config_(config), request_(request), is_cancelled_(is_cancelled) {}

  absl::StatusOr<S3Response> Run(CURL* curl, size_t max_response_bytes) {
    if (is_cancelled_()) return absl::CancelledError("canceled");
    ASSIGN_OR_RETURN(const AwsCredentials credentials, config_.credentials->Get());
    CurlTransfer transfer(curl, request_.url, config_.ca_file, max_response_bytes);
    SetOptions(credentials, transfer);
    last_progress_ = std::chrono::steady_clock::now();
    ASSIGN_OR_RETURN(CurlTransfer::Result result, transfer.Run());
    RETURN_IF_ERROR(error_);
    if (result.code != CURLE_OK) return CurlError(result.code, result.error);
    // The completion of a multipart upload can fail after the server has sent the status 200.
    if (result.http_status / 100 == 2 && request_.method == "POST") {
      const XmlTree xml = ParseXml(result.body).value_or(XmlTree());
      if (xml.empty() || xml.count("Error") > 0) result.http_status = 500;
    }
    is_throttled_ = result.http_status == 429 || result.http_status == 503;
    if (result.http_status / 100 != 2) {
      return S3ResponseError(result.http_status, credentials.Redact(result.body),
                             transfer.Header("x-amz-bucket-region"));
    }
    return S3Response{std::move(result.body), transfer.Header("etag"),
                      transfer.Header("content-range"), transfer.Header(kUploadTagHeader)};
  }

  bool is_throttled() const { return is_throttled_; }

 private:
  void SetOptions(const AwsCredentials& credentials, CurlTransfer& transfer) {
    transfer.Set(CURLOPT_SOCKOPTFUNCTION, OnSocket);
    transfer.Set(CURLOPT_READFUNCTION, OnSend);
    transfer.Set(CURLOPT_READDATA, this);
    transfer.Set(CURLOPT_XFERINFOFUNCTION, OnProgress);
    transfer.Set(CURLOPT_XFERINFODATA, this);
    transfer.Set(CURLOPT_NOPROGRESS, 0L);
    transfer.Set(CURLOPT_CUSTOMREQUEST, request_.method.c_str());
    if (request_.method == "PUT" || request_.method == "POST") {
      transfer.Set(CURLOPT_UPLOAD, 1L);
      transfer.Set(CURLOPT_INFILESIZE_LARGE, static_cast<curl_off_t>(request_.body.size()));
    }
    for (const auto& [name, value] : SignedHeaders(request_, config_.region, "s3", credentials))
      transfer.Append(CURLOPT_HTTPHEADER, absl::StrCat(name, ": ", value));
  }

  // Limits the unsent data in the kernel. Otherwise, an upload over a slow link would seem stalled
  // while the socket's buffer drains.
  static int OnSocket(void*, curl_socket_t socket, curlsocktype) {
    const int bytes = 64 << 10;
    setsockopt(socket, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof bytes);
    return CURL_SOCKOPT_OK;
  }

  static size_t OnSend(char* buffer, size_t size, size_t count, void* data) {
    auto& self = *static_cast<S3Transfer*>(data);
    const size_t bytes = self.request_.body.copy(buffer, size * count, self.sent_bytes_);
    self.sent_bytes_ += bytes;
    return bytes;
  }

  // libcurl calls this function about once per second, or more often, also while it connects.
  static int OnProgress(void* data, curl_off_t, curl_off_t received, curl_off_t, curl_off_t sent) {
    auto& self = *static_cast<S3Transfer*>(data);
    const auto now = std::chrono::steady_clock::now();
    if (self.is_cancelled_()) {
      self.error_ = absl::CancelledError("canceled");
    } else if (received + sent != self.transferred_bytes_) {
      self.transferred_bytes_ = received + sent;
      self.last_progress_ = now;
    } else if (absl::FromChrono(now - self.last_progress_) > self.config_.stall_timeout) {
      self.error_ =
          absl::UnavailableError(absl::StrCat("no response from ", self.config_.bucket_url, " for ",
                                              absl::FormatDuration(self.config_.stall_timeout)));
    }
    return self.error_.ok() ? 0 : 1;
  }

  const S3Config& config_;
  const AwsRequest& request_;
  const absl::FunctionRef<bool()> is_cancelled_;
  bool is_throttled_ = false;
  size_t sent_bytes_ = 0;
  curl_off_t transferred_bytes_ = 0;
  std::chrono::steady_clock::time_point last_progress_;
  absl::Status error_;  // The reason why OnProgress() stopped the transfer.
};

class S3Store final : public ObjectStore {
 public:
  S3Store(S3Config config, int max_throttled_attempts)
      : config_(std::move(config)), max_throttled_attempts_(max_throttled_attempts) {}

  absl::Status Put(const std::string& name, absl::string_view contents) override {
    RETURN_IF_ERROR(ValidateObject(name, contents.size()));
    return Annotate("write", name,
                    Send({"PUT", UrlOf(name), contents, config_.encryption_headers}).status());
  }

  absl::StatusOr<std::string> Get(const std::string& name) override {
    RETURN_IF_ERROR(ValidateObject(name));
    absl::StatusOr<S3Response> response = Send({"GET", UrlOf(name)}, kMaxObjectBytes);
    RETURN_IF_ERROR(Annotate("read", name, response.status()));
    return std::move(response->body);
  }

  absl::Status List(const std::string& prefix, Visitor visit) override {
    std::string token;
    do {
      const absl::StatusOr<ListPage> page = FetchPage(config_.prefix + prefix, token);
      RETURN_IF_ERROR(Annotate("list", prefix, page.status()));
      for (const ObjectInfo& object : page->objects) RETURN_IF_ERROR(visit(object));
      token = page->next_token;
    } while (!token.empty());
    return absl::OkStatus();
  }

  absl::Status Delete(const std::string& name) override {
    RETURN_IF_ERROR(ValidateObject(name));
    const absl::Status status = Send({"DELETE", UrlOf(name)}).status();
    return absl::IsNotFound(status) ? absl::OkStatus() : Annotate("delete", name, status);
  }

  void Cancel() override { cancelled_.Notify(); }

  // These two methods transfer the object whose key is the prefix itself.
  absl::Status Download(FileSink sink) {
    std::string etag;  // Detects a replacement during the download.
    for (uint64_t offset = 0, size = 1; offset < size;) {
      const std::string range = absl::StrCat("bytes=", offset, "-", offset + kFilePartBytes - 1);
      ASSIGN_OR_RETURN(const S3Response part,
                       Send({"GET", FileUrl(), "", {{"range", range}}}, kFilePartBytes));
      if (offset > 0 && part.etag != etag) return absl::AbortedError("the object was replaced");
      etag = part.etag;
      offset += part.body.size();
      if (!absl::SimpleAtoi(part.content_range.substr(part.content_range.find('/') + 1), &size))
        size = offset;
      if (part.body.empty() || offset > size) return absl::UnknownError("invalid Content-Range");
      RETURN_IF_ERROR(sink(part.body, size - offset));
    }
    return absl::OkStatus();
  }

  absl::Status Upload(uint64_t size, FileSource read) {
    if (size <= kFilePartBytes) {
      ASSIGN_OR_RETURN(const std::string contents, read(0, size));
      return Send({"PUT", FileUrl(), contents, config_.encryption_headers}).status();
    }
    // The server keeps the parts of an open upload. A signal must not interrupt its creation
    // either, because aborting it requires the ID.
    const DelayExitOnSignal delay;
    AwsHeaders headers = config_.encryption_headers;
    const std::string tag = headers[kUploadTagHeader] = absl::StrCat(RandomNumber());
    ASSIGN_OR_RETURN(const S3Response created,
                     Send({"POST", FileUrl() + "?uploads=", "", headers}));
    ASSIGN_OR_RETURN(const XmlTree xml, ParseXml(created.body));
    const std::string id = xml.get("InitiateMultipartUploadResult.UploadId", "");
    if (id.empty()) return absl::UnimplementedError("the server lacks multipart uploads");
    const std::string upload = "uploadId=" + UriEncode(id);
    stops_on_signal_ = true;
    absl::Status status = UploadParts(upload, tag, size, read);
    stops_on_signal_ = false;
    if (!status.ok()) Send({"DELETE", FileUrl() + "?" + upload}).IgnoreError();
    return status;
  }

 private:
  struct ListPage {
    std::vector<ObjectInfo> objects;
    std::string next_token;  // Empty on the last page.
  };

  std::string UrlOf(const std::string& name) const {
    return config_.bucket_url + "/" + UriEncode(config_.prefix + name, /*keep_slashes=*/true);
  }

  std::string FileUrl() const { return std::string(absl::StripSuffix(UrlOf(""), "/")); }

  absl::Status UploadParts(const std::string& upload, const std::string& tag, uint64_t size,
                           FileSource read) {
    const uint64_t part_bytes = std::max(kFilePartBytes, size / kMaxFileParts + 1);
    std::string parts;
    for (uint64_t offset = 0, number = 1; offset < size; offset += part_bytes, ++number) {
      ASSIGN_OR_RETURN(const std::string part, read(offset, part_bytes));
      ASSIGN_OR_RETURN(
          const S3Response stored,
          Send({"PUT", absl::StrCat(FileUrl(), "?partNumber=", number, "&", upload), part}));
      absl::StrAppend(&parts, "<Part><PartNumber>", number, "</PartNumber><ETag>", stored.etag,
                      "</ETag></Part>");
    }
    const std::string list = "<CompleteMultipartUpload>" + parts + "</CompleteMultipartUpload>";
    const absl::Status status = Send({"POST", FileUrl() + "?" + upload, list}).status();
    if (status.ok()) return status;
    // If the response to an earlier attempt was lost, the upload is gone and the object exists.
    const absl::StatusOr<S3Response> object =
        Send({"GET", FileUrl(), "", {{"range", "bytes=0-0"}}});
    return object.ok() && object->upload_tag == tag ? absl::OkStatus() : status;
  }

  absl::Status Annotate(const char* verb, const std::string& name,
                        const absl::Status& status) const {
    if (status.ok()) return status;
    return {status.code(), absl::StrCat("cannot ", verb, " ", kS3Scheme, config_.bucket, "/",
                                        config_.prefix, name, ": ", status.message())};
  }

  absl::StatusOr<ListPage> FetchPage(const std::string& key_prefix, const std::string& token) {
    const std::string url =
        absl::StrCat(config_.bucket_url, "/?",
                     token.empty() ? "" : "continuation-token=" + UriEncode(token) + "&",
                     "list-type=2&prefix=", UriEncode(key_prefix));
    ASSIGN_OR_RETURN(const S3Response response, Send({"GET", url}));
    // An incomplete listing must never pass as complete, or a restore would omit recent changes.
    const absl::Status invalid = absl::FailedPreconditionError(
        "the response is not a valid ListObjectsV2 result; check --s3-endpoint");
    ASSIGN_OR_RETURN(const XmlTree xml, ParseXml(response.body));
    const auto result = xml.get_child_optional("ListBucketResult");
    if (!result) return invalid;
    ListPage page;
    if (result->get("IsTruncated", "") != "false") {
      page.next_token = result->get("NextContinuationToken", "");
      if (page.next_token.empty() || page.next_token == token) return invalid;
    }
    for (const auto& [tag, element] : *result) {
      if (tag != "Contents") continue;
      const std::string key = element.get("Key", "");
      ObjectInfo object;
      if (!absl::StartsWith(key, key_prefix) ||
          !absl::SimpleAtoi(element.get("Size", ""), &object.bytes)) {
        return invalid;
      }
      object.name = key.substr(config_.prefix.size());
      if (ValidateObject(object.name).ok()) page.objects.push_back(std::move(object));
    }
    return page;
  }

  // All requests are idempotent, so every transient failure can be retried.
  absl::StatusOr<S3Response> Send(const AwsRequest& request,
                                  size_t max_response_bytes = kMaxXmlBytes) {
    CurlHandle curl = TakeHandle();
    absl::StatusOr<S3Response> response;
    Backoff backoff(absl::Milliseconds(200), absl::Seconds(1));
    const auto is_cancelled = [this] {
      return cancelled_.HasBeenNotified() || (stops_on_signal_ && DelayExitOnSignal::HasSignal());
    };
    int throttled_count = 0;
    int failure_count = 0;
    for (int attempt = 1;; ++attempt) {
      S3Transfer transfer(config_, request, is_cancelled);
      response = transfer.Run(curl.get(), max_response_bytes);
      // Credentials can be revoked, or expire early if the local clock is behind.
      const bool has_new_chance = absl::IsPermissionDenied(response.status()) && attempt == 1 &&
                                  config_.credentials->Invalidate();
      if (has_new_chance) continue;
      // A signal must not wait long for the requests that create and abort an upload.
      const bool retries_long = transfer.is_throttled() && !DelayExitOnSignal::HasSignal();
      if (!absl::IsUnavailable(response.status()) ||
          (retries_long ? ++throttled_count >= max_throttled_attempts_
                        : ++failure_count >= kMaxS3Attempts))
        break;
      cancelled_.WaitWithTimeout(backoff.Next());
    }
    absl::MutexLock lock(&mutex_);
    idle_handles_.push_back(std::move(curl));
    return response;
  }

  CurlHandle TakeHandle() {
    absl::MutexLock lock(&mutex_);
    if (idle_handles_.empty()) return NewCurlHandle();
    CurlHandle curl = std::move(idle_handles_.back());
    idle_handles_.pop_back();
    return curl;
  }

  const S3Config config_;
  const int max_throttled_attempts_;
  Event cancelled_;
  std::atomic<bool> stops_on_signal_ = false;
  absl::Mutex mutex_;
  std::vector<CurlHandle> idle_handles_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace

std::unique_ptr<ObjectStore> NewS3Store(S3Config config) {
  return std::make_unique<S3Store>(std::move(config), kMaxS3Attempts);
}

absl::Status DownloadS3File(S3Config config, FileSink sink) {
  return S3Store(std::move(config), kMaxThrottledFileAttempts).Download(sink);
}

absl::Status UploadS3File(S3Config config, uint64_t size, FileSource read) {
  return S3Store(std::move(config), kMaxThrottledFileAttempts).Upload(size, read);
}

}  // namespace synod::archive
