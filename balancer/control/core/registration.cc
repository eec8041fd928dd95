#include "balancer/control/core/registration.h"

#include <nlohmann/json.hpp>
#include <utility>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/strip.h"
#include "common/base/parse.h"
#include "common/config/config_file.h"
#include "common/net/url.h"

namespace synod::balancer {
namespace {

constexpr size_t kMaxZoneBytes = 255;
// The weights that the clients of these frameworks assume for a server that has none.
constexpr uint32_t kKratosDefaultWeight = 100;
constexpr uint32_t kKitexDefaultWeight = 10;

// Ignores the case of `key`, as Go's decoder does. Returns null if the value is missing or null.
const nlohmann::json* FindRegistrationField(const nlohmann::json& object, absl::string_view key) {
  if (!object.is_object()) return nullptr;
  for (auto field = object.begin(); field != object.end(); ++field) {
    if (absl::EqualsIgnoreCase(field.key(), key) && !field->is_null()) return &*field;
  }
  return nullptr;
}

// Many libraries can write only strings as metadata.
std::string ScalarText(const nlohmann::json& value) {
  return value.is_string() ? value.get<std::string>() : value.dump();
}

// Collects the valid fields of one value, and its first error.
class RegistrationReader {
 public:
  explicit RegistrationReader(bool uses_tls) : uses_tls_(uses_tls) {}

  void Read(absl::string_view text) {
    if (!absl::StrContains(text, '{')) return Add(text, "the value", {});
    const absl::StatusOr<nlohmann::json> object = ParseJsonDocument(text);
    if (!object.ok()) return error_.Update(object.status());

    if (const nlohmann::json* const address = FindRegistrationField(*object, "addr")) {
      Fields fields;
      ReadMetadata(*object, "Metadata", fields);
      return Add(ScalarText(*address), "Addr", fields);
    }
    // go-micro also has "endpoints", which describe its methods.
    if (const nlohmann::json* const nodes = FindRegistrationField(*object, "nodes"))
      return ReadGoMicro(*object, *nodes);
    if (const nlohmann::json* const address = FindRegistrationField(*object, "address"))
      return ReadKitex(*object, *address);
    if (const nlohmann::json* const endpoints = FindRegistrationField(*object, "endpoints"))
      return ReadKratos(*object, *endpoints);
    Reject(R"(the value must be host:port, or have "Addr", "address", "endpoints" or "nodes")");
  }

  Registration Result(const DiscoveredBackends& previous) const {
    Registration result{.error = error_};
    if (has_invalid_address_ || backends_.empty()) result.backends = previous;
    for (const auto& [address, fields] : backends_) {
      const auto found = previous.find(address);
      BackendAttributes& attributes = result.backends[address];
      if (!error_.ok() && found != previous.end()) attributes = found->second;
      if (fields.weight) attributes.weight = fields.weight;
      if (fields.zone) attributes.zone = *fields.zone;
      if (fields.is_draining) attributes.is_draining = *fields.is_draining;
      attributes.default_weight = fields.default_weight;
    }
    return result;
  }

 private:
  struct Fields {
    std::optional<uint32_t> weight = {};
    std::optional<std::string> zone = {};
    std::optional<bool> is_draining = {};
    uint32_t default_weight = 1;
  };

  void Reject(absl::string_view message) { error_.Update(absl::InvalidArgumentError(message)); }

  void Add(absl::string_view text, absl::string_view name, const Fields& fields) {
    const absl::StatusOr<HostPort> address = ParseHostPort(text);
    if (address.ok() && address->port != 0) {
      backends_[address->ToString()] = fields;
      return;
    }
    has_invalid_address_ = true;
    Reject(absl::StrCat(name, " must be host:port"));
  }

  void ReadWeight(const nlohmann::json& field, absl::string_view name, Fields& fields) {
    const absl::StatusOr<int64_t> weight = ParseInteger(ScalarText(field), 0, kMaxWeight);
    if (!weight.ok())
      return Reject(absl::StrCat(name, " must be an integer from 0 to ", kMaxWeight));
    fields.weight = static_cast<uint32_t>(*weight);
  }

