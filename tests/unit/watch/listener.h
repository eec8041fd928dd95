// A stream that keeps what it hears, as text.
#ifndef SYNOD_TESTS_UNIT_WATCH_LISTENER_H_
#define SYNOD_TESTS_UNIT_WATCH_LISTENER_H_

#include <map>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "common/check.h"
#include "services/kv/changes.h"
#include "services/watch/hub.h"
#include "tests/unit/kv/text.h"

namespace synod::watch {

inline std::string EncodeText(const kv::Change& change, bool with_previous) {
  kv::Change shown = change;
  if (!with_previous) shown.previous.reset();
  return kv::Text(shown);
}

class Listener final : public Stream {
 public:
  ClientId share() const override { return client; }
  bool Deliver(const Watcher& watcher, absl::Span<const Event* const> events) override {
    if (room == 0) return false;
    --room;
    // All of one revision come together.
    SYNOD_CHECK(events.front()->revision > last_delivered[watcher.request.id]);
    std::vector<std::string> texts;
    for (const Event* event : events) {
      texts.emplace_back(watcher.BytesOf(*event));
      events_of[watcher.request.id].push_back({event->revision, texts.back()});
    }
    last_delivered[watcher.request.id] = events.back()->revision;
    heard.push_back(absl::StrCat(watcher.request.id, ": ", absl::StrJoin(texts, ", ")));
    return true;
  }
  void TellProgress(const Watcher* watcher, kv::Revision revision) override {
    heard.push_back(
        absl::StrCat(watcher == nullptr ? -1 : watcher->request.id, ": progress ", revision));
  }
  void TellCompacted(const Watcher& watcher, kv::Revision readable) override {
    compacted[watcher.request.id] = readable;
    heard.push_back(absl::StrCat(watcher.request.id, ": compacted ", readable));
  }
  void TellTooLarge(const Watcher& watcher, kv::Revision revision) override {
    heard.push_back(absl::StrCat(watcher.request.id, ": too large ", revision));
  }

  // What was heard since the last time.
  std::vector<std::string> Take() { return std::exchange(heard, {}); }

  struct Heard {
    kv::Revision revision;
    std::string text;
  };

  ClientId client;
  int room = 1 << 30;  // for so many deliveries
  std::vector<std::string> heard;
  std::map<int64_t, std::vector<Heard>> events_of;
  std::map<int64_t, kv::Revision> last_delivered;
  std::map<int64_t, kv::Revision> compacted;
};

}  // namespace synod::watch

#endif  // SYNOD_TESTS_UNIT_WATCH_LISTENER_H_
