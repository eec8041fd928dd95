// A queue that serves clients at equal rates, and tells a new call how long it would wait.
//
// The service is divided first among the principals, and then among the connections of each. Unlike
// FairQueue (common/limits/fair_queue.h), the queue remembers who has been served less than their
// share, and serves those clients first. It therefore stays fair when it holds only one or two
// calls per client.
//
// Source: Goyal, Vin and Cheng, "Start-Time Fair Queueing", 1996.
// Not thread-safe.
#ifndef SYNOD_BALANCER_OVERLOAD_CALL_QUEUE_H_
#define SYNOD_BALANCER_OVERLOAD_CALL_QUEUE_H_

#include <algorithm>
#include <cstddef>
#include <cstdint>
#include <list>
#include <map>
#include <unordered_map>

#include "common/base/check.h"
#include "common/limits/client_id.h"

namespace synod::balancer {

template <class Call>
class CallQueue {
 public:
  using Position = typename std::list<Call*>::iterator;

  size_t size() const { return principals_.size(); }

  // Returns how many calls would be served up to and including a new call of `client`.
  size_t CountTurns(const ClientId& client) const {
    const Connections* const connections = principals_.Find(client.principal);
    if (connections == nullptr) return principals_.CountTurns(client.principal, 1);
    const std::list<Call*>* const calls = connections->Find(client.connection);
    const size_t own_calls = (calls == nullptr ? 0 : calls->size()) + 1;
    return principals_.CountTurns(client.principal,
                                  connections->CountTurns(client.connection, own_calls));
  }

  Position Push(const ClientId& client, Call* call) {
    std::list<Call*>& calls = principals_.Grow(client.principal).Grow(client.connection);
    return calls.insert(calls.end(), call);
  }

  // Precondition: `position` is from Push() with the same client, and the call is still queued.
  void Erase(const ClientId& client, Position position) {
    principals_.Shrink(client.principal).Shrink(client.connection).erase(position);
  }

  // Precondition: size() > 0.
  Call* Pop() {
    std::list<Call*>& calls = principals_.Serve().Serve();
    Call* const call = calls.front();
    calls.pop_front();
    return call;
  }

 private:
  // Takes turns among groups of calls. The caller of Grow(), Shrink() and Serve() must add or
  // remove one call in the group that they return.
  template <class Group>
  class Rotation {
   public:
    size_t size() const { return size_; }

    const Group* Find(uint64_t key) const {
      const auto found = members_.find(key);
      return found == members_.end() ? nullptr : &found->second.group;
    }

    // Returns the number of turns until the group `key` has had `own_turns`.
    size_t CountTurns(uint64_t key, size_t own_turns) const {
      const auto found = members_.find(key);
      const Member none = NewMember();
      const Member& member = found == members_.end() ? none : found->second;
      const int64_t rounds = NextRound(member) + static_cast<int64_t>(own_turns) - 1 - round_;
      const size_t other_groups = schedule_.size() - (member.group.size() > 0 ? 1 : 0);
      const size_t other_turns = other_groups * static_cast<size_t>(std::max<int64_t>(0, rounds));
      return own_turns + std::min(other_turns, size_ - member.group.size());
    }

    Group& Grow(uint64_t key) {
      if (members_.size() > 2 * schedule_.size() + kMaxIdleMembers)
        std::erase_if(members_, [](const auto& entry) { return entry.second.group.size() == 0; });
      Member& member = members_.try_emplace(key, NewMember()).first->second;
      if (member.group.size() == 0) {
        member.round = NextRound(member);
        member.turn = schedule_.emplace(member.round, &member);
      }
      ++size_;
      return member.group;
    }

    Group& Shrink(uint64_t key) {
      Member& member = members_.at(key);
      if (member.group.size() == 1) schedule_.erase(member.turn);
      --size_;
      return member.group;
    }

    Group& Serve() {
      SYNOD_CHECK(!schedule_.empty());
      Member& member = *schedule_.begin()->second;
      schedule_.erase(member.turn);
      // The rounds must advance even if a client opens a new connection for each call.
      round_ = std::max({round_, member.round++, member.first_round});
      if (member.group.size() > 1) member.turn = schedule_.emplace(member.round, &member);
      --size_;
      return member.group;
    }

   private:
    static constexpr int64_t kMaxCreditRounds = 16;  // The turns that an idle group can save up.
    static constexpr size_t kMaxIdleMembers = 1024;

    struct Member;
    using Schedule = std::multimap<int64_t, Member*>;
    struct Member {
      int64_t round = 0;        // The round of the group's next turn.
      int64_t first_round = 0;  // The round after the one in which the group first had a call.
      Group group = {};
      typename Schedule::iterator turn = {};  // Valid while the group has calls.
    };

    Member NewMember() const {
      return {.round = round_ - kMaxCreditRounds / 2, .first_round = round_ + 1};
    }
    int64_t NextRound(const Member& member) const {
      return std::max(member.round, round_ - kMaxCreditRounds);
    }

    std::unordered_map<uint64_t, Member> members_;
    Schedule schedule_;  // The groups that have calls, by round.
    int64_t round_ = 0;  // The highest round in which a group has had a turn.
    size_t size_ = 0;    // The number of calls in all groups.
  };

  using Connections = Rotation<std::list<Call*>>;
  Rotation<Connections> principals_;
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_OVERLOAD_CALL_QUEUE_H_
