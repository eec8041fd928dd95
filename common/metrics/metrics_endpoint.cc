#include "common/metrics/metrics_endpoint.h"

#include <prometheus/text_serializer.h>
#include <sys/resource.h>
#include <unistd.h>

#include <ctime>
#include <filesystem>
#include <fstream>
#include <optional>
#include <system_error>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_split.h"
#include "absl/time/clock.h"
#include "common/base/version.h"
#include "common/log/limits.h"
#include "common/metrics/instruments.h"

namespace synod {
namespace {

std::vector<prometheus::MetricFamily> MakeExpiryGauges(const CertificateMonitor& monitor) {
  prometheus::MetricFamily timestamps = GaugeFamily(
      "synod_certificate_expiry_timestamp_seconds",
      "Earliest certificate expiry in the file given by each TLS flag, as a Unix timestamp");
  prometheus::MetricFamily expiring = GaugeFamily(
      "synod_certificate_expiring",
      "1 if less than 30 days and less than a quarter of the certificate's lifetime remain");
  for (const CertificateExpiry& expiry : monitor.expiries()) {
    const MetricLabels labels = {{"flag", expiry.flag}};
    AddSample(timestamps, labels, static_cast<double>(absl::ToUnixSeconds(expiry.not_after)));
    AddSample(expiring, labels, expiry.StateAt(absl::Now()) != CertificateExpiry::State::kValid);
  }
  return {std::move(timestamps), std::move(expiring)};
}

struct ProcessStat {
  double start_ticks = 0;  // Since boot.
  double virtual_bytes = 0;
  double resident_pages = 0;
};

std::optional<ProcessStat> ReadProcessStat() {
  std::string line;
  std::getline(std::ifstream("/proc/self/stat"), line);
  // Field 2 in proc(5) is the program name in parentheses, which may contain spaces.
  const size_t name_end = line.rfind(')');
  if (name_end == std::string::npos) return std::nullopt;
  const std::vector<std::string> fields = absl::StrSplit(line.substr(name_end), ' ');
  const auto parse = [&](size_t number, double& value) {
    return number - 2 < fields.size() && absl::SimpleAtod(fields[number - 2], &value);
  };
  ProcessStat stat;
  const bool parsed = parse(22, stat.start_ticks) && parse(23, stat.virtual_bytes) &&
                      parse(24, stat.resident_pages);
  return parsed ? std::optional(stat) : std::nullopt;
}

// Computed once, because queries interpret any change of a start time as a restart.
absl::Time BootTime() {
  static const absl::Time boot_time = [] {
    timespec uptime{};
    clock_gettime(CLOCK_BOOTTIME, &uptime);
    return absl::Now() - absl::DurationFromTimespec(uptime);
  }();
  return boot_time;
}

std::optional<int> CountOpenDescriptors() {
  std::error_code error;
  int count = -1;  // Excludes the descriptor that reads the directory.
  for (std::filesystem::directory_iterator entry("/proc/self/fd", error), end;
       !error && entry != end; entry.increment(error)) {
    ++count;
  }
  return error ? std::nullopt : std::optional(count);
}

}  // namespace

HttpResponse MakeMetricsResponse(const std::vector<prometheus::MetricFamily>& metrics) {
  return {200, "text/plain; version=0.0.4; charset=utf-8",
          prometheus::TextSerializer().Serialize(metrics)};
}

prometheus::MetricFamily BuildInfoMetric(const char* name) {
  auto family = GaugeFamily(name, "Always 1; the labels identify the running build");
  AddSample(family, {{"release", BuildRelease()}, {"commit", BuildCommit()}}, 1);
  return family;
}

std::map<std::string, HttpHandler> WithCertificateEndpoints(
    std::map<std::string, HttpHandler> handlers, const CertificateMonitor* monitor) {
  handlers["/certificates"] = [monitor](const HttpQuery&) {
    return HttpResponse{.body = FormatExpiries(monitor->expiries())};
  };
  HttpHandler& metrics = handlers["/metrics"];
  metrics = [base_handler = std::move(metrics), monitor](const HttpQuery& query) {
    HttpResponse response = base_handler(query);
    response.body += MakeMetricsResponse(MakeExpiryGauges(*monitor)).body;
    return response;
  };
  return handlers;
}

absl::Duration ProcessCpuTime() {
  rusage usage{};
  getrusage(RUSAGE_SELF, &usage);
  return absl::DurationFromTimeval(usage.ru_utime) + absl::DurationFromTimeval(usage.ru_stime);
}

void AppendProcessMetrics(std::vector<prometheus::MetricFamily>& families) {
  const auto add = [&](const prometheus::MetricFamily& family, double value) {
    AddSample(families.emplace_back(family), {}, value);
  };
  add(CounterFamily("process_cpu_seconds_total", "Total user and system CPU time in seconds"),
      absl::ToDoubleSeconds(ProcessCpuTime()));
  if (const std::optional<ProcessStat> stat = ReadProcessStat()) {
    add(GaugeFamily("process_resident_memory_bytes", "Resident memory size in bytes"),
        stat->resident_pages * static_cast<double>(sysconf(_SC_PAGESIZE)));
    add(GaugeFamily("process_virtual_memory_bytes", "Virtual memory size in bytes"),
        stat->virtual_bytes);
    add(GaugeFamily("process_start_time_seconds", "Unix time at which the process started"),
        absl::ToDoubleSeconds(BootTime() - absl::UnixEpoch()) +
            stat->start_ticks / static_cast<double>(sysconf(_SC_CLK_TCK)));
  }
  if (const std::optional<int> count = CountOpenDescriptors()) {
    add(GaugeFamily("process_open_fds", "Number of open file descriptors"), *count);
  }
  if (rlimit limit{}; getrlimit(RLIMIT_NOFILE, &limit) == 0) {
    add(GaugeFamily("process_max_fds", "Limit on the number of open file descriptors"),
        static_cast<double>(limit.rlim_cur));
  }
}

prometheus::MetricFamily LimitMetric(const char* name, absl::Span<const uint64_t> counts) {
  prometheus::MetricFamily family =
      CounterFamily(name, "Number of times that a limit or timeout has acted");
  for (size_t i = 0; i < counts.size(); ++i)
    AddSample(family, {{"limit", kLimits[i].name}}, static_cast<double>(counts[i]));
  return family;
}

}  // namespace synod
