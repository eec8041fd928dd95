#include "common/http/server/endpoints.h"

#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"

namespace synod {
namespace {

// Several threads are needed because /health and /readyz block for up to a second on a node that
// has lost its quorum.
constexpr int kHandlerThreads = 4;

// Decodes %XX escapes and '+'. All other characters are left unchanged.
std::string UrlDecode(absl::string_view text) {
  std::string out;
  for (size_t i = 0; i < text.size(); ++i) {
    if (int byte; text[i] == '%' && i + 2 < text.size() &&
                  absl::ascii_isxdigit(static_cast<unsigned char>(text[i + 1])) &&
                  absl::ascii_isxdigit(static_cast<unsigned char>(text[i + 2])) &&
                  absl::SimpleHexAtoi(text.substr(i + 1, 2), &byte)) {
      out += static_cast<char>(byte);
      i += 2;
    } else {
      out += text[i] == '+' ? ' ' : text[i];
    }
  }
  return out;
}

HttpQuery ParseQuery(absl::string_view text) {
  HttpQuery query;
  for (absl::string_view field : absl::StrSplit(text, '&', absl::SkipEmpty())) {
    const std::pair<absl::string_view, absl::string_view> pair =
        absl::StrSplit(field, absl::MaxSplits('=', 1));
    query.emplace(UrlDecode(pair.first), UrlDecode(pair.second));
  }
  return query;
}

}  // namespace

HttpEndpoints::HttpEndpoints(std::map<std::string, HttpHandler> handlers, std::string description,
                             size_t max_pending_requests)
    : handlers_(std::move(handlers)),
      description_(std::move(description)),
      pool_(kHandlerThreads, max_pending_requests) {}

void HttpEndpoints::Get(absl::string_view target, std::function<void(HttpResponse)> done) {
  const std::pair<absl::string_view, absl::string_view> parts =
      absl::StrSplit(target, absl::MaxSplits('?', 1));
  const auto endpoint = handlers_.find(UrlDecode(parts.first));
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
