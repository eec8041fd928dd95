// Sends spans to an OpenTelemetry collector, in batches and from a thread of its own.
//
// Export() never waits for the collector. If the collector is down or too slow, the queue fills,
// and further spans are dropped. The log has one line when such trouble begins, and one when it has
// ended.
//
// Source: https://opentelemetry.io/docs/specs/otlp/#otlpgrpc.
// Thread-safe.
#ifndef SYNOD_COMMON_TRACING_EXPORTER_H_
#define SYNOD_COMMON_TRACING_EXPORTER_H_

#include <cstddef>
#include <cstdint>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <thread>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/status/statusor.h"
#include "absl/synchronization/mutex.h"
#include "common/grpc/client_channel.h"
#include "common/log/logger.h"
#include "common/net/event_loop.h"
#include "common/tls/tls_context.h"
#include "common/tracing/span.h"
#include "common/tracing/tracing_options.h"

namespace synod::tracing {

class Exporter {
 public:
  // `tls` is null unless the endpoint is https. `clock` and `log` must outlive the exporter.
  Exporter(ExportOptions options, std::shared_ptr<TlsContext> tls, const Clock* clock, Logger* log);
  Exporter(const Exporter&) = delete;
  Exporter& operator=(const Exporter&) = delete;
  // Spends at most a second on sending the queued spans.
  ~Exporter();

  // Queues all of `spans` or none.
  void Export(std::vector<Span> spans);

 private:
  struct Batch {
    std::string frame;
    size_t span_count;
  };

  void OnInterval();
  // Sends the next batch, unless one is on its way or fewer than `min_spans` are waiting.
  void Send(size_t min_spans);
  std::optional<Batch> TakeBatch(size_t min_spans);
  void OnResponse(const absl::StatusOr<std::string>& response);
  void ReportTrouble(absl::string_view error, uint64_t lost_spans);
  void Stop();

  const ExportOptions options_;
  const std::shared_ptr<TlsContext> tls_;
  const Clock* const clock_;
  Logger* const log_;

  absl::Mutex mutex_;
  std::deque<Span> queue_ ABSL_GUARDED_BY(mutex_);
  uint64_t overflowed_spans_ ABSL_GUARDED_BY(mutex_) = 0;  // Since the last OnInterval().

  // These fields belong to the loop.
  EventLoop loop_;
  GrpcChannel channel_;
  std::optional<Batch> batch_;  // On its way, or waiting for another attempt.
  bool is_sending_ = false;
  bool is_stopping_ = false;
  std::optional<MonotonicTime> trouble_time_;  // The last occurrence, until the trouble has ended.
  uint64_t lost_spans_ = 0;                    // Since the trouble began.

  std::thread thread_;
};

}  // namespace synod::tracing

#endif  // SYNOD_COMMON_TRACING_EXPORTER_H_
