// Tests the help, the usage errors and the arguments of synodctl. None of them needs a server.
#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <nlohmann/json.hpp>
#include <string>
#include <utility>
#include <vector>

#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "services/tools/archive/keys.h"
#include "services/tools/ctl/client/http_get.h"
#include "services/tools/ctl/client/member_lookup.h"
#include "services/tools/ctl/commands/atomic_file_writer.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/progress_meter.h"
#include "tests/support/process/temp_dir.h"
#include "tests/unit/tools/ctl/run_synodctl.h"

namespace synod::ctl {
namespace {

using ::testing::HasSubstr;
using ::testing::StartsWith;

// The invalid endpoint stops every command right after its command line has been parsed.
Outcome ParseOnly(absl::string_view line) {
  return RunWithEndpoints("parsed-successfully", absl::StrSplit(line, ' ', absl::SkipEmpty()));
}

std::vector<Json> HelpOfAllCommands() {
  std::vector<Json> commands;
  commands.push_back(Json::parse(RunWithEndpoints("unused:1", {"help", "-w", "json"}).output));
  for (size_t i = 0; i < commands.size(); ++i) {
    const Json subcommands = commands[i]["commands"];
    commands.insert(commands.end(), subcommands.begin(), subcommands.end());
  }
  return commands;
}

TEST(CommandLineTest, EveryCommandHasExamplesThatParse) {
  const testing::TempDir directory;
  const std::string key_file = directory / "backup.key";
  const auto identity = archive::Identity::Generate();
  testing::WriteFile(key_file, identity.ToFile());
  for (const Json& command : HelpOfAllCommands()) {
    const std::string name = command["name"];
    EXPECT_FALSE(command["examples"].empty()) << "add " << name << " to cli/help.cc";
    for (const Json& example : command["examples"]) {
      std::string line = example["command_line"];
      ASSERT_THAT(line, HasSubstr(name));
      line.erase(0, line.find(' ', line.find(name)));
      absl::StrReplaceAll(
          {{"$PUBLIC_KEY", identity.recipient().ToString()}, {"backup.key", key_file}}, &line);
      EXPECT_THAT(ParseOnly(line.substr(0, line.find_first_of("|<>)"))).output,
                  HasSubstr("parsed-successfully"))
          << line;
    }
  }
}

TEST(CommandLineTest, EveryFlagHasSpecificType) {
  for (const Json& command : HelpOfAllCommands()) {
    for (const Json& flag : command["flags"]) {
      EXPECT_NE(flag["type"], "TEXT") << command["name"] << " " << flag["name"];
    }
  }
}

TEST(CommandLineTest, EveryFlagRejectsNothingAfterEqualsSign) {
  for (const Json& command : HelpOfAllCommands()) {
    const std::string path = absl::StrReplaceAll(std::string(command["name"]), {{"synodctl", ""}});
    for (const Json& flag : command["flags"]) {
      const std::string name = flag["name"];
      if (!name.starts_with("--")) continue;
      EXPECT_THAT(ParseOnly(path + " " + name + "= next").output,
                  StartsWith("Error: " + name + ": missing value"));
    }
  }
}

TEST(CommandLineTest, ValuesMayResembleFlags) {
  for (const char* line :
       {"del -- b –prefix", "put -- a --lease=", "put a b–c", "put a b=", "get a --password –x",
        "get a --password --x=", "get a --password=a=", "get a --password=--prefix",
        "lock a -- echo --ttl= –x"}) {
    EXPECT_THAT(ParseOnly(line).output, HasSubstr("parsed-successfully")) << line;
  }
}

TEST(CommandLineTest, PathsRejectUrls) {
  for (const std::string command :
       {"snapshot restore a.db --data-dir=", "snapshot status a.db --identity=", "backup keygen ",
        "backup export archive a.db --temp-dir=", "migrate ", "migrate etcd --data-dir=",
        "recover ", "recover n1 --data-dir=", "restore a.db --config-file=", "undo / --save-plan=",
        "undo --plan=", "get a --password-file="}) {
    EXPECT_THAT(ParseOnly(command + "s3://bucket/x").output, HasSubstr("not a URL")) << command;
  }
  for (const std::string command :
       {"snapshot save ", "snapshot save --dir=", "snapshot status ", "snapshot restore ",
        "backup export archive ", "recover n1 --snapshot=", "restore "}) {
    EXPECT_THAT(ParseOnly(command + "s3://bucket/x").output, HasSubstr("parsed-successfully"))
        << command;
    EXPECT_THAT(ParseOnly(command + "gs://bucket/x").output, HasSubstr("not a URL")) << command;
  }
  const std::string save = "snapshot save --dir=";
  for (const char* url :
       {"gs://b", "S3:/b", "s3:b", "file:///b", "me@host:/b", "/var/s3://b", "gs:b/x", "host:b"})
    EXPECT_THAT(ParseOnly(save + url).output, HasSubstr("not a URL")) << url;
  for (const char* path : {"./s3:/b", "backup-14:05", "s3/b"})
    EXPECT_THAT(ParseOnly(save + path).output, HasSubstr("parsed-successfully")) << path;
}

TEST(CommandLineTest, HelpGroupsCommandsAndShowsTypesAndDefaults) {
  const std::string help = ParseOnly("--help").output;
  EXPECT_THAT(help, HasSubstr("\nKey-value commands:\n  get "));
  EXPECT_THAT(
      help, ::testing::ContainsRegex("Other commands:\n(  (version|help|completion) [^\n]*\n)+\n"));
  EXPECT_THAT(help, HasSubstr("--dial-timeout DURATION"));
  EXPECT_THAT(help, HasSubstr("--write-out simple|json|table"));
  EXPECT_THAT(ParseOnly("migrate --help").output, HasSubstr("1.5 MiB"));
  EXPECT_THAT(ParseOnly("endpoint status --help").output, HasSubstr("\nFlags:\n  --cluster "));
}

TEST(CommandLineTest, ReportsEachMistakeInOneLine) {
  const std::pair<const char*, std::string> cases[] = {
      {"get a --prefx", "unknown flag --prefx; did you mean --prefix?"},
      {"--endpoint a:1 get a", "unknown flag --endpoint; did you mean --endpoints?"},
      {"member add n4 --peer-url=x", "unknown flag --peer-url; did you mean --peer-urls?"},
      {"get a --pasword=secret", "unknown flag --pasword; did you mean --password?"},
      {"get a --frobnicate", "unknown flag --frobnicate; see 'synodctl get --help'"},
      {"restore a --revision=4", "unknown flag --revision; did you mean --rev?"},
      {"backup export a b --revision=4", "unknown flag --revision; did you mean --rev?"},
      {"undo a/ --rev=4", "unknown flag --rev; did you mean --to-revision?"},
      {"undo a/ --time=1h", "unknown flag --time; did you mean --to-time?"},
      {"get a --password-flie=x", "unknown flag --password-flie; did you mean --password-file?"},
      {"get a --prefx=", "unknown flag --prefx; did you mean --prefix?"},
      {"del --password= m1 m3", "--password: missing value"},
      {"--user= del a", "--user: missing value"},
      {"undo a/ --save-plan --only-deleted", "--save-plan: missing value"},
      {"del a --prefix={}", "--prefix: missing value"},
      {"del b –prefix", "\"–prefix\" starts with a typographic dash"},
      {"del b -–prefix", "\"-–prefix\" starts with a typographic dash"},
      {"put a —password=secret", "\"—password\" starts with a typographic dash"},
      {"lock a --ttl=30s", "--ttl: \"30s\" is not a whole number of seconds"},
      {"lease grant 30s", "ttl: \"30s\" is not a whole number of seconds"},
      {"--prefix get a", "--prefix must follow the command name"},
      {"membr list", "unknown command \"membr\" for synodctl; did you mean \"member\"?"},
      {"drain n1", "unknown command \"drain\" for synodctl; did you mean \"lb drain\"?"},
      {"cluster-version finalze", "unknown command \"finalze\" for cluster-version; did you"},
      {"put a b c\nd", "unexpected argument \"c d\""},
      {"put", "key is required; see 'synodctl put --help'"},
      {"get a --limit=ten", "--limit: \"ten\" is not an integer"},
      {"get a --limit", "--limit requires exactly one value"},
      {"get a -w yaml", "--write-out: yaml is not one of {simple,json,table}"},
      {"get a --prefix --from-key", "--prefix cannot be combined with --from-key"},
      {"get a --dial-timeout=5", "--dial-timeout: \"5\" has no unit"},
      {"migrate a --quota-backend-bytes=8XB", "--quota-backend-bytes: \"8XB\" is not a size"},
      {"recover a --snapshot=-", "--snapshot: cannot write to stdout"},
  };
  for (const auto& [line, message] : cases) {
    const Outcome outcome = ParseOnly(line);
    EXPECT_EQ(outcome.code, kBadArguments) << line;
    EXPECT_THAT(outcome.output, StartsWith("Error: " + message));
    EXPECT_EQ(outcome.output.find('\n'), outcome.output.size() - 1) << outcome.output;
  }
}

TEST(CommandLineTest, RefusedConnectionDoesNotSuggestTls) {
  for (const std::string endpoint : {"127.0.0.1:1", "https://127.0.0.1:1"}) {
    // The command always waits for the whole timeout. On a slow machine, a short one can expire
    // while gRPC is still loading the system's certificates.
    std::string output;
    for (const char* timeout : {"--dial-timeout=1s", "--dial-timeout=30s"}) {
      output = RunWithEndpoints(endpoint, {"get", "a", timeout}).output;
      if (output.find("no response within") == std::string::npos) break;
    }
    EXPECT_EQ(output,
              "Error: cannot connect to " + endpoint +
                  " (connection refused); check --endpoints and that the server is running\n");
  }
}

TEST(ProbeConnectionTest, ConnectsToTargetInsteadOfServerName) {
  const TlsFiles tls{};
  EXPECT_EQ(ProbeConnection("127.0.0.1:1", &tls, "name.invalid", absl::Minutes(1)),
            absl::UnavailableError("connection refused"));
  EXPECT_EQ(ProbeConnection("unix:/missing/socket", &tls, "name.invalid", absl::Minutes(1)),
            absl::UnavailableError("no such file or directory"));
}

TEST(MemberLookupTest, PrefersMemberIdThenNameThenOtherId) {
  etcdserverpb::MemberListResponse list;
  for (const char* name : {"n1", "db1", "1", "twin", "twin", ""}) {
    etcdserverpb::Member* member = list.add_members();
    member->set_id(static_cast<uint64_t>(list.members_size()));
    member->set_name(name);
  }
  EXPECT_EQ(FindMemberId(list, "n1").value(), 1);
  EXPECT_EQ(FindMemberId(list, "db1").value(), 2);
  EXPECT_EQ(FindMemberId(list, "1").value(), 1);
  EXPECT_EQ(FindMemberId(list, "ff").value(), 0xff);
  EXPECT_THAT(FindMemberId(list, "twin").status().ToString(), HasSubstr("2 members are named"));
  EXPECT_EQ(FindMemberId(list, "").status().message(),
            "unknown member \"\"; the members are 1, 6 (unstarted), db1, n1, twin, twin");
}

TEST(ProgressTest, OmitsUnknownSizes) {
  const absl::Duration elapsed = absl::Seconds(5);
  EXPECT_EQ(FormatProgress("Saving", 0, 0, elapsed), "Saving: 5s");
  EXPECT_EQ(FormatProgress("Saving", 50'000, 0, elapsed), "Saving: 50 kB, 10 kB/s, 5s");
  EXPECT_EQ(FormatProgress("Saving", 50'000, 200'000, elapsed),
            "Saving: 50 kB of 200 kB (25%), 10 kB/s, 15s left");
}

TEST(AtomicFileWriterTest, OverlappingWriterDoesNotReplaceBackupWithPartialFile) {
  const testing::TempDir dir;
  testing::WriteFile(dir / "backup", "good");
  ctl::AtomicFileWriter first(dir / "backup");
  ctl::AtomicFileWriter second(dir / "backup");
  ASSERT_TRUE(first.Create().ok() && second.Create().ok());
  EXPECT_TRUE(absl::IsAborted(first.Finish()));
  EXPECT_EQ(testing::ReadFile(dir / "backup"), "good");
  EXPECT_TRUE(second.Finish().ok());
}

}  // namespace
}  // namespace synod::ctl
