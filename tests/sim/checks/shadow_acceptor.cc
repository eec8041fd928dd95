#include "tests/sim/checks/shadow_acceptor.h"

#include <algorithm>
#include <variant>

#include "tests/sim/world/format.h"

namespace synod::sim {
namespace {

// The labels A1 to A5 in this file's messages refer to the rules in shadow_acceptor.h.
// ChosenThrough() returns the highest slot N such that all slots up to N are chosen, according to
// `state`.
Slot ChosenThrough(const paxos::RecoveredState& state) {
  Slot prefix = std::max(state.applied, state.votes_discarded_through);
  for (const paxos::ChosenValue& chosen : state.chosen) {
    if (chosen.slot == prefix.next()) prefix = chosen.slot;
  }
  return prefix;
}

bool IsReportedLost(const paxos::RecoveredState& state, Slot slot, const paxos::Ballot& ballot) {
  if (state.lost_through && state.lost_through >= ballot) return true;
  return std::any_of(state.lost_votes.begin(), state.lost_votes.end(),
                     [&](const auto& vote) { return vote.slot == slot && vote.bound >= ballot; });
}

bool IsOmissionDeclared(const paxos::Promise& promise, Slot slot, const paxos::Ballot& ballot) {
  if (promise.lost_through && promise.lost_through >= ballot) return true;
  return std::any_of(promise.withheld.begin(), promise.withheld.end(), [&](const auto& votes) {
    return votes.first <= slot && slot <= votes.last && votes.bound >= ballot;
  });
}

}  // namespace

std::string ShadowAcceptor::OnLogged(const paxos::Record& record) {
  if (const auto* promise = std::get_if<paxos::PromiseRecord>(&record)) {
    if (promise->ballot < logged_promise_) {
      return Concat("A1: promise decreased from ", logged_promise_, " to ", promise->ballot);
    }
    logged_promise_ = promise->ballot;
  } else if (const auto* accepted = std::get_if<paxos::AcceptedRecord>(&record)) {
    if (accepted->ballot < logged_promise_) {
      return Concat("A1: accepted slot ", accepted->slot, " at ballot ", accepted->ballot,
                    " below its promise ", logged_promise_);
    }
    logged_promise_ = accepted->ballot;
    logged_vote_hashes_[{accepted->slot, accepted->ballot}] = HashOf(accepted->value);
  }
  return "";
}

std::string ShadowAcceptor::OnDurable(const paxos::Record& record) {
  if (const auto* promise = std::get_if<paxos::PromiseRecord>(&record)) {
    durable_promise_ = std::max(durable_promise_, promise->ballot);
  } else if (const auto* accepted = std::get_if<paxos::AcceptedRecord>(&record)) {
    durable_promise_ = std::max(durable_promise_, accepted->ballot);
    votes_[accepted->slot] = {accepted->ballot, HashOf(accepted->value), false};
    lost_slots_.erase(accepted->slot);
    all_durable_votes_.emplace(accepted->slot, accepted->ballot);
  } else if (const auto* learned = std::get_if<paxos::LearnedRecord>(&record)) {
    votes_[learned->slot] = {paxos::Ballot(), HashOf(learned->value), true};
    lost_slots_.erase(learned->slot);
  } else if (std::holds_alternative<paxos::MayVoteRecord>(record)) {
    if (wiped_) return "A5: was allowed to vote after its disk was wiped";
    may_vote_ = true;
  } else if (std::holds_alternative<paxos::RepairedRecord>(record)) {
    // After a repair, lost votes no longer matter.
    for (const Slot slot : lost_slots_) votes_.erase(slot);
    lost_slots_.clear();
  }
  return "";
}

std::string ShadowAcceptor::OnSend(const paxos::MessageBody& body) const {
  const auto* prepare = std::get_if<paxos::Prepare>(&body);
  const auto* promise = std::get_if<paxos::Promise>(&body);
  const auto* accepted = std::get_if<paxos::Accepted>(&body);
  if (!may_vote_ && (prepare != nullptr || promise != nullptr || accepted != nullptr)) {
    return "A5: voted or started an election without being allowed to vote";
  }
  if (prepare != nullptr && durable_promise_ < prepare->ballot) {
    return Concat("A2: Prepare ", prepare->ballot,
                  " sent before the sender's own promise was durable (durable promise: ",
                  durable_promise_, ")");
  }
  if (accepted != nullptr && !all_durable_votes_.contains({accepted->slot, accepted->ballot})) {
    return Concat("A2: Accepted for slot ", accepted->slot, " at ballot ", accepted->ballot,
                  " sent before the vote was durable");
  }
  return promise != nullptr ? CheckPromise(*promise) : "";
}

std::string ShadowAcceptor::CheckPromise(const paxos::Promise& promise) const {
  if (durable_promise_ < promise.ballot) {
    return Concat("A2: Promise ", promise.ballot,
                  " sent before it was durable (durable promise: ", durable_promise_, ")");
  }
  for (auto it = votes_.upper_bound(promise.reported_above); it != votes_.end(); ++it) {
    const auto& [slot, vote] = *it;
    if (vote.learned || vote.ballot >= promise.ballot) continue;
    const auto has_slot = [&](const auto& reported) { return reported.slot == it->first; };
    const auto reported = std::find_if(promise.accepted.begin(), promise.accepted.end(), has_slot);
    if (IsOmissionDeclared(promise, slot, vote.ballot)) continue;
    if (reported == promise.accepted.end() || reported->ballot != vote.ballot ||
        HashOf(reported->value) != vote.value_hash) {
      return Concat("A3: Promise ", promise.ballot, " omits the vote at ballot ", vote.ballot,
                    " in slot ", slot);
    }
  }
  return "";
}

std::string ShadowAcceptor::CheckRecoveredVote(Slot slot,
                                               const paxos::RecoveredState& state) const {
  const Vote& vote = votes_.at(slot);
  const auto has_slot = [slot](const auto& recovered) { return recovered.slot == slot; };
  if (std::any_of(state.chosen.begin(), state.chosen.end(), has_slot)) return "";
  const auto found = std::find_if(state.accepted.begin(), state.accepted.end(), has_slot);
  const paxos::Ballot ballot = found == state.accepted.end() ? paxos::Ballot() : found->ballot;
  if (ballot >= vote.ballot && found != state.accepted.end()) return "";
  return Concat("A4: restarted without its vote at ballot ", vote.ballot, " in slot ", slot,
                "; recovered ballot ", ballot, ", chosen through ", ChosenThrough(state));
}

// Checks that the node really cast the recovered vote, and treats the vote as durable from now on.
// The vote may have been cast several restarts ago, and the node may have promised a higher ballot
// since then. This happens if the vote's record was never synced, or if corruption hid the record
// during earlier recoveries.
std::string ShadowAcceptor::AdoptRecoveredVote(const paxos::AcceptedValue& accepted) {
  const auto logged = logged_vote_hashes_.find({accepted.slot, accepted.ballot});
  if (logged == logged_vote_hashes_.end() || logged->second != HashOf(accepted.value)) {
    return Concat("A4: restarted with a vote at ballot ", accepted.ballot, " in slot ",
                  accepted.slot, " that it never cast");
  }
  const auto vote = votes_.find(accepted.slot);
  if (vote != votes_.end() && vote->second.ballot >= accepted.ballot) return "";
  votes_[accepted.slot] = {accepted.ballot, logged->second, false};
  all_durable_votes_.emplace(accepted.slot, accepted.ballot);
  return "";
}

std::string ShadowAcceptor::OnRecovered(const paxos::RecoveredState& state, bool log_damaged) {
  if (state.promised < durable_promise_) {
    return Concat("A4: restarted with promise ", state.promised, " after ", durable_promise_,
                  " was durable");
  }
  if (may_vote_ && !state.may_vote) return "A4: restarted without its permission to vote";
  if (wiped_ && state.may_vote) return "A5: was allowed to vote after its disk was wiped";
  may_vote_ = state.may_vote;
  votes_.erase(votes_.begin(), votes_.upper_bound(ChosenThrough(state)));
  // A node that never made a promise cannot have voted, so it reports no lost votes even if its log
  // is corrupt. The log held only values learned from peers, and the node can fetch them again.
  if (log_damaged && !state.promised) votes_.clear();
  for (const auto& [slot, vote] : votes_) {
    if (IsReportedLost(state, slot, vote.ballot)) {
      lost_slots_.insert(slot);
      continue;
    }
    if (std::string error = CheckRecoveredVote(slot, state); !error.empty()) return error;
  }
  for (const paxos::AcceptedValue& accepted : state.accepted) {
    if (std::string error = AdoptRecoveredVote(accepted); !error.empty()) return error;
  }
  durable_promise_ = logged_promise_ = state.promised;
  return "";
}

void ShadowAcceptor::OnInstalled(Slot slot) {
  votes_.erase(votes_.begin(), votes_.upper_bound(slot));
  lost_slots_.erase(lost_slots_.begin(), lost_slots_.upper_bound(slot));
}

void ShadowAcceptor::OnWiped() {
  *this = ShadowAcceptor();
  wiped_ = true;
}

}  // namespace synod::sim
