// Inspects certificate files to find out when they expire and whether a CA issued them.
//
// Thread safety: all functions and CertificateMonitor are thread-safe.
#ifndef SYNOD_COMMON_TLS_CERTIFICATES_H_
#define SYNOD_COMMON_TLS_CERTIFICATES_H_

#include <cstdint>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "absl/base/thread_annotations.h"
#include "absl/status/status.h"
#include "absl/strings/string_view.h"
#include "absl/synchronization/mutex.h"
#include "absl/time/time.h"
#include "common/base/clock.h"
#include "common/log/logger.h"
#include "common/tls/tls_context.h"
#include "common/tls/tls_files.h"

namespace synod {

// Returns whether any certificate in the PEM file `path` also appears in the CA file `ca_path` or
// was issued by a CA in that file.
bool IsIssuedBy(const std::string& path, const std::string& ca_path);

// The validity period of the earliest-expiring certificate in a file.
struct CertificateExpiry {
  enum class State : uint8_t { kValid, kExpiresSoon, kExpired };

  // Returns the start of the state kExpiresSoon, which lasts for 30 days or a quarter of the
  // certificate's lifetime, whichever is shorter. Without the second limit, a short-lived
  // certificate would always be reported as expiring soon.
  absl::Time WarningTime() const;
  State StateAt(absl::Time now) const;
  // Returns a message such as "the certificate in --cert-file expired at 2025-01-31T12:00:00Z;
  // replace the file".
  std::string Describe(absl::Time now) const;

  bool operator==(const CertificateExpiry&) const = default;

  std::string flag;  // Flag that names the file, without leading dashes, e.g. "peer-cert-file".
  absl::Time not_before;
  absl::Time not_after;
};

// These functions format and parse the response body of the /certificates endpoint. The body has
// one line per file, of the form "FLAG NOT_BEFORE NOT_AFTER", with times in RFC 3339 format.
// ParseExpiries() skips malformed lines.
std::string FormatExpiries(const std::vector<CertificateExpiry>& expiries);
std::vector<CertificateExpiry> ParseExpiries(absl::string_view text);

// The TLS files given by the flags that share a prefix.
struct TlsFlagGroup {
  std::string prefix;  // "peer-" for --peer-cert-file and --peer-trusted-ca-file.
  TlsFiles files;
};

// Implements the expiry checks of --check-config. Returns InvalidArgument if the process's own
// certificate has expired. Adds a line to `warnings` for each certificate that expires soon. An
// expired CA certificate causes only a warning, because its file may hold other CAs that are still
// valid.
absl::Status CheckExpiries(const std::vector<TlsFlagGroup>& groups, absl::Time now,
                           std::vector<std::string>& warnings);

// Receives a context that has been loaded from `files`. See CertificateMonitor::Track().
using TlsContextObserver =
    std::function<void(const TlsFiles& files, const std::shared_ptr<TlsContext>& context)>;

// Tracks the expiry of the certificates that a process uses. These are the certificates that its
// contexts have loaded, which differ from the files while a reload fails.
class CertificateMonitor {
 public:
  static constexpr absl::Duration kPollInterval = absl::Seconds(2);

  // Calls Poll() once. `clock` and `logger` must outlive the monitor.
  CertificateMonitor(std::vector<TlsFlagGroup> groups, const Clock* clock, Logger* logger);

  // Replaces the files that are tracked, and calls Poll().
  void SetGroups(std::vector<TlsFlagGroup> groups);

  // Reports the certificates of `context` in place of those in `files` for as long as the context
  // exists. `context` may be null.
  void Track(const TlsFiles& files, const std::shared_ptr<TlsContext>& context);

  // Lets the contexts reload their files, and reads the files that no context uses. If a
  // certificate has expired or is about to expire, logs a message at once and repeats it hourly.
  // Call this every kPollInterval.
  void Poll();

  // Returns the validity periods as of the last Poll().
  std::vector<CertificateExpiry> expiries() const;

 private:
  struct TrackedContext {
    TlsFiles files;
    std::weak_ptr<TlsContext> context;
  };

  const Clock* const clock_;
  Logger* const logger_;
  mutable absl::Mutex mutex_;
  std::vector<TlsFlagGroup> groups_ ABSL_GUARDED_BY(mutex_);
  std::vector<TrackedContext> contexts_ ABSL_GUARDED_BY(mutex_);
  std::vector<CertificateExpiry> expiries_ ABSL_GUARDED_BY(mutex_);
  // The messages logged since log_interval_start_.
  std::vector<std::string> logged_messages_ ABSL_GUARDED_BY(mutex_);
  MonotonicTime log_interval_start_ ABSL_GUARDED_BY(mutex_);
};

}  // namespace synod

#endif  // SYNOD_COMMON_TLS_CERTIFICATES_H_
