// The `paxos trace` command, which performs one write and prints the timing of each step.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <cstdint>
#include <iostream>
#include <memory>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "services/ctl/cli/flag_types.h"
#include "services/ctl/client/unary_call.h"
#include "services/ctl/commands/commands.h"
#include "services/ctl/output/table.h"
#include "synod/cluster/v1/cluster.grpc.pb.h"

namespace synod::ctl {
namespace {

using WriteTrace = cluster::v1::TraceWriteResponse;

std::string FormatTraceTime(int64_t time_us) {
  return absl::StrFormat("%.3f ms", static_cast<double>(time_us) / 1000);
}

std::string DescribeStep(const WriteTrace::Step& step, const WriteTrace& trace) {
  if (!step.error().empty()) return step.error();
  if (step.name() == "forwarded") return absl::StrCat("to the leader, ", trace.leader());
  if (step.name() == "proposed") return absl::StrCat("in slot ", trace.slot());
  if (step.name() == "chosen") return "a majority has voted";
  if (!step.has_duration_us()) return "";
  return absl::StrCat(step.name() == "synced" ? "log sync" : "apply", " took ",
                      FormatTraceTime(step.duration_us()));
}

void PrintWriteTrace(const WriteTrace& trace) {
  std::vector<Row> rows;
  for (const WriteTrace::Step& step : trace.steps()) {
    const std::string time =
        absl::StrCat(step.estimated() ? "~" : "", FormatTraceTime(step.time_us()));
    rows.push_back(
        {step.has_time_us() ? time : "-", step.name(), step.member(), DescribeStep(step, trace)});
  }
  std::cout << FormatTable({"TIME", "STEP", "MEMBER", "DETAILS"}, rows);
  if (std::ranges::any_of(trace.steps(), &WriteTrace::Step::estimated)) {
    std::cout << "~ Measured on the leader, and aligned by using the network round-trip time.\n";
  }
  if (trace.error().empty())
    std::cout << "The write took " << FormatTraceTime(trace.duration_us()) << ".\n";
}

ExitCode TraceWrite(const Session& session, absl::Duration wait) {
  using cluster::v1::Cluster;
  cluster::v1::TraceWriteRequest request;
  request.set_wait_ms(
      static_cast<uint32_t>(std::clamp<int64_t>(absl::ToInt64Milliseconds(wait), 0, UINT32_MAX)));
  const auto trace = Call<Cluster>(session, session.Connect(), &Cluster::Stub::TraceWrite, request);
  if (absl::IsUnimplemented(trace.status())) {
    return Session::Fail(absl::FailedPreconditionError(
        "the node that served the request cannot trace writes; upgrade it first"));
  }
  const ExitCode code = PrintResponse(session, trace, PrintWriteTrace);
  if (code != kOk || trace->error().empty()) return code;
  return Session::Fail(absl::UnavailableError(absl::StrCat(
      "the write failed after ", FormatTraceTime(trace->duration_us()), ": ", trace->error())));
}

}  // namespace

void AddTraceCommand(CLI::App& paxos, Action& action) {
  auto* command = paxos.add_subcommand(
      "trace", "Performs one write that changes no key, and prints the timing of each step");
  auto wait = std::make_shared<absl::Duration>(absl::Seconds(2));
  AddDurationFlag(*command, "--wait", *wait,
                  "Time to wait for late votes, up to 10s or half of --command-timeout");
  SetAction(command, action, [wait](const Session& session) { return TraceWrite(session, *wait); });
}

}  // namespace synod::ctl
