// Assembles a call to a generic pool, whose methods the balancer does not know.
#ifndef SYNOD_BALANCER_PROXY_GENERIC_CALL_H_
#define SYNOD_BALANCER_PROXY_GENERIC_CALL_H_

#include <memory>

#include "balancer/proxy/call.h"

namespace synod::balancer {

std::unique_ptr<Call> MakeGenericCall(Call::Args&& args);

// Gives `call` a PlainRelay, which also listens to its backend.
void UsePlainRelay(Call& call);

}  // namespace synod::balancer

#endif  // SYNOD_BALANCER_PROXY_GENERIC_CALL_H_
