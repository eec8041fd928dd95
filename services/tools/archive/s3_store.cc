#include "services/tools/archive/s3_store.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>

#include <boost/property_tree/xml_parser.hpp>
#include <chrono>
#include <map>
#include <sstream>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_split.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/clock.h"
#include "common/base/backoff.h"
#include "common/base/status_macros.h"
#include "common/base/steady_wait.h"
#include "services/tools/archive/curl_transfer.h"

namespace synod::archive {
namespace {

constexpr int kMaxS3Attempts = 4;
constexpr size_t kMaxXmlBytes = 8 << 20;  // A page lists up to 1,000 keys of up to 1,024 bytes.
constexpr size_t kMaxErrorBodyBytes = 16 << 10;
constexpr size_t kMaxErrorTextBytes = 300;

using XmlTree = boost::property_tree::ptree;

// Returns an empty tree if `text` is not XML.
XmlTree ParseXml(const std::string& text) {
  XmlTree tree;
  std::istringstream stream(text);
  try {
    boost::property_tree::read_xml(stream, tree);
  } catch (const boost::property_tree::xml_parser_error&) {
    tree.clear();
  }
  return tree;
}

// Returns the canonical encoding of Signature Version 4.
std::string UriEncode(absl::string_view text, bool keep_slashes = false) {
  std::string encoded;
  for (const char c : text) {
    const bool is_unreserved = absl::ascii_isalnum(c) || absl::StrContains("-_.~", c);
    if (is_unreserved || (keep_slashes && c == '/')) {
      encoded += c;
    } else {
      absl::StrAppendFormat(&encoded, "%%%02X", static_cast<uint8_t>(c));
    }
  }
  return encoded;
}

// Returns an empty string if the system's policy disables the algorithm.
std::string PayloadDigest(const EVP_MD* algorithm, absl::string_view payload) {
  unsigned char digest[EVP_MAX_MD_SIZE];
  unsigned int size = 0;
  if (EVP_Digest(payload.data(), payload.size(), digest, &size, algorithm, nullptr) != 1) return "";
  return {digest, digest + size};
}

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
absl::Status S3ResponseError(long status, const std::string& body) {
  const XmlTree xml = ParseXml(body.substr(0, kMaxErrorBodyBytes));
  const std::string code = xml.get("Error.Code", "");
  std::string text = absl::StrCat("HTTP ", status);
  if (!code.empty()) absl::StrAppend(&text, " ", code, " (", xml.get("Error.Message", ""), ")");
  text = absl::CHexEscape(text.substr(0, kMaxErrorTextBytes));
  if (code == "NoSuchKey") return absl::NotFoundError(text);
  if (code == "NoSuchBucket") return absl::FailedPreconditionError(text + "; create the bucket");
  const bool is_server_fault = status >= 500 && status != 501;
  const bool is_busy = status == 429 || code == "OperationAborted";
  const bool is_timeout = status == 408 || code == "RequestTimeout";
  const bool is_garbled =
      code == "IncompleteBody" || code == "BadDigest" || code == "XAmzContentSHA256Mismatch";
  if (is_server_fault || is_busy || is_timeout || is_garbled) return absl::UnavailableError(text);
  if (code == "RequestTimeTooSkewed")
    return absl::FailedPreconditionError(text + "; set the clock");
  if (status == 401 || status == 403 || code == "ExpiredToken" || code == "InvalidToken") {
    return absl::PermissionDeniedError(text + "; check the S3 credentials and their permissions");
  }
  return absl::FailedPreconditionError(text + "; check --s3-endpoint and --s3-region");
}

struct S3Request {
  std::string method;
  std::string url;  // In the canonical encoding, with sorted query parameters.
  absl::string_view body = {};
  size_t max_response_bytes = kMaxXmlBytes;
};

std::string HexSha256(absl::string_view text) {
  return absl::BytesToHexString(PayloadDigest(EVP_sha256(), text));
}

std::string HmacSha256(absl::string_view key, absl::string_view text) {
  unsigned char mac[EVP_MAX_MD_SIZE];
  unsigned int size = 0;
  HMAC(EVP_sha256(), key.data(), static_cast<int>(key.size()),
       reinterpret_cast<const unsigned char*>(text.data()), text.size(), mac, &size);
  return {mac, mac + size};
}

// Implements Signature Version 4 (Amazon S3 API Reference, "Signature Calculations for the
// Authorization Header"). CURLOPT_AWS_SIGV4 is not used, because libcurl 8.14 computes a wrong
// signature if the query contains an encoded '+', which continuation tokens may.
std::map<std::string, std::string> SignedHeaders(const S3Request& request,
                                                 const std::string& region,
                                                 const S3Credentials& credentials) {
  using Halves = std::pair<std::string, std::string>;
  const auto [scheme, address] = Halves(absl::StrSplit(request.url, absl::MaxSplits("://", 1)));
  const auto [host, target] = Halves(absl::StrSplit(address, absl::MaxSplits('/', 1)));
  const auto [path, query] = Halves(absl::StrSplit(target, '?'));
  const std::string time = absl::FormatTime("%Y%m%dT%H%M%SZ", absl::Now(), absl::UTCTimeZone());
  const std::string body_hash = HexSha256(request.body);
  std::map<std::string, std::string> headers = {
      {"host", host},
      {"x-amz-content-sha256", body_hash},
      {"x-amz-date", time},
      {"x-amz-security-token", credentials.session_token}};
  if (request.method == "PUT") {  // Buckets with Object Lock require this header.
    headers["content-md5"] = absl::Base64Escape(PayloadDigest(EVP_md5(), request.body));
  }
  std::erase_if(headers, [](const auto& header) { return header.second.empty(); });

  std::string canonical = absl::StrCat(request.method, "\n/", path, "\n", query, "\n");
  std::string names;
  for (const auto& [name, value] : headers) {
    absl::StrAppend(&canonical, name, ":", value, "\n");
    absl::StrAppend(&names, names.empty() ? "" : ";", name);
  }
  absl::StrAppend(&canonical, "\n", names, "\n", body_hash);
  const std::string scope =
      absl::StrCat(time.substr(0, time.find('T')), "/", region, "/s3/aws4_request");
  std::string key = "AWS4" + credentials.secret_access_key;
  for (const absl::string_view part : absl::StrSplit(scope, '/')) key = HmacSha256(key, part);
  const std::string signature = HmacSha256(
      key, absl::StrCat("AWS4-HMAC-SHA256\n", time, "\n", scope, "\n", HexSha256(canonical)));
  headers["authorization"] =
      absl::StrCat("AWS4-HMAC-SHA256 Credential=", credentials.access_key_id, "/", scope,
                   ", SignedHeaders=", names, ", Signature=", absl::BytesToHexString(signature));
  return headers;
}

// One attempt of a request.
class S3Transfer {
 public:
  S3Transfer(const S3Config& config, const S3Request& request, const Event& cancelled)
      : config_(config), request_(request), cancelled_(cancelled) {}

