// A minimal HTTP GET client for the metrics, health, and state endpoints.
#ifndef SYNOD_TESTS_SUPPORT_PROCESS_HTTP_GET_H_
#define SYNOD_TESTS_SUPPORT_PROCESS_HTTP_GET_H_

#include <string>

namespace synod::testing {

struct HttpGetResult {
  // HTTP status code, or 0 if there was no response within two seconds.
  int status = 0;
  std::string body;
};

// Fetches `path` from `address`. Example: HttpGet("127.0.0.1:2381", "/readyz").
HttpGetResult HttpGet(const std::string& address, const std::string& path);

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_PROCESS_HTTP_GET_H_
