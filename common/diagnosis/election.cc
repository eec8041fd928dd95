#include "common/diagnosis/election.h"

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"
#include "absl/strings/str_join.h"

namespace synod::diagnosis {
namespace {

using cluster::v1::Election;

std::string CountOf(uint64_t count, const char* noun) {
  return absl::StrCat(count, " ", noun, count == 1 ? "" : "s");
}

std::string NameSlots(uint64_t first, uint64_t last) {
  return absl::StrCat(first == last ? "slot " : "slots ", FormatSlotRange(first, last));
}

std::string CauseSentence(const Election& election) {
  const std::string& cause = election.cause();
  const std::string& candidate = election.candidate();
  const std::string& leader = election.previous_leader();
  if (cause == "startup") return candidate + " found no leader after it started.";
  if (cause == "leader-down")
    return absl::StrCat(candidate, " lost its connection to the leader, ", leader, ".");
  if (cause == "timeout") {
    return absl::StrCat(candidate, " received nothing from the leader, ", leader,
                        ", for an election timeout.");
  }
  if (cause == "transfer")
    return absl::StrCat("The leader, ", leader, ", asked ", candidate, " to take over.");
  if (cause == "stepped-down") return candidate + " had stepped down as the leader.";
  if (cause == "lost-votes")
    return candidate + " raised its ballot, because a member had lost votes to disk damage.";
  return absl::StrCat("The cause was ", cause, ".");
}

std::string DescribePromise(const Election::Step& step) {
  std::string text = absl::StrCat("chosen through slot ", step.chosen_slot(), "; ");
  if (step.accepted_count() == 0) {
    text += "reports no accepted value";
  } else {
    absl::StrAppend(&text, "accepted ", CountOf(step.accepted_count(), "value"), " in ",
                    NameSlots(step.first_accepted_slot(), step.last_accepted_slot()),
                    step.accepted_count() == 1 ? " at ballot " : " at ballots up to ",
                    step.ballot());
  }
  if (step.withheld_votes()) text += "; withholds votes";
  if (step.lost_votes()) text += "; has lost votes to disk damage";
  if (step.late()) text += "; after the majority";
  return text;
}

}  // namespace

std::string FormatStepTime(int64_t time_us) {
  return absl::StrFormat("%.3f ms", static_cast<double>(time_us) / 1000);
}

std::string FormatSlotRange(uint64_t first, uint64_t last) {
  return first == last ? absl::StrCat(first) : absl::StrCat(first, "-", last);
}

std::string DescribeCause(const Election& election) {
  std::string text = CauseSentence(election);
  if (election.failed_pre_votes() > 0) {
    absl::StrAppend(&text, " ", CountOf(election.failed_pre_votes(), "earlier pre-vote"),
                    " found no majority.");
  }
  if (election.omitted_steps() > 0)
    absl::StrAppend(&text, " The record omits ", CountOf(election.omitted_steps(), "step"), ".");
  return text;
}

std::string DescribeStep(const Election& election, const Election::Step& step) {
  const std::string& name = step.name();
  if (name == "pre-vote") return "asks whether the others would support an election";
  if (name == "granted") return "has no leader either";
  if (name == "denied") return "still has a leader, or is waiting for its disk";
  if (name == "prepare")
    return absl::StrCat("ballot ", step.ballot(), ", for all slots after ", step.chosen_slot());
  if (name == "promise") return DescribePromise(step);
  if (name == "rejected") return "has promised the higher ballot " + step.ballot();
  if (name == "elected")
    return absl::StrCat("a majority of ", CountOf(election.voter_count(), "voter"),
                        " has promised");
  if (name == "accept") return "proposes a value for each open slot";
  if (name == "serving") return "a majority has accepted them, so they are chosen";
  return "";
}

std::string DescribeSlots(const Election::Slots& slots) {
  const std::string& action = slots.action();
  if (action == "learned") return "already chosen, so copied from another member";
  if (action == "no-op") return "fills a gap in which no promise reported a value";
  if (action == "barrier") return "a no-op that ends the recovery; new writes follow it";
  if (action == "re-proposed") {
    const char* const no_ops = slots.first() == slots.last() ? "a no-op" : "no-ops";
    return absl::StrCat(slots.commands() == 0 ? no_ops : CountOf(slots.commands(), "command"),
                        " accepted at ballot ", slots.ballot(), ", which may have been chosen");
  }
  return absl::StrCat("too many ranges to list, with ", CountOf(slots.commands(), "command"));
}

std::string SummarizeElection(const Election& election) {
  std::string text = DescribeCause(election);
  std::string ending;
  for (const Election::Step& step : election.steps()) {
    const std::string time = FormatStepTime(step.time_us());
    const auto add = [&](const std::string& subject) {
      absl::StrAppend(&text, " ", subject, " at ", time, ": ", DescribeStep(election, step), ".");
    };
    if (step.name() == "prepare") add("Prepare");
    if (step.name() == "promise") add("Promise from " + step.member());
    if (step.name() == "rejected") add("Rejection from " + step.member());
    if (step.name() == "serving") ending = absl::StrCat(" Serving at ", time, ".");
  }
  if (!election.silent_voters().empty())
    absl::StrAppend(&text, " No reply from ", absl::StrJoin(election.silent_voters(), ", "), ".");
  if (!election.slots().empty()) {
    const auto describe = [](std::string* out, const Election::Slots& slots) {
      absl::StrAppend(out, NameSlots(slots.first(), slots.last()), " ", slots.action());
      if (!slots.ballot().empty()) {
        absl::StrAppend(out, " (", CountOf(slots.commands(), "command"), " from ballot ",
                        slots.ballot(), ")");
      }
    };
    absl::StrAppend(&text, " Recovery: ", absl::StrJoin(election.slots(), ", ", describe), ".");
  }
  return text + ending;
}

}  // namespace synod::diagnosis
