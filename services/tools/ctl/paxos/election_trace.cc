#include "services/tools/ctl/paxos/election_trace.h"

#include <algorithm>
#include <iostream>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "common/base/clock.h"
#include "common/base/status_macros.h"
#include "common/base/time_text.h"
#include "common/diagnosis/election.h"
#include "services/tools/ctl/client/survey.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/table.h"
#include "services/tools/ctl/output/terminal.h"

namespace synod::ctl {
namespace {

constexpr absl::Duration kElectionPollInterval = absl::Milliseconds(100);

constexpr char kElectionLegend[] = R"(
A slot is a position in the log, and a ballot (ROUND.MEMBER) numbers an attempt to lead.
Phase 1 (prepare, promise): voters promise to reject lower ballots and report what they accepted.
Phase 2 (accept): the leader proposes those values again, so that no chosen value is ever lost.
)";

bool HasFinalOutcome(const cluster::v1::View& view) {
  const auto& steps = view.elections().last().steps();
  const bool is_serving =
      std::ranges::any_of(steps, [](const auto& step) { return step.name() == "serving"; });
  return view.leader_id() != 0 && is_serving;
}

absl::StatusOr<cluster::v1::View> AwaitElection(const Session& session, absl::Duration wait) {
  const SystemClock clock;
  const auto channel = session.Connect();
  const MonotonicTime deadline = clock.Monotonic() + wait;
  while (true) {
    ASSIGN_OR_RETURN(cluster::v1::View view, FetchFullestView(session, channel));
    RETURN_IF_ERROR(CheckUnrestricted(session, view));
    if (HasFinalOutcome(view) || clock.Monotonic() >= deadline) return view;
    absl::SleepFor(kElectionPollInterval);
  }
}

// Returns an error if `view` has nothing to show.
absl::Status CheckHasElection(const cluster::v1::View& view) {
  const cluster::v1::Elections& elections = view.elections();
  if (elections.has_last() || elections.has_candidacy()) return absl::OkStatus();
  return absl::UnavailableError(absl::StrCat(view.name(),
                                             view.leader_id() == 0
                                                 ? " has no leader and no record of an election"
                                                 : " has not received the leader's record yet",
                                             "; retry or use another endpoint"));
}

void PrintColumns(const Row& header, std::vector<Row> rows) {
  for (Row& row : rows) std::ranges::transform(row, row.begin(), ToSingleLine);
  if (!rows.empty()) std::cout << "\n" << FormatColumns(header, rows);
}

void PrintElection(const std::string& headline, const cluster::v1::Election& election) {
  std::cout << ToSingleLine(headline) << "\n"
            << ToSingleLine(diagnosis::DescribeCause(election)) << "\n";
  std::vector<Row> steps;
  for (const cluster::v1::Election::Step& step : election.steps()) {
    steps.push_back({diagnosis::FormatStepTime(step.time_us()), step.name(), step.member(),
                     diagnosis::DescribeStep(election, step)});
  }
  for (const std::string& voter : election.silent_voters())
    steps.push_back({"-", "no reply", voter, ""});
  PrintColumns({"TIME", "STEP", "MEMBER", "DETAILS"}, std::move(steps));

  std::vector<Row> ranges;
  for (const cluster::v1::Election::Slots& slots : election.slots()) {
    ranges.push_back({diagnosis::FormatSlotRange(slots.first(), slots.last()), slots.action(),
                      diagnosis::DescribeSlots(slots)});
  }
  PrintColumns({"SLOTS", "RECOVERY", "DETAILS"}, std::move(ranges));
}

void PrintElections(const cluster::v1::View& view) {
  const cluster::v1::Elections& elections = view.elections();
  if (elections.has_last()) {
    const cluster::v1::Election& last = elections.last();
    PrintElection(absl::StrCat(last.candidate(), " was elected with ballot ", last.ballot().round(),
                               ".", last.candidate(), " at ",
                               FormatTimeText(absl::FromUnixMillis(last.start_time_ms())), "."),
                  last);
    std::cout << kElectionLegend;
  }
  if (elections.has_last() && (elections.has_candidacy() || view.leader_id() == 0))
    std::cout << "\n";
  if (elections.has_candidacy()) {
    const cluster::v1::Election& candidacy = elections.candidacy();
    PrintElection(
        absl::StrCat(candidacy.candidate(), " has no leader now. To be elected, it needs ",
                     candidacy.voter_count() / 2 + 1, " of ", candidacy.voter_count(),
                     " voters, including itself."),
        candidacy);
  } else if (view.leader_id() == 0) {
    std::cout << ToSingleLine(view.name()) << " has no leader now.\n";
  }
}

}  // namespace

ExitCode TraceElection(const Session& session, absl::Duration wait) {
  const absl::StatusOr<cluster::v1::View> view = AwaitElection(session, wait);
  const absl::Status status = view.ok() ? CheckHasElection(*view) : view.status();
  if (!status.ok()) return Session::Fail(status);
  if (session.json()) {
    std::cout << ToJson(view->elections()) << "\n";
  } else {
    PrintElections(*view);
  }
  return kOk;
}

}  // namespace synod::ctl
