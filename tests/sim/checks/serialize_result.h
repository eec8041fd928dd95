// Serializes the client-visible fields of results, so that results can be compared byte by byte.
// The simulator's checkers use these bytes to compare replicas with each other and with the
// reference model.
//
// All functions are stateless.
#ifndef SYNOD_TESTS_SIM_CHECKS_SERIALIZE_RESULT_H_
#define SYNOD_TESTS_SIM_CHECKS_SERIALIZE_RESULT_H_

#include <string>

#include "services/store/kv/model/types.h"

namespace synod::sim {

std::string SerializeForComparison(const kv::Result& result);
std::string SerializeForComparison(const kv::RangeResponse& response);

}  // namespace synod::sim

#endif  // SYNOD_TESTS_SIM_CHECKS_SERIALIZE_RESULT_H_
