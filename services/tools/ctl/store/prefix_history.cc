#include "services/tools/ctl/store/prefix_history.h"

#include <algorithm>
#include <array>
#include <iostream>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"
#include "common/base/escaping.h"
#include "common/base/time_text.h"
#include "services/tools/ctl/client/store_call.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/progress_meter.h"

namespace synod::ctl {
namespace {

// The feed runs forward, so it is read in growing windows of revisions, the newest first.
constexpr int64_t kFirstHistoryWindow = 256;
constexpr int64_t kMaxHistoryWindow = 65'536;
// On a busy prefix, a range delete soon leaves the first page, so the search continues this far.
constexpr int64_t kMaxSearchedRevisions = 1'000'000;
constexpr char kPrefixRowFormat[] = "%*s  %-29s  %s\n";
constexpr std::array kChangeVerbs = {"deleted", "created", "updated"};

struct RevisionSummary {
  struct Keys {
    int64_t count = 0;
    std::string first;
    std::string last;
  };
  int64_t revision = 0;
  int64_t time_ms = 0;
  std::array<Keys, kChangeVerbs.size()> keys = {};

  int64_t deletions() const { return keys[0].count; }
};

// Returns the revisions that `request` selects, the newest first.
absl::StatusOr<std::vector<RevisionSummary>> ReadHistoryWindow(
    const Session& session, const std::shared_ptr<grpc::Channel>& channel,
    store::v1::ChangesRequest request) {
  std::vector<RevisionSummary> rows;
  while (request.from().revision() < request.filter().last_revision()) {
    ASSIGN_OR_RETURN(const auto page,
                     CallStore(session, channel, &store::v1::Store::Stub::Changes, request));
    for (int i = 0; i < std::min(page.changes_size(), page.latest_times_ms_size()); ++i) {
      const mvccpb::KeyValue& change = page.changes(i);
      if (rows.empty() || rows.back().revision != change.mod_revision())
        rows.push_back({change.mod_revision(), page.latest_times_ms(i)});
      RevisionSummary::Keys& keys = rows.back().keys[std::min<size_t>(change.version(), 2)];
      if (++keys.count == 1) keys.first = change.key();
      keys.last = change.key();
    }
    *request.mutable_from() = page.to();
  }
  std::ranges::reverse(rows);
  return rows;
}

void PrintRevision(const RevisionSummary& row, int revision_width, bool json,
                   ResultPrinter& result) {
  Json object = {{"revision", row.revision}, {"time_ms", row.time_ms}};
  std::vector<std::string> parts;
  for (size_t i = 0; i < row.keys.size(); ++i) {
    const auto& [count, first, last] = row.keys[i];
    if (count == 0) continue;
    object[kChangeVerbs[i]] = {{"count", count},
                               {"first_key", absl::Base64Escape(first)},
                               {"last_key", absl::Base64Escape(last)}};
    parts.push_back(
        absl::StrCat(kChangeVerbs[i], " ",
                     count == 1 ? "" : absl::StrCat(count, " keys, ", QuoteForShell(first), " to "),
                     QuoteForShell(last)));
  }
  if (json) return result.Append("revisions", object, "");
  std::cout << absl::StrFormat(kPrefixRowFormat, revision_width, absl::StrCat(row.revision),
                               FormatTimeText(absl::FromUnixMillis(row.time_ms)),
                               absl::StrJoin(parts, "; "));
}

std::string SuggestUndo(const std::string& prefix, const RevisionSummary& deletion) {
  const std::string argument =
      UndoPrefixFlag(prefix) + (prefix.starts_with('-') ? " -- " : " ") + QuoteForShell(prefix);
  if (deletion.deletions() == 0)
    return "To return to a revision, run: synodctl undo --to-revision=REVISION" + argument + "\n";
  return absl::StrCat("To restore the keys deleted in revision ", deletion.revision,
                      " and later, run:\n  synodctl undo --to-revision=", deletion.revision - 1,
                      " --only-deleted", argument, "\n");
}

}  // namespace

int RevisionColumnWidth(int64_t newest) {
  return static_cast<int>(
      std::max(absl::string_view("REVISION").size(), absl::StrCat(newest).size()));
}

std::string UndoPrefixFlag(const std::string& prefix) {
  return prefix.empty() || prefix.ends_with('/') ? "" : " --prefix";
}

absl::Status PrintPrefixHistory(const Session& session, const std::string& prefix, int64_t newest,
                                uint32_t limit) {
  ASSIGN_OR_RETURN(const auto channel, session.Connect());
  store::v1::ChangesRequest request;
  request.mutable_filter()->set_prefix(prefix);
  request.mutable_filter()->set_last_revision(newest);
  ASSIGN_OR_RETURN(const auto present,
                   CallStore(session, channel, &store::v1::Store::Stub::Changes, request));
  const int64_t oldest = std::max<int64_t>(present.compact_revision(), 1);
  const int revision_width = RevisionColumnWidth(present.current_revision());
  ResultPrinter result(session.json());
  result.Add(
      {{"revisions", Json::array()}},
      absl::StrFormat(kPrefixRowFormat, revision_width, "REVISION", "APPROXIMATE TIME", "CHANGES"));
  RevisionSummary suspect;  // The largest deletion.
  uint64_t count = 0;
  int64_t older = 0;  // Once the page is full, the revision at which the next one starts.
  int64_t next = present.current_revision();
  const auto is_done = [&] {
    return older != 0 &&
           (session.json() || suspect.deletions() > 1 || older - next > kMaxSearchedRevisions);
  };
  for (int64_t window = kFirstHistoryWindow; next > oldest && !is_done() && std::cout;
       window = std::min(4 * window, kMaxHistoryWindow)) {
    request.mutable_filter()->set_last_revision(next);
    next = std::max(next - window, oldest);
    request.mutable_from()->set_revision(next);
    ASSIGN_OR_RETURN(const auto rows,
                     WithProgress(absl::StrCat("Searching from revision ", next),
                                  [&] { return ReadHistoryWindow(session, channel, request); }));
    for (const RevisionSummary& row : rows) {
      if (older == 0) PrintRevision(row, revision_width, session.json(), result);
      if (++count == limit) older = row.revision - 1;
      const bool is_candidate = row.revision > older || suspect.deletions() <= 1;
      if (is_candidate && row.deletions() > suspect.deletions()) suspect = row;
    }
  }
  if (suspect.deletions() > 0 && suspect.revision <= older && !session.json()) {
    std::cout << absl::StrFormat("%*s\n", revision_width, "...");
    PrintRevision(suspect, revision_width, /*json=*/false, result);
  }
  std::string footer = count > 0 ? "" : "The history has no change of a key with this prefix.\n";
  if (older > oldest) {
    absl::StrAppend(&footer, "For older changes, add --rev=", older, " or raise --limit.\n");
  } else if (oldest > 1) {
    absl::StrAppend(&footer, "The history through revision ", oldest,
                    " has been compacted. To go back further, use undo --from=BACKUP.\n");
  }
  if (count > 0) footer += SuggestUndo(prefix, suspect);
  result.Add({{"compact_revision", present.compact_revision()},
              {"next_revision", older > oldest ? older : 0}},
             footer);
  return absl::OkStatus();
}

}  // namespace synod::ctl
