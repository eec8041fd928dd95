#include "services/tools/archive/curl_transfer.h"

#include <utility>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "common/base/status_macros.h"
#include "services/tools/archive/libcurl.h"

namespace synod::archive {

CurlHandle NewCurlHandle() {
  // The first call also initializes the library, which is thread-safe since libcurl 7.84.
  CurlHandle handle(SYNOD_CURL(curl_easy_init)(), SYNOD_CURL(curl_easy_cleanup));
  SYNOD_CHECK(handle != nullptr);
  return handle;
}

CurlTransfer::CurlTransfer(CURL* curl, const std::string& url, const std::string& ca_file,
                           size_t max_body_bytes)
    : curl_(curl), max_body_bytes_(max_body_bytes) {
  Set(CURLOPT_URL, url.c_str());
  Set(CURLOPT_USERAGENT, "synodctl");
  Set(CURLOPT_NOSIGNAL, 1L);  // libcurl's signal handling is not thread-safe.
  Set(CURLOPT_ERRORBUFFER, error_text_);
  Set(CURLOPT_HTTP_VERSION, long{CURL_HTTP_VERSION_1_1});
  Set(CURLOPT_SSLVERSION, long{CURL_SSLVERSION_TLSv1_2});
  if (!ca_file.empty()) {
    Set(CURLOPT_CAINFO, ca_file.c_str());
    Set(CURLOPT_CAPATH, nullptr);  // Otherwise, the system's CAs would remain trusted.
  }
  Set(CURLOPT_WRITEFUNCTION, OnReceive);
  Set(CURLOPT_WRITEDATA, this);
}

CurlTransfer::~CurlTransfer() {
  SYNOD_CURL(curl_easy_reset)(curl_);
  SYNOD_CURL(curl_slist_free_all)(list_);
}

void CurlTransfer::Append(CURLoption option, const std::string& entry) {
  list_ = SYNOD_CURL(curl_slist_append)(list_, entry.c_str());
  Set(option, list_);
}

absl::StatusOr<CurlTransfer::Result> CurlTransfer::Run() {
  RETURN_IF_ERROR(status_);
  result_.code = SYNOD_CURL(curl_easy_perform)(curl_);
  RETURN_IF_ERROR(status_);
  result_.error = absl::CHexEscape(
      *error_text_ != '\0' ? error_text_ : SYNOD_CURL(curl_easy_strerror)(result_.code));
  SYNOD_CURL(curl_easy_getinfo)(curl_, CURLINFO_RESPONSE_CODE, &result_.http_status);
  return std::move(result_);
}

std::string CurlTransfer::Header(const char* name) const {
  curl_header* header = nullptr;
  return SYNOD_CURL(curl_easy_header)(curl_, name, 0, CURLH_HEADER, -1, &header) == CURLHE_OK
             ? header->value
             : "";
}

void CurlTransfer::CheckOption(CURLoption option, CURLcode code) {
  if (code == CURLE_OK) return;
  status_ = absl::InternalError(absl::StrCat("libcurl rejects option ", static_cast<int>(option),
                                             ": ", SYNOD_CURL(curl_easy_strerror)(code)));
}

size_t CurlTransfer::OnReceive(char* buffer, size_t size, size_t count, void* transfer) {
  auto& self = *static_cast<CurlTransfer*>(transfer);
  const size_t limit = self.max_body_bytes_;
  if (self.result_.body.size() + size * count > limit) {
    self.status_ =
        absl::ResourceExhaustedError(absl::StrCat("the response exceeds ", limit, " bytes"));
    return 0;
  }
  self.result_.body.append(buffer, size * count);
  return size * count;
}

}  // namespace synod::archive
