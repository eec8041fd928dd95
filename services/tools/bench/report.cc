#include "services/tools/bench/report.h"

#include <cmath>
#include <nlohmann/json.hpp>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_format.h"

namespace synod::bench {
namespace {

struct Percentile {
  double quantile;
  const char* label;     // Label in text output.
  const char* json_key;  // Key in JSON output.
};
constexpr Percentile kPercentiles[] = {{0.5, "p50", "p50_ms"},
                                       {0.9, "p90", "p90_ms"},
                                       {0.99, "p99", "p99_ms"},
                                       {0.999, "p99.9", "p999_ms"},
                                       {0.9999, "p99.99", "p9999_ms"}};

double Milliseconds(absl::Duration duration) {
  return absl::ToDoubleMilliseconds(duration);
}

void AppendLatency(absl::string_view name, const Histogram& latency, std::string* text) {
  absl::StrAppendFormat(text, "%-9s mean %.3f", name, Milliseconds(latency.Mean()));
  for (const Percentile& percentile : kPercentiles) {
    absl::StrAppendFormat(text, "  %s %.3f", percentile.label,
                          Milliseconds(latency.Percentile(percentile.quantile)));
  }
  absl::StrAppendFormat(text, "  max %.3f ms\n", Milliseconds(latency.Max()));
}

nlohmann::json LatencyJson(const Histogram& latency) {
  nlohmann::json json{{"calls", latency.count()},
                      {"mean_ms", Milliseconds(latency.Mean())},
                      {"max_ms", Milliseconds(latency.Max())}};
  for (const Percentile& percentile : kPercentiles) {
    json[percentile.json_key] = Milliseconds(latency.Percentile(percentile.quantile));
  }
  return json;
}

// Returns the name and histogram of each operation that has samples.
std::vector<std::pair<std::string, const Histogram*>> LatencyByOperation(const LoadResult& result) {
  std::vector<std::pair<std::string, const Histogram*>> operations;
  for (size_t i = 0; i < kOperationCount; ++i) {
    if (result.latency_by_operation[i].count() == 0) continue;
    operations.emplace_back(NameOf(static_cast<Operation>(i)), &result.latency_by_operation[i]);
  }
  return operations;
}

}  // namespace

std::string ToText(const LoadResult& result) {
  std::string text = absl::StrFormat("calls/s   %.0f\ncalls     %d\n", result.CallsPerSecond(),
                                     result.latency.count());
  AppendLatency("latency", result.latency, &text);
  const auto operations = LatencyByOperation(result);
  if (operations.size() > 1) {
    for (const auto& [name, latency] : operations) AppendLatency(name, *latency, &text);
  }
  for (const auto& [pid, time] : result.cpu_time_per_call) {
    absl::StrAppendFormat(&text, "cpu       %.1f us per call in process %d\n",
                          absl::ToDoubleMicroseconds(time), pid);
  }
  if (const auto& kubernetes = result.kubernetes) {
    absl::StrAppendFormat(
        &text, "conflicts %d\nevents    %d, the last one %.0f ms after the load\n",
        kubernetes->conflicts, kubernetes->events, Milliseconds(kubernetes->watch_lag));
  }
  if (result.compactions > 0) absl::StrAppend(&text, "compacted ", result.compactions, " times\n");
  if (const auto& disk = result.disk) {
    absl::StrAppendFormat(&text,
                          "disk      %d bytes written for %d bytes put, idle after %.0f ms\n",
                          disk->written_bytes, disk->put_bytes, Milliseconds(disk->settle_time));
  }
  if (result.skipped_calls > 0) {
    absl::StrAppendFormat(&text,
                          "skipped   %d scheduled calls never started; raise --connections or "
                          "lower --rate\n",
                          result.skipped_calls);
  }
  for (const auto& [failure, count] : result.failures) {
    absl::StrAppendFormat(&text, "failed    %d x %s\n", count, failure);
  }
  return text;
}

std::string ToJson(const LoadResult& result) {
  nlohmann::json json = LatencyJson(result.latency);
  json["calls_per_second"] = result.CallsPerSecond();
  json["not_started"] = result.skipped_calls;
  json["failures"] = result.failures;
  json["curve"] = LatencyCurve(result.latency);
  for (const auto& [name, latency] : LatencyByOperation(result))
    json["operations"][name] = LatencyJson(*latency);
  for (const auto& [pid, time] : result.cpu_time_per_call) {
    json["cpu_us_per_call"][absl::StrCat(pid)] = absl::ToDoubleMicroseconds(time);
  }
  if (const auto& kubernetes = result.kubernetes) {
    json["conflicts"] = kubernetes->conflicts;
    json["events"] = kubernetes->events;
    json["watch_lag_ms"] = Milliseconds(kubernetes->watch_lag);
  }
  json["compactions"] = result.compactions;
  if (const auto& disk = result.disk) {
    json["disk_bytes"] = disk->written_bytes;
    json["put_bytes"] = disk->put_bytes;
    json["settle_ms"] = Milliseconds(disk->settle_time);
  }
  // Replace invalid UTF-8 instead of throwing, because the failures contain text from the server.
  return json.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace) + "\n";
}

std::string ToText(const Progress& progress) {
  return absl::StrFormat("%7.1f s %.0f calls/s  p99 %.3f  max %.3f ms  %d failed\n",
                         absl::ToDoubleSeconds(progress.elapsed), progress.CallsPerSecond(),
                         Milliseconds(progress.latency.Percentile(0.99)),
                         Milliseconds(progress.latency.Max()), progress.failures);
}

std::string ToJson(const Progress& progress) {
  nlohmann::json json = LatencyJson(progress.latency);
  json["elapsed_seconds"] = absl::ToDoubleSeconds(progress.elapsed);
  json["calls_per_second"] = progress.CallsPerSecond();
  json["failed_calls"] = progress.failures;
  return absl::StrCat(json.dump(), "\n");
}

Plot LatencyPlot(const LoadResult& result) {
  Plot plot{.title = absl::StrFormat("Latency at %.0f calls per second", result.CallsPerSecond()),
            .x = {"percentile", Scale::kPercentile},
            .y = {"milliseconds", Scale::kLogarithmic},
            .series = {}};
  for (const auto& [name, latency] : LatencyByOperation(result)) {
    plot.series.push_back({name, LatencyCurve(*latency)});
  }
  return plot;
}

std::vector<std::pair<double, double>> LatencyCurve(const Histogram& latency) {
  std::vector<std::pair<double, double>> curve;
  constexpr double kPointsPerDecade = 8;
  for (int i = 0;; ++i) {
    const double tail_fraction = std::pow(10, -i / kPointsPerDecade);
    if (tail_fraction * static_cast<double>(latency.count()) < 1) return curve;
    curve.emplace_back(1 - tail_fraction, Milliseconds(latency.Percentile(1 - tail_fraction)));
  }
}

}  // namespace synod::bench
