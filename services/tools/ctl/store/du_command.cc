// The du command, which shows the sizes of the children of a prefix.
#include <CLI/CLI.hpp>
#include <algorithm>
#include <iostream>
#include <memory>
#include <optional>
#include <string>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "common/base/escaping.h"
#include "services/tools/ctl/client/store_call.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/table.h"
#include "synod/store/v1/store.grpc.pb.h"

namespace synod::ctl {
namespace {

// Without a prefix, the command descends into an only child, and into a leading delimiter, which
// says nothing about a key. Each level costs another scan, so the descent is limited.
constexpr int kMaxSkippedDuLevels = 3;
constexpr int64_t kMaxRescannedKeys = 250'000;

struct DuFlags {
  std::optional<std::string> prefix;
  std::string delimiter = "/";
  uint32_t limit = 20;
};

Row UsageRow(const store::v1::Size& size, const std::string& shards, const std::string& name) {
  return {absl::StrCat(size.keys()), FormatBytes(static_cast<uint64_t>(size.live_bytes())),
          FormatBytes(static_cast<uint64_t>(size.history_bytes())), shards, name};
}

// The prefix comes last, so that a long one does not widen the other lines.
void PrintUsageOfChildren(const store::v1::UsageResponse& usage) {
  std::vector<Row> rows = {{"KEYS", "LIVE", "HISTORY", "SHARD", "PREFIX"}};
  size_t shard_width = 0;
  for (const auto& child : usage.children()) {
    const std::string shards = EscapeForDisplay(absl::StrJoin(child.shards(), ","));
    if (!shards.empty()) shard_width = std::max({shard_width, shards.size(), rows[0][3].size()});
    rows.push_back(UsageRow(child.size(), shards,
                            QuoteForShell(child.prefix()) + (child.is_truncated() ? "..." : "")));
  }
  const int64_t omitted = usage.omitted_children();
  rows.push_back(
      UsageRow(usage.total(), "",
               omitted == 0 ? "(total)"
                            : absl::StrCat("(total, including ", omitted, " more; see --limit)")));
  for (const Row& row : rows) {
    std::cout << absl::StrFormat("%9s %8s %8s  ", row[0], row[1], row[2]);
    if (shard_width > 0) std::cout << absl::StrFormat("%-*s  ", shard_width, row[3]);
    std::cout << row[4] << "\n";
  }
  if (usage.is_restricted()) std::cerr << "Note: only the keys that you may read are counted\n";
}

// Replaces the child at `index` with its own children.
void ExpandChild(store::v1::UsageResponse& usage, int index, const store::v1::UsageResponse& inner,
                 int limit) {
  auto& children = *usage.mutable_children();
  children.DeleteSubrange(index, 1);
  children.MergeFrom(inner.children());
  std::stable_sort(children.pointer_begin(), children.pointer_end(),
                   [](const auto* a, const auto* b) {
                     return a->size().live_bytes() + a->size().history_bytes() >
                            b->size().live_bytes() + b->size().history_bytes();
                   });
  const int surplus = std::max(children.size() - limit, 0);
  children.DeleteSubrange(children.size() - surplus, surplus);
  usage.set_omitted_children(usage.omitted_children() + inner.omitted_children() + surplus);
}

ExitCode ShowUsageOfChildren(const Session& session, const DuFlags& flags) {
  store::v1::UsageRequest request;
  request.set_prefix(flags.prefix.value_or(""));
  request.set_delimiter(flags.delimiter);
  request.set_limit(flags.limit);
  const auto channel = session.Connect();
  auto usage = CallStore(session, channel, &store::v1::Store::Stub::Usage, request);
  for (int level = 0; !flags.prefix && usage.ok() && level < kMaxSkippedDuLevels; ++level) {
    const auto& children = usage->children();
    const bool is_only_child = children.size() == 1 && usage->omitted_children() == 0 &&
                               usage->total().keys() <= kMaxRescannedKeys;
    const auto child = std::find_if(children.begin(), children.end(), [&](const auto& entry) {
      return !entry.is_key() && (is_only_child || entry.prefix() == flags.delimiter);
    });
    if (child == children.end()) break;
    request.set_prefix(child->prefix());
    const auto inner = CallStore(session, channel, &store::v1::Store::Stub::Usage, request);
    if (!inner.ok()) return Session::Fail(inner.status());
    ExpandChild(*usage, static_cast<int>(child - children.begin()), *inner,
                static_cast<int>(flags.limit));
  }
  return PrintResponse(session, usage, PrintUsageOfChildren);
}

}  // namespace

void AddDuCommand(CLI::App& app, Action& action) {
  const auto flags = std::make_shared<DuFlags>();
  auto* du = app.add_subcommand("du", "Shows the keys, bytes and history under each prefix");
  du->add_option_function<std::string>(
      "prefix", [flags](const std::string& prefix) { flags->prefix = prefix; },
      "Prefix whose children to show (default: all keys)");
  du->add_option("--delimiter", flags->delimiter, "Text that ends the name of a child")
      ->type_name("STRING")
      ->capture_default_str();
  du->add_option("--limit", flags->limit, "Maximum number of children, the largest first")
      ->check(CLI::Range(1, 1000))
      ->capture_default_str();
  SetAction(du, action,
            [flags](const Session& session) { return ShowUsageOfChildren(session, *flags); });
}

}  // namespace synod::ctl
