// A Stream that records its responses as text.
#ifndef SYNOD_TESTS_UNIT_STORE_WATCH_RECORDING_STREAM_H_
#define SYNOD_TESTS_UNIT_STORE_WATCH_RECORDING_STREAM_H_

#include <functional>
#include <map>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/base/check.h"
#include "services/store/kv/read/changes.h"
#include "services/store/watch/hub.h"
#include "tests/unit/store/kv/support/text.h"

namespace synod::watch {

inline std::string EncodeText(const kv::Change& change, bool with_prev_kv) {
  kv::Change copy = change;
  if (!with_prev_kv) copy.prev_kv.reset();
  return kv::Text(copy);
}

class RecordingStream final : public Stream {
 public:
  ClientId memory_owner() const override { return client; }
  bool Deliver(const Watcher& watcher, absl::Span<const Event* const> events) override {
    if (capacity == 0) return false;
    --capacity;
    // All events of a revision must arrive in a single delivery.
    SYNOD_CHECK(events.front()->revision > last_delivered_revisions[watcher.request.id]);
    std::vector<std::string> texts;
    for (const Event* event : events) {
      texts.emplace_back(watcher.BytesOf(*event));
      events_by_watcher[watcher.request.id].push_back({event->revision, texts.back()});
    }
    last_delivered_revisions[watcher.request.id] = events.back()->revision;
    responses.push_back(absl::StrCat(watcher.request.id, ": ", absl::StrJoin(texts, ", ")));
    return true;
  }
  bool PauseIfFull() override { return capacity == 0; }
  void OnProgress(const Watcher* watcher, kv::Revision revision) override {
    responses.push_back(
        absl::StrCat(watcher == nullptr ? -1 : watcher->request.id, ": progress ", revision));
  }
  void OnCompacted(const Watcher& watcher, kv::Revision compact_revision) override {
    compact_revisions[watcher.request.id] = compact_revision;
    responses.push_back(absl::StrCat(watcher.request.id, ": compacted ", compact_revision));
  }
  void OnCheckpoint(kv::Revision revision) override { checkpoint = revision; }
  void OnMoved(const Watcher& watcher, const WatcherPlacement& placement) override {
    responses.push_back(absl::StrCat(watcher.request.id, ": ",
                                     CancelReasonFor(placement, /*follows_redirects=*/true)));
  }
  bool DeliverLargeRevision(const Watcher& watcher, kv::Revision revision) override {
    if (capacity == 0) return false;
    responses.push_back(absl::StrCat(watcher.request.id, ": large ", revision));
    if (on_large_revision) on_large_revision(watcher, revision);
    return true;
  }

  bool reads_in_background() const override { return true; }

  // Returns the responses received since the last call.
  std::vector<std::string> TakeResponses() { return std::exchange(responses, {}); }

  struct ReceivedEvent {
    kv::Revision revision;
    std::string text;
  };

  ClientId client;
  kv::Revision checkpoint = 0;
  std::function<void(const Watcher&, kv::Revision)> on_large_revision;
  int capacity = 1 << 30;  // Number of further deliveries that the stream will accept.
  std::vector<std::string> responses;
  std::map<int64_t, std::vector<ReceivedEvent>> events_by_watcher;
  std::map<int64_t, kv::Revision> last_delivered_revisions;
  std::map<int64_t, kv::Revision> compact_revisions;
};

}  // namespace synod::watch

#endif  // SYNOD_TESTS_UNIT_STORE_WATCH_RECORDING_STREAM_H_
