#include "tests/clients/support/random_commands.h"

#include <algorithm>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "absl/strings/str_split.h"

namespace synod::clients {
namespace {

class CommandGenerator {
 public:
  CommandGenerator(Random& random, int64_t revision, bool use_newest_flags)
      : random_(random), revision_(revision), use_newest_flags_(use_newest_flags) {}

  e2e::Step Command() {
    const std::string format = Maybe(" -w json");
    const uint64_t kind = random_.Below(20);
    if (kind < 6) return MakeStep(Get() + (format.empty() ? Maybe(" --keys-only") : format));
    if (kind < 11) return MakeStep(Put() + format);
    if (kind < 12)
      return MakeStep((use_newest_flags_ ? "del --range " : "del ") + Range() +
                      Maybe(" --prev-kv") + format);
    if (kind < 16) return MakeStep("txn" + format, Script());
    if (kind < 19) return MakeStep(AuthCommand());
    return MakeStep(OneOf({"compaction " + Revision(), "lease revoke " + Lease(),
                           "lease keep-alive --once " + Lease()}));
  }

 private:
  // synodctl rejects failure requests without a comparison, because they can never run.
  std::string Script() {
    const std::string compares = Compares();
    const std::string success = Operations();
    const std::string failure = Operations();
    return compares + success + (compares == "\n" ? "\n" : failure);
  }

  static e2e::Step MakeStep(const std::string& line, std::string input = "") {
    return {absl::StrSplit(line, ' '), std::move(input)};
  }

  std::string OneOf(const std::vector<std::string>& choices) {
    return choices[random_.Below(choices.size())];
  }
  std::string Maybe(const std::string& words) { return random_.Chance(0.3) ? words : ""; }
  std::string Key() { return OneOf({"a", "a/1", "a/2", "a0", "b", "c", "é"}); }
  std::string Range() { return Key() + OneOf({"", " " + Key(), " --prefix", " --from-key"}); }
  std::string Number() { return absl::StrCat(random_.Below(4)); }
  std::string Lease() { return absl::StrCat(random_.Between(1, kMaxCommandLeaseId)); }
  std::string Revision() {
    return absl::StrCat(
        std::max<int64_t>(1, revision_ + 1 - static_cast<int64_t>(random_.Below(20))));
  }

  std::string Get() {
    const std::string line = absl::StrCat("get ", Range(), Maybe(" --limit=" + Number()),
                                          Maybe(" --rev=" + Revision()), Maybe(" --consistency=s"));
    if (use_newest_flags_ && random_.Chance(0.2)) return line + " --stream";
    const std::string filter =
        absl::StrCat(OneOf({" --min-", " --max-"}), OneOf({"mod", "create"}), "-rev=", Revision());
    return absl::StrCat(
        line, Maybe(" --order=" + OneOf({"ASCEND", "DESCEND"})),
        Maybe(" --sort-by=" + OneOf({"KEY", "VERSION", "CREATE", "MODIFY", "VALUE"})),
        use_newest_flags_ ? Maybe(filter) : "");
  }

  std::string Put() {
    return absl::StrCat("put ", Key(), " ", random_.Chance(0.1) ? "--ignore-value" : Number(),
                        Maybe(OneOf({" --lease=" + Lease(), " --ignore-lease"})),
                        Maybe(" --prev-kv"));
  }

  std::string Compares() {
    std::string lines;
    for (uint64_t remaining = random_.Below(3); remaining > 0; --remaining) {
      absl::StrAppend(&lines, OneOf({"mod", "create", "version", "value"}), "(\"", Key(), "\") ",
                      OneOf({"=", "!=", "<", ">"}), " \"", OneOf({Number(), Revision()}), "\"\n");
    }
    return lines + "\n";
  }

  std::string Operations() {
    std::string lines;
    for (uint64_t remaining = random_.Below(4); remaining > 0; --remaining) {
      absl::StrAppend(&lines,
                      OneOf({absl::StrCat("put ", Key(), " ", Number()),
                             "get " + Key() + Maybe(" d"), "del " + Key()}),
                      "\n");
    }
    return lines + "\n";
  }

  std::string AuthCommand() {
    const std::string user = OneOf({" ann", " bob"});
    const std::string role = OneOf({" cook", " guard"});
    // Always use the same range end for a given start key. Otherwise, etcd may list a permission
    // twice.
    const std::string keys = OneOf({"a", "b --prefix", "c d"});
    return OneOf(
        {"user add --no-password" + user, "user delete" + user, "user get" + user, "user list",
         "user grant-role" + user + role, "user revoke-role" + user + role, "role add" + role,
         "role delete" + role, "role get" + role, "role list",
         "role grant-permission" + role + OneOf({" read ", " write ", " readwrite "}) + keys,
         absl::StrCat("role revoke-permission", role, " ", keys)});
  }

  Random& random_;
  const int64_t revision_;
  const bool use_newest_flags_;  // Whether to use flags that older etcdctl versions lack.
};

}  // namespace

e2e::Step RandomCommand(Random& random, int64_t revision, bool use_newest_flags) {
  return CommandGenerator(random, revision, use_newest_flags).Command();
}

}  // namespace synod::clients
