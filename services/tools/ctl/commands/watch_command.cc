// The watch command. Flags and output match etcdctl.
#include <CLI/CLI.hpp>
#include <iostream>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/algorithm/container.h"
#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/utf8.h"
#include "common/etcd/errors.h"
#include "services/tools/ctl/client/retrying_client.h"
#include "services/tools/ctl/client/session.h"
#include "services/tools/ctl/client/watch_reader.h"
#include "services/tools/ctl/commands/child_program.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/commands/txn_script.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/terminal.h"

namespace synod::ctl {
namespace {

namespace pb = etcdserverpb;

struct WatchFlags {
  std::string key;
  std::string end;
  std::vector<std::string> program;  // Command to run for each event.
  int64_t revision = 0;
  bool prefix = false;
  bool prev_kv = false;
  bool progress_notify = false;
};

pb::WatchCreateRequest MakeWatchRequest(const WatchFlags& flags) {
  pb::WatchCreateRequest request;
  request.set_key(flags.prefix ? PrefixStart(flags.key) : flags.key);
  request.set_range_end(flags.prefix ? PrefixEnd(flags.key) : flags.end);
  request.set_start_revision(flags.revision);
  request.set_prev_kv(flags.prev_kv);
  request.set_progress_notify(flags.progress_notify);
  return request;
}

void PrintKeyValue(const mvccpb::KeyValue& kv) {
  std::cout << KeyForStdout(kv.key()) << "\n" << kv.value() << "\n";
}

// Formats `response` as JSON. As in etcdctl, the top-level keys are Go field names.
std::string WatchResponseToJson(const pb::WatchResponse& response) {
  const auto format_bool = [](bool value) { return value ? "true" : "false"; };
  return absl::StrCat(
      "{\"Header\":", ToJson(response.header()), ",\"Events\":[",
      absl::StrJoin(response.events(), ",",
                    [](std::string* out, const mvccpb::Event& event) { *out += ToJson(event); }),
      "],\"CompactRevision\":", response.compact_revision(),
      ",\"Canceled\":", format_bool(response.canceled()),
      ",\"Created\":", format_bool(response.created()), "}");
}

void Print(const Session& session, const pb::WatchResponse& response) {
  if (response.events().empty() && !session.json()) {
    std::cout << "progress notify: " << response.header().revision() << "\n";
  }
  if (session.json()) std::cout << WatchResponseToJson(response) << "\n";
  for (const mvccpb::Event& event : response.events()) {
    if (session.json()) break;
    std::cout << mvccpb::Event::EventType_Name(event.type()) << "\n";
    if (event.has_prev_kv()) PrintKeyValue(event.prev_kv());
    PrintKeyValue(event.kv());
  }
  std::cout << std::flush;
}

// Returns `text` as a quoted Go string literal.
std::string GoQuote(const std::string& text) {
  constexpr absl::string_view kEscapedChars = "\a\b\f\n\r\t\v\"\\";
  constexpr absl::string_view kEscapeLetters = "abfnrtv\"\\";
  const bool is_utf8 = IsUtf8(text);
  std::string out = "\"";
  for (const char c : text) {
    const auto byte = static_cast<unsigned char>(c);
    if (const size_t escape_index = kEscapedChars.find(c); escape_index != kEscapedChars.npos) {
      absl::StrAppend(&out, "\\", kEscapeLetters.substr(escape_index, 1));
    } else if (absl::ascii_isprint(byte) || (is_utf8 && !absl::ascii_isascii(byte))) {
      out += c;
    } else {
      absl::StrAppend(&out, "\\x", absl::Hex(byte, absl::kZeroPad2));
    }
  }
  return out + '"';
}

// Runs `program` once per event, with the same environment variables and quoting as etcdctl.
// Returns false if the program fails.
bool RunProgramForEachEvent(const std::vector<std::string>& program,
                            const pb::WatchResponse& response) {
  const auto quoted_variable = [](absl::string_view name, const std::string& text) {
    return absl::StrCat(name, "=", GoQuote(text));
  };
  return program.empty() || absl::c_all_of(response.events(), [&](const mvccpb::Event& event) {
           return kOk ==
                  RunProgram(program,
                             {absl::StrCat("ETCD_WATCH_REVISION=", response.header().revision()),
                              quoted_variable("ETCD_WATCH_EVENT_TYPE",
                                              mvccpb::Event::EventType_Name(event.type())),
                              quoted_variable("ETCD_WATCH_KEY", event.kv().key()),
                              quoted_variable("ETCD_WATCH_VALUE", event.kv().value())});
         });
}

// Returns a status that explains why the server canceled a watch. The code is kUnauthenticated if
// the server rejected the auth token, and kCancelled otherwise.
absl::Status CancellationStatus(const pb::WatchResponse& response) {
  if (response.compact_revision() != 0) {
    return absl::CancelledError(MessageOf(etcd::Error::kCompacted));
  }
  // etcd's API reports the status code of a rejected watch only as text in `cancel_reason`.
  const std::string& reason = response.cancel_reason();
  return absl::StartsWith(reason, "rpc error: code = Unauthenticated ")
             ? absl::UnauthenticatedError(reason)
             : absl::CancelledError(reason);
}

// Prints `response`, and advances `watch` past it, so that a new stream can resume there. Returns
// an error if the command must stop.
absl::Status HandleWatchResponse(const Session& session, const std::vector<std::string>& program,
                                 const pb::WatchResponse& response, pb::WatchCreateRequest& watch) {
  if (response.canceled()) return CancellationStatus(response);
  if (!response.events().empty()) {
    watch.set_start_revision(response.events().rbegin()->kv().mod_revision() + 1);
  } else if (!response.created() || watch.start_revision() == 0) {
    watch.set_start_revision(response.header().revision() + 1);
  }

  if (!response.created()) Print(session, response);
  if (!std::cout) return absl::UnknownError("cannot write to stdout");
  if (!RunProgramForEachEvent(program, response))
    return absl::UnknownError("watch stopped because the command failed");
  return absl::OkStatus();
}

ExitCode Watch(const Session& session, const WatchFlags& flags) {
  if (session.output_format() == "table") {
    return Session::FailInput(absl::InvalidArgumentError(
        "-w table is not supported by this command; use simple or json"));
  }
  pb::WatchCreateRequest watch = MakeWatchRequest(flags);
  const auto run_stream = [&](const std::shared_ptr<grpc::Channel>& channel) -> absl::Status {
    grpc::ClientContext context;
    absl::Status status;
    RETURN_IF_ERROR(ReadWatch(session, channel, context, watch, [&](const auto& response) {
      status = HandleWatchResponse(session, flags.program, response, watch);
      return status.ok();
    }));
    return status;
  };

  // Like etcdctl, fail if no endpoint responds at first, but resume after any later outage.
  RetryingClient client(session, {.only_outages = true});
  absl::Status status = client.Connect();
  if (status.ok()) status = client.Run(run_stream);
  if (!absl::IsCancelled(status)) return Session::Fail(status);
  std::cerr << "watch was canceled (" << status.message() << ")\n"
            << "Error: watch is canceled by the server\n";
  return kInterrupted;
}

}  // namespace

void AddWatchCommand(CLI::App& app, const std::vector<std::string>& program, Action& action) {
  auto* command = app.add_subcommand("watch", "Watches a key or a range of keys for events");
  const auto flags = std::make_shared<WatchFlags>();
  command->footer(
      "A command given after -- runs once per event, with ETCD_WATCH_KEY, ETCD_WATCH_VALUE,\n"
      "ETCD_WATCH_EVENT_TYPE and ETCD_WATCH_REVISION set in its environment. As with etcdctl,\n"
      "the first three are quoted and escaped. Linux limits each to 128 KiB. For larger values,\n"
      "read the output of 'watch -w json' instead.");
  command->add_option("key", flags->key, "Key")->required();
  auto* end = command->add_option("range_end", flags->end, "End of the key range (exclusive)");
  command->add_flag("--prefix", flags->prefix, "Watch all keys with the given prefix")
      ->excludes(end);
  command->add_option("--rev", flags->revision, "Revision to start watching from");
  command->add_flag("--prev-kv", flags->prev_kv,
                    "Also print the previous key-value pair of each event");
  command->add_flag("--progress-notify", flags->progress_notify,
                    "Request periodic progress notifications from the server");
  command->callback([flags, &program, &action] {
    flags->program = program;
    action = [flags](const Session& session) { return Watch(session, *flags); };
  });
}

}  // namespace synod::ctl
