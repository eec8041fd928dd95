#include "services/paxos/outbox.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"

namespace synod::paxos {

void Outbox::Send(NodeId to, MessageBody body) {
  SYNOD_CHECK(to != self_);
  ready_.messages.push_back({self_, to, std::move(body)});
}

void Outbox::SendAfterSync(NodeId to, MessageBody body) {
  if (to == self_) {
    SYNOD_CHECK(IsSyncing()) << "a message to self requires a pending sync";
    self_messages_.push_back({TokenForAllRecords(), std::move(body)});
    return;
  }
  ready_.messages_after_sync.push_back({self_, to, std::move(body)});
}

PersistToken Outbox::Persist(Record record) {
  ready_.records.push_back(std::move(record));
  return TokenForAllRecords();
}

uint64_t Outbox::PendingSyncTicks(uint64_t now) const {
  return pending_syncs_.empty() ? 0 : now - pending_syncs_.front().start_tick;
}

void Outbox::OnPersisted(PersistToken token, uint64_t now) {
  SYNOD_CHECK(token <= last_issued_token_) << "token=" << token << " was never issued";
  if (IsDurable(token)) return;
  last_persisted_token_ = token;
  last_sync_ticks_ = std::min(PendingSyncTicks(now), now - last_sync_end_tick_);
  last_sync_end_tick_ = now;
  while (!pending_syncs_.empty() && pending_syncs_.front().token <= last_persisted_token_) {
    pending_syncs_.pop_front();
  }
}

std::optional<MessageBody> Outbox::TakeSelfMessage() {
  if (self_messages_.empty() || self_messages_.front().token > last_persisted_token_)
    return std::nullopt;
  MessageBody body = std::move(self_messages_.front().body);
  self_messages_.pop_front();
  return body;
}

bool Outbox::empty() const {
  return ready_.messages.empty() && ready_.records.empty() && ready_.messages_after_sync.empty() &&
         ready_.reads.empty() && ready_.rejected_sequences.empty() &&
         ready_.learn_replies.empty() && !ready_.snapshot_fetch;
}

Ready Outbox::Take(uint64_t now) {
  if (!ready_.records.empty()) {
    ready_.token = ++last_issued_token_;
    pending_syncs_.push_back({last_issued_token_, now});
  } else if (last_persisted_token_ == last_issued_token_) {
    // All records are already durable, so the messages can be sent immediately.
    for (Message& message : ready_.messages_after_sync) {
      ready_.messages.push_back(std::move(message));
    }
    ready_.messages_after_sync.clear();
  }
  return std::exchange(ready_, Ready());
}

PersistToken Outbox::TokenForAllRecords() const {  // Returns 0 if all records are durable.
  if (!ready_.records.empty()) return last_issued_token_ + 1;
  return last_persisted_token_ < last_issued_token_ ? last_issued_token_ : 0;
}

}  // namespace synod::paxos
