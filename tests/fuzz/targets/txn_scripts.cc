// Fuzzes the synodctl transaction parser. Checks that each input line yields at most one comparison
// or operation. Also checks that SplitWords() undoes the quoting and escaping of any string.
#include <algorithm>
#include <sstream>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "common/base/check.h"
#include "etcd/kv.pb.h"
#include "services/tools/ctl/commands/txn_script.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace txn_scripts {

void Run(absl::string_view input) {
  std::istringstream script{std::string(input)};
  if (const auto txn = ctl::ReadTxn(script); txn.ok()) {
    const int entry_count = txn->compare_size() + txn->success_size() + txn->failure_size();
    SYNOD_CHECK(entry_count <= 1 + std::count(input.begin(), input.end(), '\n'));
  }
  const auto words = ctl::SplitWords(absl::StrCat("\"", absl::CHexEscape(input), "\" x"));
  SYNOD_CHECK(words.ok() && words->size() == 2 && words->front() == input) << words.status();
}

std::vector<std::string> Seeds() {
  return {
      "mod(\"key\") > \"0\"\nvalue(a) = \"b\\n\\x00\"\n\nput \"key\" \"a b\"\nget key --prefix\n\n"
      "del key --prev-kv\n",
      "lease(a) != ff\ncreate(\"a)\") < 3\nver(a) = 1\n\nget a b\n",
  };
}

}  // namespace txn_scripts

const Target kTxnScripts{"txn_scripts", txn_scripts::Run, txn_scripts::Seeds};

}  // namespace synod::fuzz