  // Returns the body of a successful response.
  absl::StatusOr<std::string> Run(CURL* curl) {
    if (cancelled_.HasBeenNotified()) return absl::CancelledError("canceled");
    ASSIGN_OR_RETURN(const S3Credentials credentials, LoadS3Credentials());
    CurlTransfer transfer(curl, request_.url, config_.ca_file, request_.max_response_bytes);
    SetOptions(credentials, transfer);
    last_progress_ = std::chrono::steady_clock::now();
    ASSIGN_OR_RETURN(CurlTransfer::Result result, transfer.Run());
    RETURN_IF_ERROR(error_);
    if (result.code != CURLE_OK) return CurlError(result.code, result.error);
    if (result.http_status / 100 != 2) return S3ResponseError(result.http_status, result.body);
    return std::move(result.body);
  }

 private:
  void SetOptions(const S3Credentials& credentials, CurlTransfer& transfer) {
    transfer.Set(CURLOPT_SOCKOPTFUNCTION, OnSocket);
    transfer.Set(CURLOPT_READFUNCTION, OnSend);
    transfer.Set(CURLOPT_READDATA, this);
    transfer.Set(CURLOPT_XFERINFOFUNCTION, OnProgress);
    transfer.Set(CURLOPT_XFERINFODATA, this);
    transfer.Set(CURLOPT_NOPROGRESS, 0L);
    transfer.Set(CURLOPT_CUSTOMREQUEST, request_.method.c_str());
    if (request_.method == "PUT") {
      transfer.Set(CURLOPT_UPLOAD, 1L);
      transfer.Set(CURLOPT_INFILESIZE_LARGE, static_cast<curl_off_t>(request_.body.size()));
    }
    for (const auto& [name, value] : SignedHeaders(request_, config_.region, credentials))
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
    if (self.cancelled_.HasBeenNotified()) {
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
  const S3Request& request_;
  const Event& cancelled_;
  size_t sent_bytes_ = 0;
  curl_off_t transferred_bytes_ = 0;
  std::chrono::steady_clock::time_point last_progress_;
  absl::Status error_;  // The reason why OnProgress() stopped the transfer.
};

class S3Store final : public ObjectStore {
 public:
  explicit S3Store(S3Config config) : config_(std::move(config)) {}

  absl::Status Put(const std::string& name, absl::string_view contents) override {
    RETURN_IF_ERROR(ValidateObject(name, contents.size()));
    return Annotate("write", name, Send({"PUT", UrlOf(name), contents}).status());
  }

  absl::StatusOr<std::string> Get(const std::string& name) override {
    RETURN_IF_ERROR(ValidateObject(name));
    absl::StatusOr<std::string> contents = Send({"GET", UrlOf(name), "", kMaxObjectBytes});
    RETURN_IF_ERROR(Annotate("read", name, contents.status()));
    return contents;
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

 private:
  struct ListPage {
    std::vector<ObjectInfo> objects;
    std::string next_token;  // Empty on the last page.
  };

  std::string UrlOf(const std::string& name) const {
    return config_.bucket_url + "/" + UriEncode(config_.prefix + name, /*keep_slashes=*/true);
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
    ASSIGN_OR_RETURN(const std::string body, Send({"GET", url}));
    // An incomplete listing must never pass as complete, or a restore would omit recent changes.
    const absl::Status invalid = absl::FailedPreconditionError(
        "the response is not a valid ListObjectsV2 result; check --s3-endpoint");
    const XmlTree xml = ParseXml(body);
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
  absl::StatusOr<std::string> Send(const S3Request& request) {
    CurlHandle curl = TakeHandle();
    absl::StatusOr<std::string> response;
    Backoff backoff(absl::Milliseconds(200), absl::Seconds(1));
    for (int attempt = 1;; ++attempt) {
      response = S3Transfer(config_, request, cancelled_).Run(curl.get());
      if (!absl::IsUnavailable(response.status()) || attempt == kMaxS3Attempts) break;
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
  Event cancelled_;
  absl::Mutex mutex_;
  std::vector<CurlHandle> idle_handles_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace

std::unique_ptr<ObjectStore> NewS3Store(S3Config config) {
  return std::make_unique<S3Store>(std::move(config));
}

}  // namespace synod::archive
