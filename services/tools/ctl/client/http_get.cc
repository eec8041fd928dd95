#include "services/tools/ctl/client/http_get.h"

#include <algorithm>
#include <csignal>
#include <cstring>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/status_macros.h"
#include "common/net/url.h"
#include "services/tools/archive/curl_transfer.h"
#include "services/tools/archive/libcurl.h"
#include "services/tools/archive/s3_config.h"

namespace synod::ctl {
namespace {

constexpr size_t kMaxHttpResponseBytes = 64 << 10;

// Returns the reason for a failed request, with the flags that may fix it.
std::string ExplainHttpFailure(CURL* curl, const archive::CurlTransfer::Result& result,
                               bool uses_tls) {
  long os_error = 0;
  switch (result.code) {
    case CURLE_COULDNT_CONNECT:
      // libcurl's message omits the reason, such as "connection refused".
      SYNOD_CURL(curl_easy_getinfo)(curl, CURLINFO_OS_ERRNO, &os_error);
      if (os_error == 0) return result.error;
      return absl::AsciiStrToLower(std::strerror(static_cast<int>(os_error)));
    case CURLE_COULDNT_RESOLVE_HOST:
    case CURLE_URL_MALFORMAT:
      return result.error;
    case CURLE_OPERATION_TIMEDOUT:
      return "timed out";
    case CURLE_SSL_CONNECT_ERROR:
    case CURLE_SSL_CACERT_BADFILE:
    case CURLE_PEER_FAILED_VERIFICATION:
      return result.error + "; check --cacert, or use http:// if the port does not use TLS";
    default:
      break;
  }
  if (!uses_tls)
    return "the port does not serve plaintext gRPC; if it uses TLS, use https:// and --cacert";
  if (result.code == CURLE_OK) return absl::StrCat("HTTP status ", result.http_status);
  // In TLS 1.3, the rejection of a client certificate arrives only after the handshake.
  return result.error + "; check --cert and --key";
}

// Returns the body of `path`. See ProbeConnection() for the other arguments.
absl::StatusOr<std::string> FetchFromTarget(absl::string_view target, absl::string_view path,
                                            const TlsFiles* tls, const std::string& server_name,
                                            absl::Duration timeout) {
  std::signal(SIGPIPE, SIG_IGN);  // libcurl leaves this to programs that use threads.
  const bool is_unix = absl::ConsumePrefix(&target, "unix:");
  // libcurl verifies the certificate against the host in the URL, wherever it connects.
  std::string host(is_unix ? "localhost" : target);
  if (tls != nullptr && !server_name.empty()) host = server_name;
  const std::string url = absl::StrCat(tls != nullptr ? "https://" : "http://", host, path);
  const bool has_ca = tls != nullptr && !tls->trusted_ca.empty();

  const archive::CurlHandle curl = archive::NewCurlHandle();
  archive::CurlTransfer transfer(curl.get(), url,
                                 has_ca ? tls->trusted_ca : archive::FindSystemCaBundle(),
                                 kMaxHttpResponseBytes);
  if (is_unix) {
    transfer.Set(CURLOPT_UNIX_SOCKET_PATH, std::string(target).c_str());
  } else if (host != target) {
    transfer.Append(CURLOPT_CONNECT_TO, absl::StrCat("::", target));
  }
  transfer.Set(CURLOPT_PROXY, "");  // The gRPC channels ignore the proxy variables too.
  // For libcurl, a timeout of 0 means no limit.
  transfer.Set(CURLOPT_TIMEOUT_MS, std::max<long>(absl::ToInt64Milliseconds(timeout), 1));
  if (tls != nullptr && !tls->certificate.empty()) {
    transfer.Set(CURLOPT_SSLCERT, tls->certificate.c_str());
    transfer.Set(CURLOPT_SSLKEY, tls->key.c_str());
  }
  ASSIGN_OR_RETURN(const archive::CurlTransfer::Result result, transfer.Run());
  if (result.code == CURLE_OK && result.http_status == 200) return result.body;
  return absl::UnavailableError(ExplainHttpFailure(curl.get(), result, tls != nullptr));
}

}  // namespace

absl::StatusOr<std::string> HttpGet(absl::string_view endpoint, absl::string_view path,
                                    const TlsFiles& tls, absl::Duration timeout) {
  if (HasUnixScheme(endpoint)) return absl::InvalidArgumentError("expected host:port");
  const bool uses_tls = absl::ConsumePrefix(&endpoint, "https://");
  return FetchFromTarget(endpoint, path, uses_tls ? &tls : nullptr, /*server_name=*/"", timeout);
}

absl::Status ProbeConnection(absl::string_view target, const TlsFiles* tls,
                             const std::string& server_name, absl::Duration timeout) {
  return FetchFromTarget(target, "/version", tls, server_name, timeout).status();
}

}  // namespace synod::ctl
