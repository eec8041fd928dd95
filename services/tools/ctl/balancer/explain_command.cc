// The command `lb route`, which says what a balancer would do with a call.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <cmath>
#include <iostream>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "balancer/config/file_routing.h"
#include "balancer/explain/call_explanation.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/base/utf8.h"
#include "common/config/user_file.h"
#include "services/tools/ctl/balancer/admin_client.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/table.h"

namespace synod::ctl {
namespace {

using balancer::v1::CallExplanation;
using balancer::v1::ExplainCallRequest;

struct ExplainArguments {
  std::string method;
  std::vector<std::string> headers;
  std::vector<std::string> caller_names;
  std::string file;
};

absl::StatusOr<ExplainCallRequest> MakeExplainRequest(const ExplainArguments& arguments) {
  if (!IsUtf8(arguments.method) || !std::ranges::all_of(arguments.headers, IsUtf8) ||
      !std::ranges::all_of(arguments.caller_names, IsUtf8))
    return absl::InvalidArgumentError("the method, the headers and the caller must be UTF-8");

  ExplainCallRequest request;
  request.set_method(arguments.method);
  request.mutable_caller_names()->Assign(arguments.caller_names.begin(),
                                         arguments.caller_names.end());
  for (const absl::string_view header : arguments.headers) {
    const size_t separator = header.find_first_of(":=", 1);  // :authority begins with a colon.
    if (separator == absl::string_view::npos) {
      return absl::InvalidArgumentError(
          absl::StrCat("--header: ", QuoteValue(header), " does not have the form 'KEY: VALUE'"));
    }
    // Routes see only the first value of a key.
    request.mutable_metadata()->insert(
        {absl::AsciiStrToLower(absl::StripAsciiWhitespace(header.substr(0, separator))),
         std::string(absl::StripAsciiWhitespace(header.substr(separator + 1)))});
  }
  return request;
}

std::string FormatSecondsAsDuration(double seconds) {
  return absl::FormatDuration(absl::Microseconds(std::llround(seconds * 1e6)));
}

std::vector<std::string> ListCallLimits(const CallExplanation& call) {
  std::vector<std::string> limits;
  if (call.has_timeout_seconds())
    limits.push_back("timeout of " + FormatSecondsAsDuration(call.timeout_seconds()));
  for (const CallExplanation::RateLimit& limit : call.rate_limits()) {
    limits.push_back(absl::StrCat(limit.calls_per_second(),
                                  " calls per second and client on route ", limit.route()));
  }
  if (call.has_max_request_bytes())
    limits.push_back(absl::StrCat("request messages of ", call.max_request_bytes(), " bytes"));
  if (call.has_max_response_bytes())
    limits.push_back(absl::StrCat("response messages of ", call.max_response_bytes(), " bytes"));
  for (const CallExplanation::Pool& pool : call.pools()) {
    if (pool.max_calls_per_backend() == 0) continue;
    limits.push_back(
        absl::StrCat(pool.max_calls_per_backend(), " calls per backend in pool ", pool.name()));
  }
  if (limits.empty()) limits.emplace_back("none");
  return limits;
}

std::string DescribeRepeats(const CallExplanation& call) {
  std::vector<std::string> causes(call.retried_codes().begin(), call.retried_codes().end());
  if (call.has_hedging_delay_seconds())
    causes.push_back(FormatSecondsAsDuration(call.hedging_delay_seconds()) + " without a response");
  return absl::StrCat("up to ", call.max_attempts(), " attempts, after ",
                      absl::StrJoin(causes, " or "));
}

void PrintExplainedPools(const CallExplanation& call) {
  std::vector<Row> rows;
  std::string errors;
  for (const CallExplanation::Pool& pool : call.pools()) {
    const std::string& key = pool.hash_metadata_key();
    rows.push_back(
        {pool.name(), absl::StrFormat("%.4g%%", 100 * pool.share()),
         key.empty() ? pool.policy() : absl::StrCat(pool.policy(), " by ", key),
         pool.has_backends() ? absl::StrCat(pool.ready_backends(), " of ", pool.backends()) : "",
         pool.owner()});
    if (!pool.error().empty()) absl::StrAppend(&errors, pool.name(), ": ", pool.error(), "\n");
  }
  std::cout << "\n" << FormatColumns({"POOL", "SHARE", "POLICY", "READY", "OWNER"}, rows) << errors;
}

ExitCode PrintExplanation(const Session& session, const CallExplanation& call) {
  if (session.json()) {
    PrintJson(Json::parse(ToJson(call)));
    return kOk;
  }
  std::cout << "access:  " << (call.allowed() ? "allowed" : "denied: " + call.denial()) << "\n";
  if (call.route().empty()) {
    std::cout << "route:   none; "
              << (call.served_by_balancer() ? "the balancer responds for all pools\n"
                                            : "the call fails with UNIMPLEMENTED\n");
    return kOk;
  }
  std::cout << "route:   " << call.route() << "\n"
            << "limits:  " << absl::StrJoin(ListCallLimits(call), "\n         ") << "\n";
  if (call.max_attempts() > 0) std::cout << "retries: " << DescribeRepeats(call) << "\n";
  PrintExplainedPools(call);
  return kOk;
}

absl::StatusOr<balancer::ExplainedRouting> ReadRoutingFile(const std::string& path) {
  ASSIGN_OR_RETURN(const std::string text, ReadUserTextFile(path));
  std::vector<std::string> notes;
  ASSIGN_OR_RETURN(balancer::ExplainedRouting routing, balancer::ReadFileRouting(text, notes));
  for (const std::string& note : notes) std::cerr << "note: " << note << "\n";
  return routing;
}

ExitCode ExplainWithFile(const Session& session, const ExplainCallRequest& request,
                         const std::string& path) {
  const absl::StatusOr<balancer::ExplainedRouting> routing = ReadRoutingFile(path);
  if (!routing.ok()) {
    return Session::FailInput(
        absl::InvalidArgumentError(absl::StrCat(path, ": ", routing.status().message())));
  }
  const std::string call_path = absl::StrCat("/", request.method());
  if (!routing->HasCluster() && balancer::IsClusterApiPath(call_path)) {
    std::cerr
        << "note: a balancer that has a Synod cluster treats this method differently, but the "
           "file has none\n";
  }
  const absl::StatusOr<CallExplanation> call =
      balancer::ExplainCall(request, *routing, MonotonicTime());
  return call.ok() ? PrintExplanation(session, *call) : Session::FailInput(call.status());
}

ExitCode ExplainRoute(const Session& session, const ExplainArguments& arguments) {
  const absl::StatusOr<ExplainCallRequest> request = MakeExplainRequest(arguments);
  if (!request.ok()) return Session::FailInput(request.status());
  if (!arguments.file.empty()) return ExplainWithFile(session, *request, arguments.file);

  return ForEachBalancer(
      session, [&](const AdminEndpoint&, const AdminClient& client) -> absl::StatusOr<ExitCode> {
        const auto call = client.Call(&AdminClient::Admin::Stub::ExplainCall, *request);
        if (absl::IsInvalidArgument(call.status())) return Session::FailInput(call.status());
        RETURN_IF_ERROR(call.status());
        return PrintExplanation(session, *call);
      });
}

}  // namespace

void AddExplainCommand(CLI::App& lb, Action& action) {
  const auto arguments = std::make_shared<ExplainArguments>();
  CLI::App* const route = SetAction(
      lb.add_subcommand("route", "Shows the route, the limits and the pools that a call would get"),
      action, [arguments](const Session& session) { return ExplainRoute(session, *arguments); });
  route->add_option("method", arguments->method, "Method of the call, as SERVICE/METHOD")
      ->required();
  route->add_option("-H,--header", arguments->headers, "Metadata of the call; may be repeated")
      ->type_name("KEY:VALUE")
      ->allow_extra_args(false);
  route
      ->add_option("--caller", arguments->caller_names,
                   "Name in the caller's certificate; may be repeated (default: no certificate)")
      ->type_name("NAME")
      ->allow_extra_args(false);
  route
      ->add_option("--file", arguments->file,
                   "Use the pools and routes in this file instead of asking the balancers")
      ->type_name("FILE");
}

}  // namespace synod::ctl
