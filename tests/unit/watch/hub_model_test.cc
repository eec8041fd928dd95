// Runs random operations on watchers, streams and the store. Each watcher must receive the events
// that the reference model predicts, exactly once, in order and in complete revisions, unless it is
// canceled by a compaction.
#include <gtest/gtest.h>

#include <algorithm>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/random.h"
#include "services/kv/mvcc/versions.h"
#include "services/watch/hub.h"
#include "tests/unit/kv/support/random_requests.h"
#include "tests/unit/kv/support/reference_model.h"
#include "tests/unit/kv/support/store.h"
#include "tests/unit/watch/recording_stream.h"

namespace synod::watch {
namespace {

struct Client {
  RecordingStream stream;
  std::map<int64_t, WatchRequest> watchers;  // `start` is the effective start revision.
};

class HubModelTest : public ::testing::TestWithParam<uint64_t> {
 protected:
  void Write() {
    const kv::Request request = requests_.Command(model_.revision());
    model_.Apply(request);
    store_.Apply(request);
  }

  void Watch(Client& client) {
    WatchRequest request{.key = std::string(1, static_cast<char>('a' + random_.Below(6)))};
    if (random_.Chance(0.6)) request.range_end = random_.Chance(0.5) ? std::string(1, '\0') : "e";
    if (random_.Chance(0.5)) {
      request.start = static_cast<kv::Revision>(random_.Below(model_.revision() + 5));
    }
    request.previous = random_.Chance(0.5);
    request.puts = random_.Chance(0.8);
    request.deletes = random_.Chance(0.8);
    const Hub::CreateResult created = hub_.Create(&client.stream, request, model_.revision());
    if (created.rejection != Hub::Rejection::kNone) return;
    if (request.start == 0) request.start = model_.revision() + 1;
    client.watchers[created.id] = request;
  }

  struct Expected {
    // Excludes the previous key-value pair, which depends on the time of the read.
    std::string text;
    bool may_be_missing;  // The change was overwritten by the same command and then compacted.
  };
  std::vector<Expected> ExpectedBy(const WatchRequest& request) const {
    const kv::KeyRange range{request.key, request.range_end};
    std::vector<Expected> expected;
    for (kv::Revision at = std::max<kv::Revision>(2, request.start); at <= model_.revision();
         ++at) {
      const std::vector<kv::Change>& changes = model_.ChangesOf(at);
      for (auto change = changes.begin(); change != changes.end(); ++change) {
        if (!kv::Contains(range, change->kv.key)) continue;
        if (change->deleted ? !request.deletes : !request.puts) continue;
        const bool overwritten =
            std::any_of(change + 1, changes.end(),
                        [&](const kv::Change& next) { return next.kv.key == change->kv.key; });
        expected.push_back({EncodeText(*change, false), overwritten && at <= model_.floor()});
      }
    }
    return expected;
  }

  void Check(const Client& client) {
    for (const auto& [id, request] : client.watchers) {
      const std::vector<Expected> expected = ExpectedBy(request);
      auto next = expected.begin();
      const auto events = client.stream.events_of.find(id);
      if (events != client.stream.events_of.end()) {
        for (const auto& event : events->second) {
          const std::string received = event.text.substr(0, event.text.find(" was "));
          while (next != expected.end() && next->text != received && next->may_be_missing) ++next;
          ASSERT_TRUE(next != expected.end())
              << received << " unexpectedly received by watcher " << id;
          ASSERT_EQ(received, next->text) << "by watcher " << id << " from " << request.start;
          ++next;
        }
      }
      if (client.stream.compacted.contains(id)) continue;
      while (next != expected.end() && next->may_be_missing) ++next;
      ASSERT_TRUE(next == expected.end())
          << next->text << " was not received by watcher " << id << " from " << request.start;
    }
  }

  Random random_{GetParam()};
  kv::RandomRequests requests_{random_.Fork()};
  kv::ReferenceModel model_;
  kv::Store store_{{.cache_bytes = 700, .bucket_keys = 2, .large_value = 1}};
  // Use small limits, so that pages end at arbitrary points and some revisions are too large for
  // synced watchers.
  Hub hub_{EncodeText,
           {.page_changes = 1 + random_.Below(4),
            .max_page_changes = 4,
            .page_visits = 1 + random_.Below(40),
            .synced_revision_bytes = 400}};
  std::vector<std::unique_ptr<Client>> clients_;
};

TEST_P(HubModelTest, DeliveredEventsMatchModel) {
  for (uint64_t i = 0; i < 4; ++i) {
    clients_.push_back(std::make_unique<Client>());
    clients_.back()->stream.client.principal = i;
  }
  for (int step = 0; step < 600; ++step) {
    Client& client = *clients_[random_.Below(clients_.size())];
    if (random_.Chance(0.6)) Write();
    if (random_.Chance(0.1)) Watch(client);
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
  for (const auto& client : clients_) {
    client->stream.capacity = 1 << 30;
    hub_.Resume(&client->stream);
  }
  while (hub_.RunOnce(*store_.machine().View()) == Hub::RunResult::kMore) {
  }
  for (const auto& client : clients_) {
    ASSERT_NO_FATAL_FAILURE(Check(*client));
    hub_.Close(&client->stream);
  }
}

INSTANTIATE_TEST_SUITE_P(Seeds, HubModelTest, ::testing::Range<uint64_t>(1, 201));

}  // namespace
}  // namespace synod::watch