  void ReadZone(const nlohmann::json& field, absl::string_view name, Fields& fields) {
    std::string zone = ScalarText(field);
    if (!field.is_primitive() || zone.size() > kMaxZoneBytes ||
        !std::ranges::all_of(zone, absl::ascii_isprint)) {
      return Reject(absl::StrCat(name, " must be a name of at most ", kMaxZoneBytes,
                                 " printable ASCII characters"));
    }
    fields.zone = std::move(zone);
  }

  void ReadMetadata(const nlohmann::json& object, const std::string& key, Fields& fields) {
    const nlohmann::json* const metadata = FindRegistrationField(object, key);
    if (metadata == nullptr) return;
    if (const nlohmann::json* const field = FindRegistrationField(*metadata, "weight"))
      ReadWeight(*field, key + ".weight", fields);
    if (const nlohmann::json* const field = FindRegistrationField(*metadata, "zone"))
      ReadZone(*field, key + ".zone", fields);
    if (const nlohmann::json* const field = FindRegistrationField(*metadata, "drain")) {
      const absl::StatusOr<bool> drain = ParseBool(ScalarText(*field));
      if (!drain.ok()) return Reject(key + ".drain must be true or false");
      fields.is_draining = *drain;
    }
  }

  void ReadGoMicro(const nlohmann::json& service, const nlohmann::json& nodes) {
    if (!nodes.is_array() || nodes.empty()) return Reject("nodes must be a list of servers");
    Fields shared_fields;
    ReadMetadata(service, "metadata", shared_fields);
    for (const nlohmann::json& node : nodes) {
      const nlohmann::json* const metadata = FindRegistrationField(node, "metadata");
      const nlohmann::json* const protocol =
          metadata == nullptr ? nullptr : FindRegistrationField(*metadata, "protocol");
      if (protocol != nullptr && ScalarText(*protocol) != "grpc") continue;

      Fields fields = shared_fields;
      ReadMetadata(node, "metadata", fields);
      const nlohmann::json* const address = FindRegistrationField(node, "address");
      Add(address == nullptr ? "" : ScalarText(*address), "nodes.address", fields);
    }
    if (backends_.empty()) Reject("no node has the protocol grpc; use go-micro's gRPC server");
  }

  void ReadKitex(const nlohmann::json& instance, const nlohmann::json& address) {
    Fields fields{.default_weight = kKitexDefaultWeight};
    // Kitex writes 0 for a weight that was not set, and its clients ignore a negative one.
    const nlohmann::json* const weight = FindRegistrationField(instance, "weight");
    if (weight != nullptr && !(weight->is_number_integer() && *weight <= 0))
      ReadWeight(*weight, "weight", fields);
    ReadMetadata(instance, "tags", fields);
    Add(ScalarText(address), "address", fields);
  }

  // An instance is one server, even if it has several endpoints.
  void ReadKratos(const nlohmann::json& instance, const nlohmann::json& endpoints) {
    if (!endpoints.is_array()) return Reject("endpoints must be a list of URLs");
    std::optional<std::string> address;
    for (const nlohmann::json& endpoint : endpoints) {
      const std::string text = ScalarText(endpoint);
      absl::string_view url = text;
      const bool has_tls_scheme = absl::ConsumePrefix(&url, "grpcs://");
      if (!has_tls_scheme && !absl::ConsumePrefix(&url, "grpc://")) continue;

      // Older releases of Kratos mark TLS in the query. A sidecar may add or remove TLS, so an
      // endpoint of the other kind is better than none.
      const bool matches = (has_tls_scheme || absl::StrContains(url, "isSecure=true")) == uses_tls_;
      if (matches || !address) address = std::string(url.substr(0, url.find_first_of("/?")));
      if (matches) break;
    }
    if (!address) return Reject("endpoints has no URL that starts with grpc:// or grpcs://");

    Fields fields{.default_weight = kKratosDefaultWeight};
    ReadMetadata(instance, "metadata", fields);
    Add(*address, "the address in endpoints", fields);
  }

  const bool uses_tls_;
  std::map<std::string, Fields> backends_;
  bool has_invalid_address_ = false;
  absl::Status error_;
};

}  // namespace

Registration ParseRegistration(absl::string_view value, const DiscoveredBackends& previous,
                               bool uses_tls) {
  RegistrationReader reader(uses_tls);
  reader.Read(absl::StripAsciiWhitespace(value));
  return reader.Result(previous);
}

}  // namespace synod::balancer
