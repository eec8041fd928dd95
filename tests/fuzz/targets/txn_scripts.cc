// Fuzzes the synodctl transaction parser. Checks that an accepted script means the same when every
// word is quoted, and that a quoted key never becomes a range.
#include <array>

#include "absl/strings/escaping.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "etcd/kv.pb.h"
#include "services/tools/ctl/commands/txn_script.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace txn_scripts {

// Returns a script that means `txn`, with every word in double quotes.
std::string ToScript(const etcdserverpb::TxnRequest& txn) {
  using etcdserverpb::Compare;
  const auto quote = [](absl::string_view word) {
    return absl::StrCat(" \"", absl::CEscape(word), "\"");
  };
  std::string script;
  for (const Compare& compare : txn.compare()) {
    constexpr std::array kTargets = {"ver", "create", "mod", "value", "lease"};
    constexpr std::array kRelations = {"=", ">", "<", "!="};
    std::string operand =
        absl::StrCat(compare.version() + compare.create_revision() + compare.mod_revision());
    if (compare.target() == Compare::VALUE) operand = compare.value();
    if (compare.target() == Compare::LEASE) {
      const auto lease = static_cast<uint64_t>(compare.lease());
      operand = compare.lease() < 0 ? absl::StrCat("-", absl::Hex(-lease))
                                    : absl::StrCat(absl::Hex(lease));
    }
    absl::StrAppend(&script, kTargets.at(compare.target()), "(", quote(compare.key()), ")",
                    kRelations.at(compare.result()), quote(operand), "\n");
  }
  for (const auto* branch : {&txn.success(), &txn.failure()}) {
    script += "\n";
    for (const etcdserverpb::RequestOp& request : *branch) {
      const auto& put = request.request_put();
      const auto& get = request.request_range();
      const auto& del = request.request_delete_range();
      absl::StrAppend(
          &script,
          request.has_request_put() ? "put" : (request.has_request_range() ? "get" : "del"),
          put.prev_kv() || del.prev_kv() ? " --prev-kv --" : " --",
          quote(put.key() + get.key() + del.key()),
          quote(put.value() + get.range_end() + del.range_end()), "\n");
    }
  }
  return script;
}

void Run(absl::string_view input) {
  if (const auto txn = ctl::ParseTxnScript(input); txn.ok()) {
    const auto again = ctl::ParseTxnScript(ToScript(*txn));
    SYNOD_CHECK(again.ok() && again->SerializeAsString() == txn->SerializeAsString())
        << again.status();
  }

  // Whatever is between two single quotes, the line never deletes a range or another key.
  if (absl::StrContains(input, '\'') || absl::StrContains(input, '\n')) return;
  if (const auto txn = ctl::ParseTxnScript(absl::StrCat("\ndel '", input, "'")); txn.ok()) {
    const auto& request = txn->success(0).request_delete_range();
    SYNOD_CHECK(request.key() == input && request.range_end().empty());
  }
}

std::vector<std::string> Seeds() {
  return {
      "mod(\"key\") > \"0\"\nvalue(a) = \"b\\n\\x00\"\n\nput \"key\" \"a b\"\nget key --prefix\n\n"
      "del key --prev-kv\n",
      "val('a b') = `c`\n\ndel 'my key'\nput x -- '--{\"a\":1}'\n\n\n\n",
      "my key",
      "lease(a) != ff\ncreate(\"a)\") < 3\nver(a) = 1\n\nget a b\n",
  };
}

}  // namespace txn_scripts

const Target kTxnScripts{"txn_scripts", txn_scripts::Run, txn_scripts::Seeds};

}  // namespace synod::fuzz
