#include "services/tools/ctl/kubernetes/control_loop.h"

#include <iostream>
#include <map>

#include "common/base/parse.h"
#include "common/config/flags.h"
#include "common/process/stop_signals.h"

namespace synod::ctl {

ExitCode RunControlLoop(const ControlLoop& loop, absl::Span<const char* const> words) {
  constexpr absl::Duration kBusyInterval = absl::Seconds(1);

  KubernetesApi::Options options;
  std::string entries;
  bool once = false;
  Flags flags(loop.command, /*environment_prefix=*/"", loop.description);
  flags.Add("api-server=URL", &options.api_server, "Address of the Kubernetes API");
  flags.Add("account-dir=DIR", &options.account_dir, "Directory with the files token and ca.crt");
  flags.Add("namespace=NAME", &options.kubernetes_namespace, "Namespace of the StatefulSets");
  flags.Add(loop.list_flag, &entries, "StatefulSets to work on");
  flags.Add("once", &once, "Exit when the work is done, instead of waiting for changes");
  const auto outcome =
      flags.Parse(static_cast<int>(words.size()), words.data(), /*environment=*/{});
  if (!outcome.ok()) return Session::FailUsage(outcome.status().message());
  if (*outcome != FlagsOutcome::kRun) return kOk;

  StopSignals& signals = StopSignals::Install("synodctl");
  signals.SetGracePeriod(absl::Seconds(1));
  KubernetesApi api(options);
  std::map<std::string, absl::Status> printed;
  while (true) {
    bool is_complete = true;
    for (const std::string& entry : SplitList(entries)) {
      const auto [stateful_set, argument] = SplitAssignment(entry);
      const absl::Status status = loop.step(api, stateful_set, argument);
      is_complete = is_complete && status.ok();
      if (!printed.contains(entry) || printed[entry] != status) {
        std::cerr << stateful_set << ": " << (status.ok() ? loop.done_message : status.message())
                  << "\n";
      }
      printed[entry] = status;
    }

    if (is_complete && once) return kOk;
    if (signals.Wait(is_complete ? loop.idle_interval : kBusyInterval) ==
        StopSignals::Request::kStop) {
      return once ? kError : kOk;
    }
  }
}

}  // namespace synod::ctl
