// The `top` command, which repeatedly shows the diagnosis and the load of each member, or the
// heaviest sources of load.
#include <unistd.h>

#include <CLI/CLI.hpp>
#include <chrono>
#include <cstdlib>
#include <future>
#include <iostream>
#include <limits>
#include <memory>
#include <nlohmann/json.hpp>
#include <optional>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/time/clock.h"
#include "common/base/clock.h"
#include "common/base/status_macros.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/tools/ctl/cli/flag_types.h"
#include "services/tools/ctl/client/shard_lookup.h"
#include "services/tools/ctl/client/store_call.h"
#include "services/tools/ctl/client/survey.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/commands/frame.h"
#include "services/tools/ctl/commands/full_screen.h"
#include "services/tools/ctl/commands/load_frame.h"
#include "services/tools/ctl/output/terminal.h"
#include "synod/store/v1/store.grpc.pb.h"

namespace synod::ctl {
namespace {

constexpr absl::Duration kMinTopInterval = absl::Milliseconds(100);
constexpr absl::Duration kMinTopWindow = absl::Seconds(1);
constexpr absl::Duration kMaxTopWindow = absl::Minutes(1);

struct TopFlags {
  absl::Duration interval = absl::Seconds(2);
  int64_t count = 0;  // Zero means no limit.
  std::string by;     // If empty, the members are shown, and the remaining flags do not apply.
  std::string prefix;
  uint32_t limit = 20;
  uint32_t depth = 3;
  absl::Duration window = absl::Seconds(10);
};

// Takes samples at a fixed rate, or as fast as possible if a sample takes longer than the interval.
class ClusterSampler {
 public:
  using Sample = ClusterSample;

  ClusterSampler(const Session* session, const TopFlags& flags)
      : session_(*session), interval_(flags.interval), survey_(session) {}

  // Blocks until the next sample is due and has been taken. Fails only as Survey::Run() does.
  absl::StatusOr<ClusterSample> Next() {
    absl::SleepFor(due_ - clock_.Monotonic());
    due_ = clock_.Monotonic() + interval_;
    // Running members respond at the start of a survey. The remainder is spent on timeouts.
    const absl::Time time = absl::Now();
    ASSIGN_OR_RETURN(auto evidence, survey_.Run());
    const auto shards = session_.shard().empty() ? SurveyShards(session_, evidence) : ShardSurvey();
    last_ = BuildSample(evidence, time, last_);
    last_.diagnosis = shards.Diagnose(evidence);
    completeness_ = shards.CheckComplete(evidence);
    for (const auto& [name, other] : shards.others) {
      if (!other.ok()) continue;
      for (const MemberSample& member : BuildSample(*other, time, {}).members)
        last_.members.emplace_back(member).name.insert(0, name + "/");
    }
    std::vector<std::future<void>> requests;
    for (MemberSample& member : last_.members) {
      if (!member.responded) continue;
      requests.push_back(std::async(std::launch::async, [this, &member] { FetchSize(member); }));
    }
    for (const std::future<void>& request : requests) request.wait();
    return last_;
  }

  // Returns an error if the last sample lacks a member or a shard.
  const absl::Status& completeness() const { return completeness_; }

 private:
  // Uses the survey's auth token without refreshing it, which would stall if there is no quorum.
  void FetchSize(MemberSample& member) const {
    const auto channel = session_.Dial(member.address);
    if (!channel.ok()) return;
    const auto context = session_.NewContext();
    etcdserverpb::StatusResponse status;
    if (etcdserverpb::Maintenance::NewStub(*channel)->Status(context.get(), {}, &status).ok()) {
      member.db_size_bytes = static_cast<uint64_t>(status.dbsize());
    }
  }

  const Session& session_;
  const absl::Duration interval_;
  const SystemClock clock_;
  Survey survey_;
  MonotonicTime due_ = clock_.Monotonic();
  ClusterSample last_;
  absl::Status completeness_;
};

// Like ClusterSampler, for --by.
class LoadSampler {
 public:
  using Sample = LoadSample;

  LoadSampler(const Session* session, const TopFlags& flags)
      : session_(*session), interval_(flags.interval) {
    auto by = store::v1::LoadRequest::PREFIX;
    if (store::v1::LoadRequest::Dimension_Parse(absl::AsciiStrToUpper(flags.by), &by))
      request_.set_by(by);
    request_.set_prefix(flags.prefix);
    request_.set_limit(flags.limit);
    request_.set_depth(flags.depth);
    request_.set_window_ms(static_cast<uint32_t>(absl::ToInt64Milliseconds(flags.window)));
  }

  absl::StatusOr<LoadSample> Next() {
    absl::SleepFor(due_ - clock_.Monotonic());
    due_ = clock_.Monotonic() + interval_;
    ASSIGN_OR_RETURN(auto load, CallStore(session_, session_.Connect(),
                                          &store::v1::Store::Stub::Load, request_));
    completeness_ =
        load.missing().empty()
            ? absl::OkStatus()
            : absl::UnavailableError("no response from " + absl::StrJoin(load.missing(), ", "));
    return LoadSample{absl::Now(), request_.by(), std::move(load)};
  }

  const absl::Status& completeness() const { return completeness_; }

