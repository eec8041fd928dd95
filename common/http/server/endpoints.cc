#include "common/http/server/endpoints.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "common/base/escaping.h"

namespace synod {
namespace {

// Several threads are needed because /health and /readyz block for up to a second on a node that
// has lost its quorum.
constexpr int kHandlerThreads = 4;

// Unlike a path, a query encodes a space as '+'.
std::string DecodeQueryPart(absl::string_view text) {
  return PercentDecode(absl::StrReplaceAll(text, {{"+", " "}}));
}

HttpQuery ParseQuery(absl::string_view text) {
  HttpQuery query;
  for (absl::string_view field : absl::StrSplit(text, '&', absl::SkipEmpty())) {
    const std::pair<absl::string_view, absl::string_view> pair =
        absl::StrSplit(field, absl::MaxSplits('=', 1));
    query.emplace(DecodeQueryPart(pair.first), DecodeQueryPart(pair.second));
  }
  return query;
}

}  // namespace

HttpEndpoints::HttpEndpoints(std::map<std::string, HttpHandler> handlers, std::string description,
                             size_t max_pending_requests)
    : handlers_(std::move(handlers)),
      description_(std::move(description)),
      pool_("http-handler", kHandlerThreads, max_pending_requests) {}

void HttpEndpoints::Get(absl::string_view target, std::function<void(HttpResponse)> done) {
  const std::pair<absl::string_view, absl::string_view> parts =
      absl::StrSplit(target, absl::MaxSplits('?', 1));
  const auto endpoint = handlers_.find(PercentDecode(parts.first));
  if (endpoint == handlers_.end()) {
    std::string known_paths;
    for (const auto& [path, handler] : handlers_) absl::StrAppend(&known_paths, " ", path);
    return done(
        {.status = 404,
         .body = absl::StrCat("not found: ", parts.first, "\n", description_,
                              "\nendpoints:", known_paths.empty() ? " none" : known_paths, "\n")});
  }
  Run(endpoint->second, target, std::move(done));
}

void HttpEndpoints::Run(const HttpHandler& handler, absl::string_view target,
                        std::function<void(HttpResponse)> done) {
  const std::pair<absl::string_view, absl::string_view> parts =
      absl::StrSplit(target, absl::MaxSplits('?', 1));
  const bool queued =
      pool_.Post([&handler, query = ParseQuery(parts.second), done] { done(handler(query)); });
  if (!queued)
    done({.status = 503, .body = "too many concurrent HTTP requests\n", .is_overload = true});
}

}  // namespace synod
