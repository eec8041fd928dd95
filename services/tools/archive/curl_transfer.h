// One blocking HTTP/1.1 request through libcurl, with the settings that all of synodctl's requests
// share. The request is a GET unless Set() changes it. Redirects are not followed.
//
// Not thread-safe. Transfers on different handles may run concurrently.
#ifndef SYNOD_SERVICES_TOOLS_ARCHIVE_CURL_TRANSFER_H_
#define SYNOD_SERVICES_TOOLS_ARCHIVE_CURL_TRANSFER_H_

#include <cstddef>
#include <memory>
#include <string>

#include "absl/status/statusor.h"
#include "services/tools/archive/libcurl.h"

namespace synod::archive {

// A handle keeps its connection open for the next transfer.
using CurlHandle = std::unique_ptr<CURL, void (*)(CURL*)>;
CurlHandle NewCurlHandle();

class CurlTransfer {
 public:
  struct Result {
    CURLcode code = CURLE_OK;
    std::string error;  // Explains `code`. Escaped, because it may quote the server.
    long http_status = 0;
    std::string body;
  };

  // `curl` must outlive the transfer, whose destructor resets the handle's options. An empty
  // `ca_file` selects libcurl's default.
  CurlTransfer(CURL* curl, const std::string& url, const std::string& ca_file,
               size_t max_body_bytes);
  ~CurlTransfer();
  CurlTransfer(const CurlTransfer&) = delete;
  CurlTransfer& operator=(const CurlTransfer&) = delete;

  // Sets an option. libcurl copies strings. If it rejects the option, Run() returns Internal.
  void Set(CURLoption option, auto value) {
    CheckOption(option, SYNOD_CURL(curl_easy_setopt)(curl_, option, value));
  }
  // Appends to an option whose value is a list. A transfer supports only one such option.
  void Append(CURLoption option, const std::string& entry);

  // Sends the request. Must be called at most once. Returns ResourceExhausted if the body exceeds
  // its limit. Network, TLS and HTTP errors are part of the result, because their remedy depends on
  // the caller.
  absl::StatusOr<Result> Run();
  // Returns a header of the response, or an empty string.
  std::string Header(const char* name) const;

 private:
  void CheckOption(CURLoption option, CURLcode code);
  static size_t OnReceive(char* buffer, size_t size, size_t count, void* transfer);

  CURL* const curl_;
  const size_t max_body_bytes_;
  curl_slist* list_ = nullptr;
  Result result_;
  absl::Status status_;
  char error_text_[CURL_ERROR_SIZE] = {};
};

}  // namespace synod::archive

#endif  // SYNOD_SERVICES_TOOLS_ARCHIVE_CURL_TRANSFER_H_