 private:
  const Session& session_;
  const absl::Duration interval_;
  const SystemClock clock_;
  store::v1::LoadRequest request_;
  absl::Status completeness_;
  MonotonicTime due_ = clock_.Monotonic();
};

template <class Sampler>
ExitCode PrintSamples(const Session& session, const TopFlags& flags) {
  FullScreen::UnblockSignals();
  Sampler sampler(&session, flags);
  FrameOptions options;
  if (IsInteractiveTerminal(STDOUT_FILENO)) options.width = GetTerminalSize(STDOUT_FILENO).columns;
  for (int64_t i = 0; flags.count == 0 || i < flags.count; ++i) {
    const auto sample = sampler.Next();
    if (!sample.ok()) return Session::Fail(sample.status());
    if (session.json()) {
      PrintJson(SampleToJson(*sample));
    } else {
      std::cout << (i == 0 ? "" : "\n") << absl::StrJoin(FormatFrame(*sample, options), "\n")
                << std::endl;
    }
    if (!std::cout) return Session::Fail(absl::UnknownError("cannot write to stdout"));
  }
  return sampler.completeness().ok() ? kOk : Session::Fail(sampler.completeness());
}

template <class Sample>
void DrawSample(const FullScreen& screen, const std::optional<Sample>& sample,
                absl::Duration interval) {
  const FrameOptions options = {.width = GetTerminalSize(STDOUT_FILENO).columns,
                                .color = absl::NullSafeStringView(std::getenv("NO_COLOR")).empty()};
  screen.Draw(
      sample ? FormatFrame(*sample, options) : std::vector<std::string>{"Connecting..."},
      absl::StrCat("Refreshing every ", absl::FormatDuration(interval), ". Press q to quit."));
}

// Samples on another thread, so that the screen remains responsive while a member times out.
template <class Sampler>
ExitCode ShowSamples(const Session& session, const TopFlags& flags) {
  constexpr absl::Duration kSamplePollInterval = absl::Milliseconds(50);
  auto screen = FullScreen::Open();
  if (!screen.ok()) return Session::Fail(screen.status());
  Sampler sampler(&session, flags);
  std::optional<typename Sampler::Sample> shown;
  while (true) {
    DrawSample(**screen, shown, flags.interval);
    auto pending = std::async(std::launch::async, [&sampler] { return sampler.Next(); });
    do {
      const FullScreen::Event event = (*screen)->Wait(kSamplePollInterval);
      if (event == FullScreen::Event::kRedraw) DrawSample(**screen, shown, flags.interval);
      if (event == FullScreen::Event::kQuit) {
        screen->reset();
        std::_Exit(kOk);  // Returning would wait for the sample, whose dials cannot be canceled.
      }
    } while (pending.wait_for(std::chrono::seconds(0)) != std::future_status::ready);
    const auto sample = pending.get();
    if (!sample.ok()) {
      screen->reset();  // The error must remain visible after the exit.
      return Session::Fail(sample.status());
    }
    shown = *sample;
  }
}

ExitCode RunTop(const Session& session, const TopFlags& flags) {
  if (flags.interval < kMinTopInterval) {
    return Session::FailUsage("--interval must be at least " +
                              absl::FormatDuration(kMinTopInterval));
  }
  const bool is_live = flags.count == 0 && !session.json() && IsInteractiveTerminal(STDIN_FILENO) &&
                       IsInteractiveTerminal(STDOUT_FILENO);
  if (flags.by.empty()) {
    return is_live ? ShowSamples<ClusterSampler>(session, flags)
                   : PrintSamples<ClusterSampler>(session, flags);
  }
  if (flags.window < kMinTopWindow || flags.window > kMaxTopWindow)
    return Session::FailUsage("--window must be between 1s and 1m");
  if (!session.shard().empty())
    return Session::FailUsage("--by covers all shards; specify a prefix instead of --shard");
  return is_live ? ShowSamples<LoadSampler>(session, flags)
                 : PrintSamples<LoadSampler>(session, flags);
}

}  // namespace

void AddTopCommand(CLI::App& app, Action& action) {
  const auto flags = std::make_shared<TopFlags>();
  auto* command =
      app.add_subcommand("top", "Shows a live view of the cluster's health and each member's load");
  command->footer(
      "With --count, with -w json or without a terminal, the samples are printed one after "
      "another. LAG is the number of chosen log slots that a member has not applied. CPU is "
      "relative to the cores that are available to the member. --by requires the root role. Its "
      "rates are estimates, and in SHARE, 4 KiB count as much as one call.");
  AddDurationFlag(*command, "--interval", flags->interval, "Time between samples");
  command->add_option("-n,--count", flags->count, "Exit after this many samples")
      ->check(CLI::Range(1, std::numeric_limits<int>::max()));
  CLI::Option* const by =
      command->add_option("--by", flags->by, "Show the heaviest sources of load in all shards")
          ->check(CLI::IsMember({"prefix", "client", "user", "method"}));
  command->add_option("prefix", flags->prefix, "With --by, count only the keys with this prefix")
      ->needs(by);
  command->add_option("--limit", flags->limit, "Maximum number of rows")
      ->check(CLI::Range(1, 500))
      ->capture_default_str()
      ->needs(by);
  command->add_option("--depth", flags->depth, "Number of levels of prefixes")
      ->check(CLI::Range(1, 8))
      ->capture_default_str()
      ->needs(by);
  AddDurationFlag(*command, "--window", flags->window, "Period to average over")->needs(by);
  command->callback([flags, &action] {
    FullScreen::BlockSignals();
    action = [flags](const Session& session) { return RunTop(session, *flags); };
  });
}

}  // namespace synod::ctl
