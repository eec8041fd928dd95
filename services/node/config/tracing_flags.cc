#include "services/node/config/tracing_flags.h"

#include <utility>

#include "absl/strings/str_cat.h"
#include "common/base/escaping.h"
#include "services/node/config/flag_error.h"

namespace synod::node {

void NodeTracingFlags::AddTo(Flags& flags) {
  own.AddTo(flags);
  flags.Add("enable-distributed-tracing", &is_enabled,
            "For etcd configurations; enables tracing with the next four flags");
  flags.Add("distributed-tracing-address=HOST:PORT", &address,
            "Replaces the default of --otlp-endpoint");
  flags.Add("distributed-tracing-sampling-rate", &samples_per_million,
            "Replaces the default of --trace-ratio, in calls per million");
  flags.Add("distributed-tracing-service-name=NAME", &service_name,
            "Value of service.name in the spans");
  flags.Add("distributed-tracing-instance-id=NAME", &instance_id,
            "Value of service.instance.id in the spans (default: --name)");
}

absl::StatusOr<std::optional<tracing::TracingOptions>> NodeTracingFlags::Parse(
    const Flags::Values& environment, const std::string& member_name,
    std::vector<std::string>& warnings) const {
  constexpr int kMillion = 1'000'000;
  tracing::TracingFlags flags = own;
  tracing::Attributes resource = {{tracing::kServiceNameKey, "synod-node"},
                                  {tracing::kInstanceIdKey, member_name}};
  if (is_enabled) {
    if (samples_per_million < 0 || samples_per_million > kMillion)
      return FlagError("distributed-tracing-sampling-rate", "must be from 0 to 1000000");
    if (flags.endpoint.empty()) flags.endpoint = address;
    if (flags.ratio.empty()) flags.ratio = absl::StrCat(samples_per_million, "e-6");
    if (!service_name.empty()) resource[tracing::kServiceNameKey] = EscapeForDisplay(service_name);
    if (!instance_id.empty()) resource[tracing::kInstanceIdKey] = EscapeForDisplay(instance_id);
  }
  return flags.Parse(environment, std::move(resource), warnings);
}

}  // namespace synod::node
