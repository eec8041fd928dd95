// Runs random operations on watchers, streams and the store. Each watcher must receive the events
// predicted by the reference model, in order and exactly once, unless a compaction cancels the
// watcher. The events of one revision must arrive together.
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "services/store/kv/mvcc/versions.h"
#include "services/store/watch/hub.h"
#include "tests/support/model/reference_model.h"
#include "tests/unit/store/kv/support/random_requests.h"
#include "tests/unit/store/kv/support/store.h"
#include "tests/unit/store/watch/recording_stream.h"

namespace synod::watch {
namespace {

struct WatchClient {
  RecordingStream stream;
  std::map<int64_t, WatchRequest> watchers;  // start_revision is always set explicitly.
};

class HubModelTest : public ::testing::TestWithParam<uint64_t> {
 protected:
  void ApplyRandomCommand() {
    const kv::Request request = requests_.Command(model_.revision());
    model_.Apply(request);
    store_.Apply(request);
  }

  void CreateRandomWatcher(WatchClient& client) {
    WatchRequest request{.key = std::string(1, static_cast<char>('a' + random_.Below(6)))};
    if (random_.Chance(0.6)) request.range_end = random_.Chance(0.5) ? std::string(1, '\0') : "e";
    if (random_.Chance(0.5)) {
      request.start_revision = static_cast<kv::Revision>(random_.Below(model_.revision() + 5));
    }
    request.prev_kv = random_.Chance(0.5);
    request.include_puts = random_.Chance(0.8);
    request.include_deletes = random_.Chance(0.8);
    const Hub::CreateResult created = hub_.Create(&client.stream, request, model_.revision());
    if (created.rejection != Hub::Rejection::kNone) return;
    if (request.start_revision == 0) request.start_revision = model_.revision() + 1;
    client.watchers[created.id] = request;
  }

  struct ExpectedEvent {
    // The event as text. It omits prev_kv (the " was ..." suffix), because a compaction may remove
    // the previous version before the change is read.
    std::string text;
    bool may_be_missing;  // Overwritten within its revision, which is now compacted.
  };
  std::vector<ExpectedEvent> ExpectedEventsFor(const WatchRequest& request) const {
    const kv::KeyRange range{request.key, request.range_end};
    std::vector<ExpectedEvent> expected;
    for (kv::Revision revision = std::max<kv::Revision>(2, request.start_revision);
         revision <= model_.revision(); ++revision) {
      const std::vector<kv::Change> changes = model_.ChangesAt(revision);
      for (auto change = changes.begin(); change != changes.end(); ++change) {
        if (!kv::Contains(range, change->kv.key)) continue;
        if (change->deleted ? !request.include_deletes : !request.include_puts) continue;
        const bool is_overwritten =
            std::any_of(change + 1, changes.end(),
                        [&](const kv::Change& next) { return next.kv.key == change->kv.key; });
        expected.push_back(
            {EncodeText(*change, false), is_overwritten && revision <= model_.compact_revision()});
      }
    }
    return expected;
  }

  void VerifyEvents(const WatchClient& client) {
    for (const auto& [id, request] : client.watchers) {
      const std::vector<ExpectedEvent> expected = ExpectedEventsFor(request);
      auto next = expected.begin();
      const auto events = client.stream.events_by_watcher.find(id);
      if (events != client.stream.events_by_watcher.end()) {
        for (const auto& event : events->second) {
          const std::string received = event.text.substr(0, event.text.find(" was "));
          while (next != expected.end() && next->text != received && next->may_be_missing) ++next;
          ASSERT_TRUE(next != expected.end())
              << received << " unexpectedly received by watcher " << id;
          ASSERT_EQ(received, next->text)
              << "watcher " << id << ", start revision " << request.start_revision;
          ++next;
        }
      }
      if (client.stream.compact_revisions.contains(id)) continue;
      while (next != expected.end() && next->may_be_missing) ++next;
      ASSERT_TRUE(next == expected.end()) << next->text << " was not received by watcher " << id
                                          << ", start revision " << request.start_revision;
    }
  }

  Random random_{GetParam()};
  kv::RandomRequests requests_{random_.Fork()};
  kv::ReferenceModel model_;
  kv::Store store_{{.cache_bytes = 700,
                    .max_bucket_keys = 2,
                    .small_delete_bytes = 8,
                    .small_value_threshold = 1,
                    .value_file_bytes = 64}};
  // The hub reads changes in pages. These small limits make the pages end at arbitrary points. Some
  // revisions also exceed max_revision_bytes.
  Hub hub_{EncodeText,
           {.target_page_changes = 1 + random_.Below(4),
            .max_page_changes = 4,
            .max_page_visits = 1 + random_.Below(40),
            .max_revision_bytes = 400}};
  std::vector<std::unique_ptr<WatchClient>> clients_;
};

// Tier: full
TEST_P(HubModelTest, DeliveredEventsMatchModel) {
  for (uint64_t i = 0; i < 4; ++i) {
    clients_.push_back(std::make_unique<WatchClient>());
    clients_.back()->stream.client.principal = i;
    RecordingStream& stream = clients_.back()->stream;
    stream.on_large_revision = [&](const Watcher& watcher, kv::Revision revision) {
      for (const kv::Change& change : model_.ChangesAt(revision)) {
        if (watcher.Contains(change.kv.key) && watcher.request.Includes(change.deleted))
          stream.events_by_watcher[watcher.request.id].push_back(
              {revision, EncodeText(change, false)});
      }
    };
  }
  for (int step = 0; step < 600; ++step) {
    WatchClient& client = *clients_[random_.Below(clients_.size())];
    if (random_.Chance(0.6)) ApplyRandomCommand();
    if (random_.Chance(0.1)) CreateRandomWatcher(client);
    if (random_.Chance(0.1)) client.stream.capacity = static_cast<int>(random_.Below(4));
    if (random_.Chance(0.1)) hub_.Resume(&client.stream);
    if (random_.Chance(0.1)) hub_.RequestProgress(&client.stream);
    if (random_.Chance(0.05)) {
      ASSERT_TRUE(store_.machine().Sweep().ok());
    }
    if (random_.Chance(0.5)) {
      ASSERT_NE(hub_.RunOnce(*store_.machine().View()), Hub::RunResult::kUnreadable);
    }
  }
  for (bool has_delivered = true; std::exchange(has_delivered, false);) {
    for (const auto& client : clients_) {
      client->stream.capacity = 1 << 30;
      hub_.Resume(&client->stream);
    }
    while (hub_.RunOnce(*store_.machine().View()) == Hub::RunResult::kMore) {
    }
    for (const auto& client : clients_) has_delivered |= !client->stream.TakeResponses().empty();
  }
  for (const auto& client : clients_) {
    ASSERT_NO_FATAL_FAILURE(VerifyEvents(*client));
    hub_.Close(&client->stream);
  }
}

INSTANTIATE_TEST_SUITE_P(Seeds, HubModelTest, ::testing::Range<uint64_t>(1, 201));

}  // namespace
}  // namespace synod::watch
