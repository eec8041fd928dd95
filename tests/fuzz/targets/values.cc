// Fuzzes the parsers for Paxos values and membership configurations.
#include "common/base/check.h"
#include "services/paxos/configuration.h"
#include "services/paxos/value.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace values {

using paxos::Configuration;
using paxos::ConfigurationChange;
using paxos::ConfigurationHistory;
using paxos::Value;

// The parser accepts cluster members in any order, but the encoder sorts them. The first round trip
// may therefore change the bytes. A second round trip must leave them unchanged.
template <class T>
void CheckEncodingIsStable(absl::string_view bytes) {
  const auto parsed = T::Parse(bytes);
  if (!parsed.ok()) return;
  const std::string encoded = parsed->Encode();
  const auto reparsed = T::Parse(encoded);
  SYNOD_CHECK(reparsed.ok()) << reparsed.status();
  SYNOD_CHECK(reparsed->Encode() == encoded);
}

void Run(absl::string_view input) {
  CheckEncodingIsStable<Configuration>(input);
  CheckEncodingIsStable<ConfigurationChange>(input);
  CheckEncodingIsStable<ConfigurationHistory>(input);
  const auto value = Value::Parse(std::string(input));
  if (!value.ok()) return;
  SYNOD_CHECK(value->bytes() == input);
  SYNOD_CHECK(value->Commands().empty() == (value->kind() != Value::Kind::kCommands));
  if (value->kind() == Value::Kind::kConfiguration) {
    CheckEncodingIsStable<ConfigurationChange>(value->configuration().payload);
  }
}

std::vector<std::string> Seeds() {
  const Configuration members({{NodeId(1), true, 11, "n1"}, {NodeId(2), false, 0, ""}});
  const std::string change = ConfigurationChange{Slot(3), members}.Encode();
  ConfigurationHistory history(members);
  const Value chosen_value =
      Value::FromCommands({{{NodeId(1), 2}, change, paxos::CommandKind::kConfiguration}});
  history.Choose(Slot(1), chosen_value, /*window=*/4);
  return {
      members.Encode(),
      change,
      history.Encode(),
      std::string(chosen_value.bytes()),
      std::string(Value::FromCommands({{{NodeId(1), 2}, "a"}, {{NodeId(2), 3}, ""}}).bytes()),
      std::string(Value().bytes()),
  };
}

}  // namespace values

const Target kValues{"values", values::Run, values::Seeds};

}  // namespace synod::fuzz
