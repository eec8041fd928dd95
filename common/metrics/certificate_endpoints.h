// Publishes the expiration times of a process's certificates on its HTTP endpoints.
#ifndef SYNOD_COMMON_METRICS_CERTIFICATE_ENDPOINTS_H_
#define SYNOD_COMMON_METRICS_CERTIFICATE_ENDPOINTS_H_

#include <map>
#include <string>

#include "common/http/server/endpoints.h"
#include "common/tls/certificates.h"

namespace synod {

// Returns `handlers` with two additions: the /certificates endpoint, which `synodctl doctor` reads,
// and the synod_certificate_* gauges in /metrics. `monitor` must outlive the handlers.
std::map<std::string, HttpHandler> WithCertificateEndpoints(
    std::map<std::string, HttpHandler> handlers, const CertificateMonitor* monitor);

}  // namespace synod

#endif  // SYNOD_COMMON_METRICS_CERTIFICATE_ENDPOINTS_H_
