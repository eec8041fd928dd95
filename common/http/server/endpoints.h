// What people and probes ask of a process by a plain GET: /health, /metrics, a status page.
//
// Handlers may wait, so they run on a few threads of their own. Thread-safety: thread-safe.
#ifndef SYNOD_COMMON_HTTP_SERVER_ENDPOINTS_H_
#define SYNOD_COMMON_HTTP_SERVER_ENDPOINTS_H_

#include <functional>
#include <map>
#include <string>

#include "absl/strings/string_view.h"
#include "common/base/work_pool.h"

namespace synod {

// What stands behind the question mark, by name.
using HttpQuery = std::multimap<std::string, std::string>;

struct HttpResponse {
  int status = 200;
  std::string content_type = "text/plain; charset=utf-8";
  std::string body;
};

// Several may run at once.
using HttpHandler = std::function<HttpResponse(const HttpQuery&)>;

class HttpEndpoints {
 public:
  // By exact path. `about` is what the 404 of any other path says: what the port is for.
  HttpEndpoints(std::map<std::string, HttpHandler> handlers, std::string description);

  // Hands the page of a request target ("/health?exclude=NOSPACE") to `done`, on one of the threads
  // or at once.
  void Get(absl::string_view target, std::function<void(HttpResponse)> done);

 private:
  const std::map<std::string, HttpHandler> handlers_;
  const std::string description_;
  WorkPool pool_;
};

}  // namespace synod

#endif  // SYNOD_COMMON_HTTP_SERVER_ENDPOINTS_H_
