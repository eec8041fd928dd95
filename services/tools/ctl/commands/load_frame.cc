#include "services/tools/ctl/commands/load_frame.h"

#include <algorithm>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "common/base/escaping.h"
#include "services/tools/ctl/output/table.h"
#include "services/tools/ctl/output/terminal.h"

namespace synod::ctl {
namespace {

using store::v1::LoadRequest;
using LoadEntry = store::v1::LoadResponse::Entry;

std::string FormatCallRate(double rate) {
  return absl::StrFormat("%.*f", rate > 0 && rate < 10 ? 2 : 0, rate);
}

std::string FormatLoadRates(const LoadEntry& entry) {
  return absl::StrFormat("%5.1f%% %8s %9s %8s %8s", 100 * entry.share(),
                         FormatCallRate(entry.reads_per_second()),
                         FormatCallRate(entry.writes_per_second()),
                         FormatBytes(static_cast<uint64_t>(entry.request_bytes_per_second())),
                         FormatBytes(static_cast<uint64_t>(entry.response_bytes_per_second())));
}

std::string FormatLoadOwners(const LoadEntry& entry) {
  if (entry.shards_size() > 2) return absl::StrCat(entry.shards_size(), " shards");
  return EscapeForDisplay(absl::StrJoin(entry.shards(), ","));
}

Json LoadRatesToJson(const LoadEntry& entry) {
  return {{"share", entry.share()},
          {"reads_per_second", entry.reads_per_second()},
          {"writes_per_second", entry.writes_per_second()},
          {"request_bytes_per_second", entry.request_bytes_per_second()},
          {"response_bytes_per_second", entry.response_bytes_per_second()}};
}

}  // namespace

std::vector<std::string> FormatFrame(const LoadSample& sample, const FrameOptions& options) {
  const store::v1::LoadResponse& load = sample.load;
  std::string heading = absl::StrCat(
      absl::FormatTime("%H:%M:%S", sample.time, absl::LocalTimeZone()), " - average of the last ",
      absl::FormatDuration(absl::Milliseconds(load.window_ms())));
  if (!load.missing().empty()) {
    absl::StrAppend(&heading, "; not included (unreachable): ",
                    EscapeForDisplay(absl::StrJoin(load.missing(), ", ")));
  }
  std::vector<std::string> lines = WrapWords(heading, options.width);

  const std::string owner_title = "SHARD";
  size_t owner_width = 0;  // Zero omits the column.
  for (const LoadEntry& entry : load.entries()) {
    if (!entry.shards().empty())
      owner_width =
          std::max(owner_width, std::max(owner_title.size(), FormatLoadOwners(entry).size()) + 2);
  }
  const auto add_row = [&](const std::string& rates, std::string owners, const std::string& name) {
    owners.resize(owner_width, ' ');
    lines.push_back(absl::StrCat(rates, "  ", owners, name).substr(0, options.width));
  };
  add_row(" SHARE  READS/S  WRITES/S     IN/S    OUT/S", owner_title,
          LoadRequest::Dimension_Name(sample.by));
  add_row(FormatLoadRates(load.total()), "", "(total)");
  const char* const unnamed =
      sample.by == LoadRequest::PREFIX ? "(no common prefix)" : "(anonymous)";
  for (const LoadEntry& entry : load.entries()) {
    const auto escape = sample.by == LoadRequest::PREFIX ? QuoteForShell : EscapeForDisplay;
    const std::string name = entry.name().empty() ? unnamed : escape(entry.name());
    add_row(FormatLoadRates(entry), FormatLoadOwners(entry),
            std::string(2 * entry.level(), ' ') + name);
  }
  return lines;
}

Json SampleToJson(const LoadSample& sample) {
  const store::v1::LoadResponse& load = sample.load;
  Json entries = Json::array();
  for (const LoadEntry& entry : load.entries()) {
    Json& item = entries.emplace_back();
    item["name"] = EscapeForDisplay(entry.name());
    item.update(LoadRatesToJson(entry));
    if (sample.by != LoadRequest::PREFIX) continue;
    item["prefix"] = absl::Base64Escape(entry.name());
    item["level"] = entry.level();
    item["shards"] = std::vector<std::string>(entry.shards().begin(), entry.shards().end());
  }
  return {{"time", absl::FormatTime("%Y-%m-%dT%H:%M:%E3SZ", sample.time, absl::UTCTimeZone())},
          {"window_ms", load.window_ms()},
          {"missing", std::vector<std::string>(load.missing().begin(), load.missing().end())},
          {"total", LoadRatesToJson(load.total())},
          {"entries", entries}};
}

}  // namespace synod::ctl
