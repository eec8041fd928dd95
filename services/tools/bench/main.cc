// synod-bench is a load generator for the etcd v3 KV service. In open-loop mode, its latency
// percentiles account for coordinated omission (see schedule.h).
#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <fstream>
#include <functional>
#include <iostream>
#include <string>

#include "absl/strings/str_cat.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/config/flags.h"
#include "common/net/url.h"
#include "common/process/deadlock_detection.h"
#include "services/tools/bench/load.h"
#include "services/tools/bench/plot.h"
#include "services/tools/bench/report.h"

namespace synod::bench {
namespace {

struct Settings {
  LoadOptions load;
  std::string endpoints = "127.0.0.1:2379";
  std::string operation = "put";
  std::string pid_list;
  std::string format = "text";
  std::string json_path;
  std::string svg_path;
  absl::Duration report_interval;
  int rate = 0;
  int read_percent = 90;
};

absl::Status ValidateNumericFlags(const LoadOptions& load) {
  const Dataset& data = load.dataset;
  const struct {
    const char* flag;
    int64_t value;
    int64_t minimum;
  } numeric_flags[] = {
      {"connections", load.connections, 1},
      {"in-flight", load.in_flight_per_connection, 1},
      {"threads", load.threads, 1},
      {"watchers", load.watchers, 0},
      {"keys", data.keys, 1},
      {"range-keys", data.range_keys, 1},
      {"txn-puts", data.txn_puts, 1},
      {"value-bytes", data.value_bytes, 0},
      {"first-key", data.first_key, 0},
      {"rate", static_cast<int64_t>(load.rate), 0},
  };
  for (const auto& [flag, value, minimum] : numeric_flags) {
    if (value >= minimum) continue;
    return absl::InvalidArgumentError(
        absl::StrCat("--", flag, " is ", value, "; it must be at least ", minimum));
  }
  if (load.duration <= absl::ZeroDuration())
    return absl::InvalidArgumentError("--duration must be greater than 0s");
  const bool is_range_too_wide =
      Contains(load.mix, Operation::kRange) && data.range_keys > data.keys;
  const bool is_txn_too_wide = Contains(load.mix, Operation::kTxn) && data.txn_puts > data.keys;
  if (is_range_too_wide || is_txn_too_wide)
    return absl::InvalidArgumentError("--range-keys and --txn-puts must not exceed --keys");
  return absl::OkStatus();
}

absl::Status ResolveSettings(const Flags& flags, Settings& settings) {
  LoadOptions& load = settings.load;
  const bool tls = !load.tls.trusted_ca.empty();
  if (load.tls.certificate.empty() != load.tls.key.empty() || (!tls && !load.tls.key.empty()))
    return absl::InvalidArgumentError("--cert and --key must be set together, and with --cacert");
  if (!load.user.empty() && !load.user.contains(':'))
    return absl::InvalidArgumentError("--user must be NAME:PASSWORD");
  load.endpoints.clear();
  for (const std::string& text : SplitList(settings.endpoints)) {
    ASSIGN_OR_RETURN(const ServerUrl url, ParseEndpoint(text, tls));
    if (url.is_unix() || url.tls != tls) {
      return absl::InvalidArgumentError(absl::StrCat(
          "--endpoints: ", QuoteValue(text), " must be host:port or an ",
          tls ? "https URL, because --cacert is set" : "http URL, unless --cacert is set"));
    }
    load.endpoints.push_back(url.address.ToString());
  }
  if (load.endpoints.empty()) return absl::InvalidArgumentError("--endpoints is empty");
  load.rate = settings.rate;
  if (settings.operation == "mixed") {
    if (settings.read_percent < 1 || settings.read_percent > 99) {
      return absl::InvalidArgumentError("--read-percent must be between 1 and 99");
    }
    settings.operation =
        absl::StrCat("get=", settings.read_percent, ",put=", 100 - settings.read_percent);
  }
  const auto mix = ParseMix(settings.operation);
  if (!mix.ok())
    return absl::InvalidArgumentError(absl::StrCat("--operation: ", mix.status().message()));
  load.mix = *mix;
  if (Contains(load.mix, Operation::kKubernetes)) {
    load.dataset.key_prefix = "bench/k8s/pods/";
    if (flags.Find("value-bytes") == nullptr) load.dataset.value_bytes = 4096;
    if (flags.Find("in-flight") == nullptr) load.in_flight_per_connection = 8;
  }
  if (settings.report_interval > absl::ZeroDuration()) {
    load.progress_interval = settings.report_interval;
  }
  for (const std::string& text : SplitList(settings.pid_list)) {
    const absl::StatusOr<int64_t> pid = ParseInteger(text, /*min=*/1, INT32_MAX);
    if (!pid.ok()) {
      return absl::InvalidArgumentError(absl::StrCat("--processes: '", text, "' is not a number"));
    }
    load.pids.push_back(static_cast<int>(*pid));
  }
  load.threads = std::min(load.threads, load.connections);
  return ValidateNumericFlags(load);
}

// Redraws the progress line on the terminal.
void ShowProgress(const LoadOptions& load, const Progress& progress) {
  std::fprintf(stderr, "\r\033[K%.0f of %.0f s%s: %.0f calls/s, %llu failed",
               absl::ToDoubleSeconds(progress.elapsed),
               absl::ToDoubleSeconds(load.warmup + load.duration),
               progress.elapsed <= load.warmup ? " (warm-up)" : "", progress.CallsPerSecond(),
               static_cast<unsigned long long>(progress.failures));
}

// Writes `text` to `path`, or does nothing if `path` is empty. Prints an error and returns false if
// the write fails.
bool WriteFile(const std::string& path, const std::string& text,
               std::ios::openmode mode = std::ios::trunc) {
  if (path.empty()) return true;
  std::ofstream file(path, mode);
  file << text;
  file.close();
  if (!file) std::cerr << "synod-bench: cannot write " << path << "\n";
  return static_cast<bool>(file);
}

// Returns true if `path` is empty or writable, and prints an error otherwise. Creates the file if
// necessary, but does not change the contents of an existing file.
bool CheckWritable(const std::string& path) {
  return WriteFile(path, "", std::ios::app);
}

int Run(const Settings& settings) {
  // Reject an unwritable path now rather than after a long run. Do not truncate the files yet, so
  // that earlier results survive if the run fails.
  if (!CheckWritable(settings.json_path) || !CheckWritable(settings.svg_path)) return 1;
  std::function<void(const Progress&)> on_progress;
  const bool is_terminal = isatty(STDERR_FILENO) != 0;
  if (settings.report_interval > absl::ZeroDuration()) {
    on_progress = [&](const Progress& progress) {
      std::cout << (settings.format == "json" ? ToJson(progress) : ToText(progress)) << std::flush;
    };
  } else if (is_terminal) {
    on_progress = [&](const Progress& progress) { ShowProgress(settings.load, progress); };
  }
  const absl::StatusOr<LoadResult> result = RunLoad(settings.load, on_progress);
  if (is_terminal) std::fputs("\r\033[K", stderr);
  if (!result.ok()) {
    std::cerr << "synod-bench: " << result.status().message() << "\n";
    return 1;
  }
  std::cout << (settings.format == "json" ? ToJson(*result) : ToText(*result));
  if (!WriteFile(settings.json_path, ToJson(*result)) ||
      !WriteFile(settings.svg_path, ToSvg(LatencyPlot(*result)))) {
    return 1;
  }
  // A run with failed calls is not a valid measurement.
  return result->failures.empty() ? 0 : 2;
}

void AddExamples(Flags& flags) {
  flags.AddExample("Measure the maximum write throughput",
                   "--operation=put --value-bytes=1KiB --duration=30s");
  flags.AddExample("Measure the latency of a mixed load at a fixed rate",
                   "--operation=mixed --read-percent=90 --rate=5000 --svg=latency.svg");
  flags.AddExample(
      "Update and watch objects as Kubernetes does",
      "--operation=kubernetes --duration=10m --compact-interval=1m --report-interval=10s");
  flags.AddExample("Read the keys of an earlier run without writing anything",
                   "--operation=get --fill=false");
}

void DefineFlags(Flags& flags, Settings& settings) {
  LoadOptions& load = settings.load;
  flags.BeginGroup("Connections");
  flags.Add("endpoints=HOST:PORT,...", &settings.endpoints,
            "Comma-separated host:port list; connections are assigned round-robin");
  flags.Add("cacert=FILE", &load.tls.trusted_ca,
            "PEM file with the CA that signed the server certificates; enables TLS");
  flags.Add("cert=FILE", &load.tls.certificate, "PEM file with the client certificate");
  flags.Add("key=FILE", &load.tls.key, "PEM file with the private key for --cert");
  flags.Add("user=NAME:PASSWORD", &load.user, "Log in as this user");
  flags.Add("connections", &load.connections, "Total number of HTTP/2 connections");
  flags.Add("in-flight", &load.in_flight_per_connection,
            "Maximum number of concurrent calls per connection");
  flags.Add("threads", &load.threads, "Number of client threads");

  flags.BeginGroup("Workload");
  flags.Add("operation=MIX", &settings.operation,
            "put, get, serializable-get, range, txn, mixed (gets and puts), kubernetes, or a "
            "weighted list such as get=8,put=1,range=1. kubernetes makes compare-and-swap updates "
            "under bench/k8s/pods/ and defaults to --value-bytes=4KiB --in-flight=8");
  flags.Add("watchers", &load.watchers,
            "With --operation=kubernetes: number of connections that watch all keys with prev_kv "
            "and verify that no event is missing");
  flags.Add("compact-interval", &load.compaction_interval,
            "At this interval, compact all of the store's history that is older than one interval; "
            "0s disables compaction");
  flags.Add("read-percent", &settings.read_percent,
            "With --operation=mixed: percentage of calls that are linearizable gets");
  flags.Add("range-keys", &load.dataset.range_keys, "Number of keys per range request");
  flags.Add("txn-puts", &load.dataset.txn_puts, "Number of puts per transaction");
  flags.Add("rate", &settings.rate,
            "Target calls per second (open loop); 0 sends a new call whenever one completes "
            "(closed loop)");
  flags.Add("warmup", &load.warmup, "Warm-up time before the measurement");
  flags.Add("duration", &load.duration, "Duration of the measurement");

  flags.BeginGroup("Data");
  flags.Add("keys", &load.dataset.keys,
            "Number of distinct keys; each call picks its keys uniformly at random");
  flags.Add("first-key", &load.dataset.first_key, "Index of the first key");
  flags.Add("value-bytes", AsSize{&load.dataset.value_bytes}, "Size of each value");
  flags.Add("objects", &load.dataset.has_objects,
            "Write values that compress as Kubernetes objects do, instead of random bytes");
  flags.Add("seed", &load.seed, "Seed for the choice of operations and keys");
  flags.Add("fill", &load.preload_keys,
            "Write all --keys keys before the measurement, even for a read-only workload");

  flags.BeginGroup("Output");
  flags.AddChoice("write-out", &settings.format, {"simple", "text", "json"},
                  "Output format; also -w");
  flags.Add("json=FILE", &settings.json_path, "Write the results to this file as JSON");
  flags.Add("svg=FILE", &settings.svg_path,
            "Write an SVG plot of latency percentiles to this file");
  flags.Add("processes=PID,...", &settings.pid_list,
            "Comma-separated PIDs of local processes for which to report CPU time per call");
  flags.Add("disk=DIR", &load.disk_directory,
            "Report the bytes written to this directory's disk, excluding the fill; waits until "
            "--processes are idle, so that deferred work is included");
  flags.Add("report-interval", &settings.report_interval,
            "Also print the throughput and latency of each interval of this length; 0s prints only "
            "the final result");
}

int Main(int argc, char** argv) {
  DisableDeadlockDetection();
  Settings settings;
  ForeignSyntax syntax;
  syntax.aliases = {{"w", "write-out"}};
  Flags flags("synod-bench", "SYNOD_BENCH",
              "Load generator and benchmark for an etcd v3 KV service.", syntax);
  AddExamples(flags);
  DefineFlags(flags, settings);
  const auto outcome = flags.Parse(argc, argv, ProcessEnvironment());
  absl::Status status = outcome.status();
  if (status.ok() && *outcome == FlagsOutcome::kExit) return 0;
  if (status.ok()) status = ResolveSettings(flags, settings);
  if (!status.ok()) {
    std::cerr << "synod-bench: " << status.message() << "\n";
    return 1;
  }
  if (*outcome == FlagsOutcome::kCheckConfig) {
    std::cout << "OK\n";
    return 0;
  }
  return Run(settings);
}

}  // namespace
}  // namespace synod::bench

int main(int argc, char** argv) {
  return synod::bench::Main(argc, argv);
}
