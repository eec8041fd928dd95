// The `top` command, which repeatedly shows the diagnosis and the load of each member.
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

#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/time/clock.h"
#include "common/base/clock.h"
#include "common/base/status_macros.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/ctl/cli/flag_types.h"
#include "services/ctl/client/survey.h"
#include "services/ctl/commands/commands.h"
#include "services/ctl/commands/frame.h"
#include "services/ctl/commands/full_screen.h"
#include "services/ctl/output/terminal.h"

namespace synod::ctl {
namespace {

constexpr absl::Duration kMinTopInterval = absl::Milliseconds(100);

struct TopFlags {
  absl::Duration interval = absl::Seconds(2);
  int64_t count = 0;  // Zero means no limit.
};

// Takes samples at a fixed rate, or as fast as possible if a sample takes longer than the interval.
class ClusterSampler {
 public:
  ClusterSampler(const Session* session, absl::Duration interval)
      : session_(*session), interval_(interval), survey_(session) {}

  // Blocks until the next sample is due and has been taken. Fails only as Survey::Run() does.
  absl::StatusOr<ClusterSample> Next() {
    absl::SleepFor(due_ - clock_.Monotonic());
    due_ = clock_.Monotonic() + interval_;
    // Running members respond at the start of a survey. The remainder is spent on timeouts.
    const absl::Time time = absl::Now();
    ASSIGN_OR_RETURN(const auto evidence, survey_.Run());
    last_ = BuildSample(evidence, time, last_);
    std::vector<std::future<void>> requests;
    for (MemberSample& member : last_.members) {
      if (!member.responded) continue;
      requests.push_back(std::async(std::launch::async, [this, &member] { FetchSize(member); }));
    }
    for (const std::future<void>& request : requests) request.wait();
    return last_;
  }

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
};

ExitCode PrintSamples(const Session& session, const TopFlags& flags) {
  FullScreen::UnblockSignals();
  ClusterSampler sampler(&session, flags.interval);
  FrameOptions options;
  if (IsInteractiveTerminal(STDOUT_FILENO)) options.width = GetTerminalSize(STDOUT_FILENO).columns;
  for (int64_t i = 0; flags.count == 0 || i < flags.count; ++i) {
    const absl::StatusOr<ClusterSample> sample = sampler.Next();
    if (!sample.ok()) return Session::Fail(sample.status());
    if (session.json()) {
      PrintJson(SampleToJson(*sample));
    } else {
      std::cout << (i == 0 ? "" : "\n") << absl::StrJoin(FormatFrame(*sample, options), "\n")
                << std::endl;
    }
    if (!std::cout) return Session::Fail(absl::UnknownError("cannot write to stdout"));
  }
  return kOk;
}

void DrawSample(const FullScreen& screen, const std::optional<ClusterSample>& sample,
                absl::Duration interval) {
  const FrameOptions options = {.width = GetTerminalSize(STDOUT_FILENO).columns,
                                .color = absl::NullSafeStringView(std::getenv("NO_COLOR")).empty()};
  screen.Draw(
      sample ? FormatFrame(*sample, options) : std::vector<std::string>{"Connecting..."},
      absl::StrCat("Refreshing every ", absl::FormatDuration(interval), ". Press q to quit."));
}

// Samples on another thread, so that the screen remains responsive while a member times out.
ExitCode ShowSamples(const Session& session, absl::Duration interval) {
  constexpr absl::Duration kSamplePollInterval = absl::Milliseconds(50);
  auto screen = FullScreen::Open();
  if (!screen.ok()) return Session::Fail(screen.status());
  ClusterSampler sampler(&session, interval);
  std::optional<ClusterSample> shown;
  while (true) {
    DrawSample(**screen, shown, interval);
    auto pending = std::async(std::launch::async, [&sampler] { return sampler.Next(); });
    do {
      const FullScreen::Event event = (*screen)->Wait(kSamplePollInterval);
      if (event == FullScreen::Event::kRedraw) DrawSample(**screen, shown, interval);
      if (event == FullScreen::Event::kQuit) {
        screen->reset();
        std::_Exit(kOk);  // Returning would wait for the sample, whose dials cannot be canceled.
      }
    } while (pending.wait_for(std::chrono::seconds(0)) != std::future_status::ready);
    const absl::StatusOr<ClusterSample> sample = pending.get();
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
  return is_live ? ShowSamples(session, flags.interval) : PrintSamples(session, flags);
}

}  // namespace

void AddTopCommand(CLI::App& app, Action& action) {
  const auto flags = std::make_shared<TopFlags>();
  auto* command =
      app.add_subcommand("top", "Shows a live view of the cluster's health and each member's load");
  command->footer(
      "With --count, with -w json or without a terminal, the samples are printed one after "
      "another. LAG is the number of chosen log slots that a member has not applied. CPU is "
      "relative to the cores that are available to the member.");
  AddDurationFlag(*command, "--interval", flags->interval, "Time between samples");
  command->add_option("-n,--count", flags->count, "Exit after this many samples")
      ->check(CLI::Range(1, std::numeric_limits<int>::max()));
  command->callback([flags, &action] {
    FullScreen::BlockSignals();
    action = [flags](const Session& session) { return RunTop(session, *flags); };
  });
}

}  // namespace synod::ctl
