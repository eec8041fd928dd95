// Reads the values on which a transaction depends before it is proposed.
//
// A command must never guess a lost value, so a comparison that needs one stops the applier until
// a peer supplies a copy or a new state. The proposer therefore evaluates the value comparisons and
// puts their outcomes into the command. Replicas read only the values that were written since.
//
// Thread safety: stateless.
#ifndef SYNOD_SERVICES_STORE_KV_CHECK_VALUES_H_
#define SYNOD_SERVICES_STORE_KV_CHECK_VALUES_H_

#include "services/store/kv/read/compares.h"
#include "services/store/kv/read_view.h"

namespace synod::kv {

// Returns CommandHeader::value_checks. Fails with kCancelled, or with a storage error if a value is
// lost. The transaction must then not be proposed.
ReadResult<ValueChecks> CheckValues(const ReadView& view, const ValueDependencies& dependencies,
                                    ReadLimits limits);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_STORE_KV_CHECK_VALUES_H_
