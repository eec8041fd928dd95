#include "services/node/config/etcd_flags.h"

#include <map>
#include <utility>

#include "absl/strings/ascii.h"
#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "services/node/config/etcd_flag_table.h"

namespace synod::node {
namespace {

using Support = EtcdFlag::Support;
using GateSettings = std::map<absl::string_view, Flags::Setting>;  // Keyed by the gate's name.

// Returns the gate that `flag` stands for, or null if `flag` is not an alias of a gate.
const EtcdFlag* AliasedGate(const EtcdFlag& flag) {
  const EtcdFlag* const target =
      flag.support == Support::kAlias ? FindEtcdFlag(flag.note) : nullptr;
  return target != nullptr && target->is_gate() ? target : nullptr;
}

// Rewrites the value of a boolean setting as "true" or "false".
absl::Status NormalizeBool(Flags::Setting& setting) {
  bool value = false;
  if (const absl::Status status = SetFlagValue(setting.value, {}, &value); !status.ok()) {
    return absl::InvalidArgumentError(absl::StrCat(
        setting.source, ": \"", absl::CHexEscape(setting.value), "\" ", status.message()));
  }
  setting.value = FlagValueText(&value);
  return absl::OkStatus();
}

absl::Status CheckSetting(const EtcdFlag& flag, Flags::Setting setting,
                          std::vector<std::string>& warnings) {
  if (flag.support == Support::kImplemented || setting.value.empty()) return absl::OkStatus();
  if (flag.is_switch()) {
    // A flag without an effect needs no valid value. It then causes the warning below.
    const absl::Status status = NormalizeBool(setting);
    if (!status.ok() && flag.support == Support::kRejected) return status;
  }
  if (setting.value == flag.matching_value) return absl::OkStatus();
  if (flag.support == Support::kRejected) {
    return absl::InvalidArgumentError(
        absl::StrCat(setting.source, " is not supported: ", flag.note));
  }
  warnings.push_back(absl::StrCat(setting.source, " has no effect: ", flag.note));
  return absl::OkStatus();
}

absl::Status UnknownGateError(const Flags::Setting& list, absl::string_view name) {
  std::vector<absl::string_view> allowed;
  for (const EtcdFlag& flag : EtcdFlagTable()) {
    if (flag.is_gate()) allowed.push_back(flag.name);
  }
  return absl::InvalidArgumentError(absl::StrCat(list.source, ": unknown feature gate \"",
                                                 absl::CHexEscape(name),
                                                 "\"; allowed: ", absl::StrJoin(allowed, ", ")));
}

// Parses a list of the form Name=true,Name=false.
absl::Status ParseGateList(const Flags::Setting& list, GateSettings& gates) {
  for (const absl::string_view item : absl::StrSplit(list.value, ',', absl::SkipWhitespace())) {
    const std::pair<absl::string_view, absl::string_view> parts =
        absl::StrSplit(item, absl::MaxSplits('=', 1));
    const absl::string_view name = absl::StripAsciiWhitespace(parts.first);
    const EtcdFlag* const gate = FindEtcdFlag(name);
    if (gate == nullptr || !gate->is_gate()) return UnknownGateError(list, name);
    Flags::Setting setting{std::string(absl::StripAsciiWhitespace(parts.second)),
                           absl::StrCat(list.source, ": ", name)};
    if (auto status = NormalizeBool(setting); !status.ok()) return status;
    gates[gate->name] = std::move(setting);
  }
  return absl::OkStatus();
}

// Collects the gates from --feature-gates and from the flags that preceded them.
absl::StatusOr<GateSettings> FindGates(const Flags& flags) {
  GateSettings gates;
  if (const Flags::Setting* const list = flags.Find("feature-gates")) {
    if (auto status = ParseGateList(*list, gates); !status.ok()) return status;
  }
  for (const EtcdFlag& flag : EtcdFlagTable()) {
    const EtcdFlag* const gate = AliasedGate(flag);
    const Flags::Setting* const found = flags.Find(std::string(flag.name));
    if (gate == nullptr || found == nullptr) continue;
    Flags::Setting setting = *found;
    if (auto status = NormalizeBool(setting); !status.ok()) return status;
    const Flags::Setting& existing = gates.emplace(gate->name, setting).first->second;
    if (existing.value != setting.value) {
      return absl::InvalidArgumentError(absl::StrCat(setting.source, ": conflicts with ",
                                                     existing.source, "; set only one of them"));
    }
  }
  return gates;
}

// Returns the keys of etcd's configuration file that differ from the names of their flags.
std::map<std::string, std::string> EtcdFileKeys() {
  std::map<std::string, std::string> keys = {
      {"experimental-snapshot-catch-up-entries", "snapshot-catchup-entries"},
      {"peer-transport-security.skip-client-san-verification", "peer-skip-client-san-verification"},
      {"socket-options.reuse-address", "socket-reuse-address"},
      {"socket-options.reuse-port", "socket-reuse-port"}};
  for (const std::string key : {"cert-file", "key-file", "client-cert-file", "client-key-file",
                                "client-cert-auth", "trusted-ca-file", "auto-tls"}) {
    keys["client-transport-security." + key] = key;
    keys["peer-transport-security." + key] = "peer-" + key;
  }
  for (const std::string key : {"allowed-cn", "allowed-hostname"}) {
    keys["client-transport-security." + key] = "client-cert-" + key;
    keys["peer-transport-security." + key] = "peer-cert-" + key;
  }
  return keys;
}

}  // namespace

ForeignSyntax EtcdSyntax() {
  ForeignSyntax syntax;
  syntax.environment_prefix = "ETCD";
  syntax.repeatable_flags = {"feature-gates"};
  syntax.file_keys = EtcdFileKeys();
  // etcd decodes these keys as Go durations. The heartbeat and election keys are in milliseconds.
  syntax.nanosecond_flags = {
      "corrupt-check-time",     "grpc-keepalive-interval",        "grpc-keepalive-timeout",
      "warning-apply-duration", "warning-unary-request-duration", "watch-progress-notify-interval"};
  for (const EtcdFlag& flag : EtcdFlagTable()) {
    if (flag.is_gate() || flag.support == Support::kImplemented) continue;
    if (flag.is_switch() || AliasedGate(flag) != nullptr) {
      syntax.switches.emplace(flag.name);
    } else if (flag.support == Support::kAlias) {
      syntax.aliases.emplace(flag.name, flag.note);
    } else {
      syntax.value_flags.emplace(flag.name);
    }
  }
  return syntax;
}

absl::StatusOr<FeatureGates> CheckEtcdFlags(const Flags& flags,
                                            std::vector<std::string>& warnings) {
  const absl::StatusOr<GateSettings> gates = FindGates(flags);
  if (!gates.ok()) return gates.status();
  for (const auto& [name, setting] : *gates) {
    if (auto status = CheckSetting(*FindEtcdFlag(name), setting, warnings); !status.ok()) {
      return status;
    }
  }
  for (const EtcdFlag& flag : EtcdFlagTable()) {
    const Flags::Setting* const setting = flags.Find(std::string(flag.name));
    if (setting == nullptr || flag.support == Support::kAlias) continue;
    if (auto status = CheckSetting(flag, *setting, warnings); !status.ok()) return status;
  }
  const auto is_enabled = [&](absl::string_view name) {
    return gates->contains(name) && gates->at(name).value == "true";
  };
  return FeatureGates{.initial_corrupt_check = is_enabled("InitialCorruptCheck"),
                      .compact_hash_check = is_enabled("CompactHashCheck")};
}

}  // namespace synod::node
