// Implements `synodctl history`.
#include <CLI/CLI.hpp>
#include <iostream>
#include <memory>
#include <optional>
#include <string>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "common/base/time_text.h"
#include "services/tools/ctl/cli/flag_types.h"
#include "services/tools/ctl/client/store_call.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/table.h"
#include "services/tools/ctl/output/value_text.h"
#include "services/tools/ctl/store/prefix_history.h"

namespace synod::ctl {
namespace {

constexpr char kHistoryRowFormat[] = "%*s  %-29s  %8s  %s\n";

struct HistoryFlags {
  std::string key;
  int64_t revision = 0;
  uint32_t limit = 20;
  bool prefix = false;
  bool diff = false;
};

std::string FormatHistoryRow(const store::v1::HistoryResponse::Version& version,
                             const std::string& previous, int revision_width) {
  const mvccpb::KeyValue& pair = version.kv();
  const std::string revision = absl::StrCat(pair.mod_revision());
  std::string time = version.is_recent() ? "just now" : "-";
  if (version.time_ms() != 0) time = FormatTimeText(absl::FromUnixMillis(version.time_ms()));
  if (pair.version() == 0)
    return absl::StrFormat(kHistoryRowFormat, revision_width, revision, time, "-", "(deleted)");
  std::string value = SummarizeValue(pair.value(), previous);
  if (pair.lease() != 0) absl::StrAppendFormat(&value, " (lease %016x)", pair.lease());
  return absl::StrFormat(kHistoryRowFormat, revision_width, revision, time,
                         FormatBytes(static_cast<uint64_t>(version.value_bytes())), value);
}

void PrintHistoryFooter(const store::v1::HistoryResponse& last_page, uint64_t count) {
  std::cout << (count == 0
                    ? "The key has no versions. For the keys that start with it, add --prefix.\n"
                    : "Each write precedes its time. --diff shows the values. To select a version, "
                      "use undo --exact --to-revision.\n");
  if (last_page.next_revision() != 0) {
    std::cout << "For older versions, add --rev=" << last_page.next_revision() << ".\n";
  } else if (last_page.compact_revision() > 0) {
    std::cout << "The history before revision " << last_page.compact_revision()
              << " has been compacted.\n";
  }
}

// Prints each page as it arrives, because a key can have millions of versions.
ExitCode RunHistory(const Session& session, const HistoryFlags& flags) {
  if (flags.prefix) {
    const absl::Status status = PrintPrefixHistory(session, flags.key, flags.revision, flags.limit);
    return status.ok() ? kOk : Session::Fail(status);
  }
  const auto channel = session.Connect();
  store::v1::HistoryRequest request;
  request.set_key(flags.key);
  request.set_revision(flags.revision);
  request.set_limit(flags.limit);
  const auto fetch = [&] {
    return CallStore(session, channel, &store::v1::Store::Stub::History, request);
  };
  absl::StatusOr<store::v1::HistoryResponse> page = fetch();
  if (!page.ok()) return Session::Fail(page.status());
  const int revision_width =
      RevisionColumnWidth(page->versions().empty() ? 0 : page->versions(0).kv().mod_revision());
  if (session.json()) {
    std::cout << R"({"compact_revision":)" << page->compact_revision() << R"(,"versions":[)";
  } else if (!page->versions().empty()) {
    std::cout << absl::StrFormat(kHistoryRowFormat, revision_width, "REVISION", "APPROXIMATE TIME",
                                 "SIZE", "VALUE");
  }
  uint64_t count = 0;
  // A row is printed once the version before it is known.
  std::optional<store::v1::HistoryResponse::Version> newer;
  std::string following;  // The value in the last row.
  const auto print_newer = [&](const std::string& previous) {
    if (!newer) return;
    std::cout << FormatHistoryRow(*newer, previous.empty() ? following : previous, revision_width);
    if (flags.diff) std::cout << FormatValueDiff(previous, newer->kv().value());
    following = newer->kv().value();
  };
  for (; page.ok(); page = fetch()) {
    for (const auto& version : page->versions()) {
      if (session.json()) {
        std::cout << (count > 0 ? "," : "") << ToJson(version);
      } else {
        print_newer(version.kv().value());
        newer = version;
      }
      ++count;
    }
    request.set_revision(page->next_revision());
    const bool is_at_limit = flags.limit != 0 && count >= flags.limit;
    if (page->next_revision() == 0 || is_at_limit || !std::cout) break;
    if (flags.limit != 0) request.set_limit(static_cast<uint32_t>(flags.limit - count));
  }
  print_newer("");
  if (session.json()) std::cout << R"(],"next_revision":)" << request.revision() << "}\n";
  if (!page.ok()) return Session::Fail(page.status());
  if (!session.json()) PrintHistoryFooter(*page, count);
  return kOk;
}

}  // namespace

void AddHistoryCommand(CLI::App& app, Action& action) {
  const auto flags = std::make_shared<HistoryFlags>();
  CLI::App* command =
      app.add_subcommand("history", "Lists the changes of a key or a prefix, with their times");
  command->add_option("key", flags->key, "The key, which may have been deleted")->required();
  command->add_flag("--prefix", flags->prefix, "List the changes of all keys that start with KEY");
  command->add_flag("--diff", flags->diff, "Show the oldest value, and how each later one differs")
      ->excludes("--prefix");
  command->add_option("--rev", flags->revision,
                      "Newest revision to list (default: latest revision)");
  command->add_option("--limit", flags->limit, "Maximum number of versions, or 0 for all")
      ->capture_default_str();
  SetAction(command, action,
            [flags](const Session& session) { return RunHistory(session, *flags); });
}

}  // namespace synod::ctl
