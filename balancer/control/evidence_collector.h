// Converts the balancer's knowledge of its backends into the input of diagnosis::Diagnose(), and
// tracks how long each backend has been in its state.
//
// Not thread-safe.
#ifndef SYNOD_BALANCER_CONTROL_EVIDENCE_COLLECTOR_H_
#define SYNOD_BALANCER_CONTROL_EVIDENCE_COLLECTOR_H_

#include <map>
#include <string>

#include "balancer/control/core/observed.h"
#include "balancer/view/view.h"
#include "common/base/monotonic_time.h"
#include "common/diagnosis/evidence.h"

namespace synod::balancer {

class EvidenceCollector {
 public:
  // Returns the evidence for `view`. Call this for every View, because it measures how long each
  // backend has been in its state.
  diagnosis::Evidence Update(const View& view, const ObservedBackends& observed, MonotonicTime now);

 private:
  struct Record {
    diagnosis::Observation::State state;
    MonotonicTime start_time;
  };

  std::map<std::string, Record> records_;  // Keyed by address.
};

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_CONTROL_EVIDENCE_COLLECTOR_H_
