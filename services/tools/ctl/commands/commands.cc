#include "services/tools/ctl/commands/commands.h"

#include <CLI/CLI.hpp>

#include "services/tools/ctl/commands/txn_script.h"

namespace synod::ctl {

CLI::App* SetAction(CLI::App* command, Action& action, const Action& run) {
  return command->callback([&action, run] { action = run; });
}

void RangeFlags::AddTo(CLI::App& command, const char* end_name) {
  command.add_option("key", key, "Key")->required();
  auto* end_option = command.add_option(end_name, end, "End of the key range (exclusive)");
  auto* prefix_flag = command.add_flag("--prefix", prefix, "Match all keys with the given prefix");
  prefix_flag->excludes(end_option);
  command.add_flag("--from-key", from_key, "Match all keys greater than or equal to the given key")
      ->excludes(end_option, prefix_flag);
}

std::string RangeFlags::RangeEnd() const {
  if (prefix) return PrefixEnd(key);
  return from_key ? std::string(1, '\0') : end;
}

}  // namespace synod::ctl
