// Plain HTTP GET endpoints for operators and probes, such as /health, /metrics, and status pages.
//
// Handlers may block, so they run on a dedicated thread pool.
//
// Thread safety: thread-safe.
#ifndef SYNOD_COMMON_HTTP_SERVER_ENDPOINTS_H_
#define SYNOD_COMMON_HTTP_SERVER_ENDPOINTS_H_

#include <functional>
#include <map>
#include <string>

#include "absl/strings/string_view.h"
#include "common/thread/work_pool.h"

namespace synod {

// Query parameters, keyed by name.
using HttpQuery = std::multimap<std::string, std::string>;

struct HttpResponse {
  int status = 200;
  std::string content_type = "text/plain; charset=utf-8";
  std::string body;
  std::map<std::string, std::string> headers = {};  // Additional headers, with lowercase names.
  bool is_overload = false;  // The request was rejected because too many were waiting.
};

// Handlers may run concurrently.
using HttpHandler = std::function<HttpResponse(const HttpQuery&)>;

class HttpEndpoints {
 public:
  static constexpr size_t kDefaultMaxPendingRequests = 256;

  // `handlers` is keyed by exact path. `description` explains the purpose of the port and is
  // included in the 404 response for unknown paths.
  HttpEndpoints(std::map<std::string, HttpHandler> handlers, std::string description,
                size_t max_pending_requests = kDefaultMaxPendingRequests);

  // Handles a request for `target`, such as "/health?exclude=NOSPACE", and passes the response to
  // `done`. The callback runs either on a pool thread or before Get() returns.
  void Get(absl::string_view target, std::function<void(HttpResponse)> done);

  // Like Get(), but runs `handler` regardless of the path. `handler` must stay valid until `done`
  // is called.
  void Run(const HttpHandler& handler, absl::string_view target,
           std::function<void(HttpResponse)> done);

 private:
  const std::map<std::string, HttpHandler> handlers_;
  const std::string description_;
  WorkPool pool_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_ENDPOINTS_H_
