#include "services/tools/ctl/cli/help.h"

#include <CLI/CLI.hpp>
#include <nlohmann/json.hpp>
#include <vector>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/str_split.h"
#include "absl/strings/string_view.h"
#include "absl/strings/strip.h"
#include "services/tools/ctl/output/terminal.h"

namespace synod::ctl {
namespace {

// An example in the help. A test checks that every command has one and that all of them parse.
struct Example {
  const char* command;  // Such as "member add". Empty for synodctl itself.
  const char* description;
  const char* command_line;
};

constexpr Example kExamples[] = {
    {"", "Write a key through the local balancer", "synodctl put greeting hello"},
    {"", "Check the health of a remote cluster",
     "synodctl --endpoints=node1:2379,node2:2379 doctor"},
    {"get", "Get one key", "synodctl get greeting"},
    {"get", "List the keys that start with a prefix",
     "synodctl get /services/ --prefix --keys-only"},
    {"get", "Get the value that a key had at revision 42", "synodctl get greeting --rev=42"},
    {"put", "Set a key", "synodctl put greeting hello"},
    {"put", "Read the value from a file", "synodctl put /config/app < app.json"},
    {"put", "Set a key that is deleted when a lease expires",
     "synodctl put /services/web up --lease=694d77aa9e38260f"},
    {"del", "Delete one key", "synodctl del greeting"},
    {"del", "Delete all keys with a prefix, and print them",
     "synodctl del /jobs/ --prefix --prev-kv"},
    {"txn", "Create a key if it does not exist, and read it otherwise",
     R"sh(printf 'create("owner") = "0"\n\nput owner alice\n\nget owner\n\n' | synodctl txn)sh"},
    {"watch", "Print every change under a prefix", "synodctl watch /services/ --prefix"},
    {"watch", "Replay the changes since revision 42", "synodctl watch greeting --rev=42"},
    {"watch", "Run a command after each change",
     "synodctl watch /config/app -- systemctl reload app"},
    {"lease grant", "Create a lease that expires after 60 seconds", "synodctl lease grant 60"},
    {"lease revoke", "Revoke a lease and delete its keys",
     "synodctl lease revoke 694d77aa9e38260f"},
    {"lease timetolive", "Show the remaining time and the attached keys",
     "synodctl lease timetolive 694d77aa9e38260f --keys"},
    {"lease keep-alive", "Renew a lease until interrupted",
     "synodctl lease keep-alive 694d77aa9e38260f"},
    {"lease list", "List the IDs of all leases", "synodctl lease list"},
    {"lock", "Run a command on one machine at a time",
     "synodctl lock deploy -- ./deploy.sh production"},
    {"lock", "Hold a lock until interrupted", "synodctl lock deploy"},
    {"elect", "Campaign, and remain the leader until interrupted",
     "synodctl elect scheduler host1"},
    {"elect", "Print each new leader", "synodctl elect scheduler --listen"},
    {"doctor", "Print the verdict, and a remedy for each problem", "synodctl doctor"},
    {"doctor", "Check the cluster without the balancer",
     "synodctl doctor --endpoints=node1:2379,node2:2379,node3:2379"},
    {"du", "Find the largest resource types of Kubernetes", "synodctl du /registry/"},
    {"du", "Group keys such as user:42 by their first part", "synodctl du --delimiter=:"},
    {"top", "Monitor the cluster until q is pressed", "synodctl top"},
    {"top", "Print one sample", "synodctl top -n 1"},
    {"top", "Find the busiest prefixes", "synodctl top --by=prefix"},
    {"top", "Find the clients that load one prefix", "synodctl top --by=client /registry/pods/"},
    {"top", "Record a sample every 10 seconds",
     "synodctl top --interval=10s -w json > samples.jsonl"},
    {"endpoint status", "Compare all members in a table",
     "synodctl endpoint status --cluster -w table"},
    {"endpoint health", "Check every member for a quorum and alarms",
     "synodctl endpoint health --cluster"},
    {"endpoint hashkv", "Check that all members have the same data at revision 42",
     "synodctl endpoint hashkv --cluster --rev=42"},
    {"paxos status", "Compare the ballots and log positions of all members",
     "synodctl paxos status"},
    {"paxos trace", "Show where a write spends its time", "synodctl paxos trace"},
    {"paxos trace", "Show how the leader was elected", "synodctl paxos trace --election"},
    {"alarm list", "Check whether an alarm is blocking writes", "synodctl alarm list"},
    {"alarm disarm", "Allow writes again after freeing up space", "synodctl alarm disarm"},
    {"member list", "List the members in a table", "synodctl member list -w table"},
    {"member list", "List the members while there is no quorum",
     "synodctl member list --consistency=s"},
    {"member list", "List the members of the shard s1", "synodctl member list --shard=s1"},
    {"member add", "Add a member that votes once it has caught up",
     "synodctl member add n4 --peer-urls=http://node4:2380"},
    {"member add", "Add a member that does not vote",
     "synodctl member add n4 --peer-urls=http://node4:2380 --learner"},
    {"member remove", "Remove a member by name", "synodctl member remove n3"},
    {"member remove", "Remove a member that has never started, and so has no name",
     "synodctl member remove 8e9e05c52164694d"},
    {"member update", "Move a member to another address",
     "synodctl member update n3 --peer-urls=http://node5:2380"},
    {"member promote", "Turn a learner into a voter", "synodctl member promote n4"},
    {"member prune", "Shrink the cluster to three members",
     "synodctl member prune --keep=n1,n2,n3"},
    {"move-leader", "Make n1 the leader", "synodctl move-leader n1"},
    {"shard add", "Add a new cluster as the shard s1",
     "synodctl shard add s1 --shard-endpoints=node4:2379,node5:2379,node6:2379"},
    {"shard move", "Move the events of Kubernetes to s1",
     "synodctl shard move /registry/events --to=s1"},
    {"shard move", "List the clients that a move would break",
     "synodctl shard move /jobs --to=s1 --dry-run --observe=10m"},
    {"shard move", "Return a range to the root", "synodctl shard move /jobs --to=root --observe=0"},
    {"shard abort", "Stop a move that is still copying", "synodctl shard abort /registry/events"},
    {"shard list", "Show the owner of each range", "synodctl shard list"},
    {"shard remove", "Remove a shard after its ranges have moved away", "synodctl shard remove s1"},
    {"lb status", "Show the backends of the local balancer", "synodctl lb status"},
    {"lb status", "Show every balancer behind a DNS name",
     "synodctl lb status --admin=dns:///balancers:2382"},
    {"lb policy", "Send requests to the backends in turn", "synodctl lb policy round_robin"},
    {"lb weights", "Give n1 five times the share of n3", "synodctl lb weights n1=5,n2=3,n3=1"},
    {"lb drain", "Take n2 out of rotation for maintenance", "synodctl lb drain n2"},
    {"lb drain", "Wait until a replica can be stopped, and end its streams after 30 s",
     "synodctl lb drain 10.0.0.7:50051 --wait --grace=30s"},
    {"lb drain", "Drain n2 on two balancers while the cluster has no quorum",
     "synodctl lb drain n2 --local --admin=lb1:2382,lb2:2382"},
    {"lb reset", "Return to the configured policies and weights", "synodctl lb reset"},
    {"lb forget", "Stop waiting for a balancer whose machine is gone",
     "synodctl lb forget lb3:2379"},
    {"lb apply", "Give all balancers new routes", "synodctl lb apply routes.yaml"},
    {"lb history", "List the versions of the routes", "synodctl lb history"},
    {"lb history", "Save version 7 to a file", "synodctl lb history 7 > routes.yaml"},
    {"lb rollback", "Return to the previous routes", "synodctl lb rollback"},
    {"lb route", "See where a call from orders with a header would go",
     "synodctl lb route shop.Inventory/Reserve --caller=orders -H canary:1"},
    {"lb route", "Try a file before you apply it",
     "synodctl lb route shop.Orders/PlaceOrder --file=routes.yaml"},
    {"lb undrain", "Put n2 back into rotation", "synodctl lb undrain n2"},
    {"lb adopt", "Switch to a cluster that was restored from a backup",
     "synodctl lb adopt 3f2b8c1e-7a54-4d09-b6e3-91c0d5a8f742"},
    {"history", "Find out when a key was changed or deleted", "synodctl history /config/color"},
    {"history", "Find out what happened under a prefix, and how to undo it",
     "synodctl history /jobs/ --prefix"},
    {"history", "Show how each version of a Kubernetes object differs",
     "synodctl history /registry/pods/default/web --diff"},
    {"history", "Print all versions with their whole values",
     "synodctl history /config/color --limit=0 -w json"},
    {"compaction", "Discard the history before revision 42", "synodctl compaction 42"},
    {"defrag", "Reclaim disk space on all members, one at a time",
     "synodctl defrag --cluster --command-timeout=10m"},
    {"cluster-version", "Check which members have been upgraded", "synodctl cluster-version"},
    {"cluster-version finalize", "Enable the new formats after upgrading all members",
     "synodctl cluster-version finalize"},
    {"backup run", "Back up to a directory", "synodctl backup run /mnt/backups/synod"},
    {"backup run", "Keep 30 days of encrypted backups in a bucket",
     "synodctl backup run s3://backups/synod --retention=30d --recipient=$PUBLIC_KEY"},
    {"backup list", "Show what can be restored", "synodctl backup list s3://backups/synod"},
    {"backup verify", "Verify the checksums", "synodctl backup verify s3://backups/synod"},
    {"backup verify", "Also check that a key decrypts everything",
     "synodctl backup verify s3://backups/synod --identity=backup.key"},
    {"backup export", "Export the newest state",
     "synodctl backup export s3://backups/synod backup.db --identity=backup.key"},
    {"backup export", "Export the state of 10 minutes ago",
     "synodctl backup export /mnt/backups/synod backup.db --time=10m"},
    {"backup detach", "Retire the agent after stopping it", "synodctl backup detach"},
    {"restore", "Restore this member from a continuous backup",
     "sudo -u synod synodctl restore s3://backups/synod --config-file=/etc/synod/node.json"},
    {"restore", "Restore a snapshot, unless the member has data or can join",
     "sudo -u synod synodctl restore backup.db --config-file=/etc/synod/node.json --if-empty"},
    {"snapshot save", "Save a backup to a file", "synodctl snapshot save backup.db"},
    {"snapshot save", "Save a timestamped backup, and keep the last seven",
     "synodctl snapshot save --dir=/var/backups/synod --keep=7"},
    {"snapshot save", "Save the keys as they were ten minutes ago",
     "synodctl snapshot save --time=10m before.db"},
    {"snapshot save", "Compress a backup without a temporary file",
     "synodctl snapshot save - | gzip > backup.db.gz"},
    {"snapshot save", "Encrypt a backup",
     "synodctl snapshot save backup.db --recipient=$PUBLIC_KEY"},
    {"snapshot status", "Verify a backup, and show its revision and size",
     "synodctl snapshot status backup.db -w table"},
    {"snapshot restore", "Restore the member that a file configures",
     "sudo -u synod synodctl snapshot restore backup.db --config-file=/etc/synod/node.json"},
    {"snapshot restore", "Restore an encrypted backup as a one-member cluster",
     "synodctl snapshot restore backup.db --identity=backup.key --name=n1 --data-dir=n1.synod"},
    {"backup keygen", "Create a key pair", "PUBLIC_KEY=$(synodctl backup keygen backup.key)"},
    {"recover", "Show what a surviving member holds",
     "synodctl recover /var/lib/synod/data --dry-run"},
    {"recover", "Turn the member's data into a backup",
     "synodctl recover /var/lib/synod/data --snapshot=recovered.db"},
    {"convert", "Convert a member of release 1.1.0",
     "sudo -u synod synodctl convert /var/lib/synod/data-1.1 --data-dir=/var/lib/synod/data"},
    {"migrate", "Check whether etcd's data fits into a quota",
     "synodctl migrate /var/lib/etcd --dry-run --quota-backend-bytes=8GiB"},
    {"migrate", "Migrate a snapshot for the member that a file configures",
     "sudo -u synod synodctl migrate etcd.db --config-file=/etc/synod/node.json"},
    {"migrate", "Migrate a one-member cluster on its own volume",
     "synodctl migrate /var/lib/etcd --name=n1 --data-dir=/var/lib/etcd/synod"},
    {"migrate", "Import a snapshot for a member of a standby, while etcd keeps running",
     "sudo -u synod synodctl migrate etcd.db --standby --config-file=/etc/synod/node.json"},
    {"migrate", "Keep that standby identical to etcd",
     "synodctl migrate --follow=etcd1:2379,etcd2:2379 --endpoints=synod1:2379"},
    {"migrate", "Let the standby take over",
     "synodctl migrate --follow=etcd1:2379,etcd2:2379 --endpoints=synod1:2379 --switch"},
    {"undo", "Show what returning to ten minutes ago would change",
     "synodctl undo /jobs/ --to-time=10m"},
    {"undo", "Restore the keys that were deleted after revision 42",
     "synodctl undo /jobs/ --to-revision=42 --only-deleted --apply"},
    {"undo", "Revert /jobs/1, but not /jobs/10",
     "synodctl undo /jobs/1 --exact --to-revision=42 --apply"},
    {"undo", "Save a plan that takes the keys from a continuous backup",
     "synodctl undo /jobs/ --to-time=2h --from=s3://backups/synod --save-plan=jobs.plan"},
    {"undo", "Apply a reviewed or interrupted plan", "synodctl undo --plan=jobs.plan --apply"},
    {"auth enable", "Require credentials, after adding the user root", "synodctl auth enable"},
    {"auth disable", "Stop requiring credentials", "synodctl auth disable --user=root"},
    {"auth status", "Check whether credentials are required", "synodctl auth status"},
    {"user add", "Add a user, and prompt for the password", "synodctl user add alice"},
    {"user add", "Add a user who authenticates with a client certificate",
     "synodctl user add backup --no-password"},
    {"user passwd", "Prompt for a new password", "synodctl user passwd alice"},
    {"user passwd", "Read the new password from a file",
     "synodctl user passwd alice --interactive=false < password.txt"},
    {"user delete", "Delete the user alice", "synodctl user delete alice"},
    {"user get", "Show everything that alice may access", "synodctl user get alice --detail"},
    {"user list", "List the names of all users", "synodctl user list"},
    {"user grant-role", "Grant the role app to alice", "synodctl user grant-role alice app"},
    {"user revoke-role", "Revoke the role app from alice", "synodctl user revoke-role alice app"},
    {"role add", "Add a role without permissions", "synodctl role add app"},
    {"role delete", "Delete the role app", "synodctl role delete app"},
    {"role get", "Show the keys that a role may read and write", "synodctl role get app"},
    {"role list", "List the names of all roles", "synodctl role list"},
    {"role grant-permission", "Allow reads and writes under a prefix",
     "synodctl role grant-permission app readwrite /app/ --prefix"},
    {"role revoke-permission", "Revoke access to a prefix",
     "synodctl role revoke-permission app /app/ --prefix"},
    {"tls ca", "Create the CAs for clients and for members", "synodctl tls ca --dir=certificates"},
    {"tls member", "Prepare three machines", "synodctl tls member node1 node2 node3"},
    {"tls member", "Add an address to a name", "synodctl tls member node1 --host=10.0.0.1"},
    {"tls balancer", "Prepare two balancers with a common address",
     "synodctl tls balancer lb1 lb2 --host=synod.example.com"},
    {"tls client", "Issue certificates for two users", "synodctl tls client root app"},
    {"tls server", "Issue a certificate for your own service",
     "synodctl tls server orders --host=orders.example.com"},
    {"tls renew", "Renew all certificates", "synodctl tls renew --dir=certificates"},
    {"tls renew", "Renew a CA, whose certificates stay valid",
     "synodctl tls renew ca.crt --days=3650"},
    {"tls revoke", "Revoke all certificates with the key of app", "synodctl tls revoke app.crt"},
    {"tls revoke", "Write an empty list, with which the servers can start", "synodctl tls revoke"},
    {"version", "Print the release and the etcd API version", "synodctl version"},
    {"help", "Print the help of a command", "synodctl help member add"},
    {"help", "Describe all commands in JSON", "synodctl help -w json"},
    {"completion bash", "Enable completion in ~/.bashrc", "source <(synodctl completion bash)"},
    {"completion zsh", "Enable completion in ~/.zshrc, after compinit",
     "source <(synodctl completion zsh)"},
    {"completion fish", "Enable completion in config.fish", "synodctl completion fish | source"},
};

// Returns the examples of the command at `path`, such as "synodctl member add".
std::vector<Example> FindExamples(absl::string_view path) {
  const absl::string_view command = absl::StripAsciiWhitespace(absl::StripPrefix(path, "synodctl"));
  std::vector<Example> examples;
  for (const Example& example : kExamples) {
    if (example.command == command) examples.push_back(example);
  }
  return examples;
}

constexpr size_t kHelpWidth = 100;
constexpr size_t kHelpTextColumn = 30;

struct CommandGroup {
  const char* heading;
  const char* names;
};
// The top-level commands that are not listed here appear under "Other commands".
constexpr CommandGroup kCommandGroups[] = {
    {"Key-value commands", "get put del txn watch history"},
    {"Coordination commands", "lease lock elect"},
    {"Troubleshooting commands", "doctor top du endpoint paxos alarm"},
    {"Cluster management commands",
     "member move-leader shard lb compaction defrag cluster-version"},
    {"Backup and recovery commands", "undo backup restore snapshot recover convert migrate"},
    {"Access control commands", "auth user role tls"},
};

std::string HelpSection(absl::string_view heading, const std::string& body) {
  return body.empty() ? "" : absl::StrCat("\n", heading, ":\n", body);
}

std::string HelpParagraph(absl::string_view text) {
  return absl::StrJoin(WrapWords(text, kHelpWidth), "\n") + "\n";
}

// Formats a term and its text in two columns. A long term gets a line of its own.
std::string HelpEntry(const std::string& term, const std::string& text) {
  const std::string line_break = "\n" + std::string(kHelpTextColumn, ' ');
  std::string entry = "  " + term;
  entry += entry.size() + 2 > kHelpTextColumn ? line_break
                                              : std::string(kHelpTextColumn - entry.size(), ' ');
  std::vector<std::string> paragraphs = absl::StrSplit(text, '\n');
  for (std::string& paragraph : paragraphs) {
    paragraph = absl::StrJoin(WrapWords(paragraph, kHelpWidth - kHelpTextColumn), line_break);
  }
  return entry + absl::StrJoin(paragraphs, line_break) + "\n";
}

// Returns a type such as "FILE", choices such as "l|s", or nothing if the flag takes no value.
std::string FlagValueType(const CLI::Option& flag) {
  if (flag.get_expected_min() == 0) return "";
  // CLI11 appends the descriptions of the validators, as in "TEXT:{l,s}".
  const std::vector<std::string> parts = absl::StrSplit(flag.get_type_name(), ':');
  if (!absl::StartsWith(parts.back(), "{")) return parts.front();
  return absl::StrReplaceAll(parts.back(), {{"{", ""}, {"}", ""}, {",", "|"}});
}

std::string FlagTerm(const CLI::Option& flag) {
  const std::string type = FlagValueType(flag);
  return absl::StrCat(flag.get_snames().empty() ? "" : "-" + flag.get_snames().front() + ",",
                      flag.get_name(), type.empty() ? "" : " ", type);
}

std::string FlagText(const CLI::Option& flag) {
  std::vector<std::string> notes;
  if (flag.get_required()) notes.emplace_back("required");
  for (const CLI::Option* other : flag.get_needs())
    notes.push_back("requires " + other->get_name());
  if (!flag.get_default_str().empty()) notes.push_back("default: " + flag.get_default_str());
  if (!flag.get_envname().empty()) notes.push_back("env: " + flag.get_envname());
  if (notes.empty()) return flag.get_description();
  const std::string suffix = "(" + absl::StrJoin(notes, "; ") + ")";
  const bool fits = kHelpTextColumn + flag.get_description().size() + suffix.size() < kHelpWidth;
  return flag.get_description() + (fits ? " " : "\n") + suffix;
}

std::vector<const CLI::Option*> ArgumentsOf(const CLI::App& command) {
  return command.get_options([](const CLI::Option* option) { return option->get_positional(); });
}

// Returns the flags of `command` and its parents. Global flags are returned only for the root.
std::vector<const CLI::Option*> FlagsOf(const CLI::App& command) {
  std::vector<const CLI::Option*> flags;
  const CLI::App* owner = &command;
  do {
    for (const CLI::Option* flag : owner->get_options()) {
      // Recent versions of CLI11 also list the flags of the parent.
      const CLI::App* const parent = owner->get_parent();
      if (parent != nullptr && parent->get_option_no_throw(flag->get_name()) == flag) continue;
      if (flag->nonpositional() && flag != owner->get_help_ptr()) flags.push_back(flag);
    }
    owner = owner->get_parent();
  } while (owner != nullptr && owner->get_parent() != nullptr);
  return flags;
}

std::string UsageOf(const CLI::App& command) {
  std::string usage = CommandPath(command);
  if (!command.get_subcommands({}).empty()) {
    usage += command.get_require_subcommand_min() > 0 ? " COMMAND" : " [COMMAND]";
  }
  for (const CLI::Option* argument : ArgumentsOf(command)) {
    std::string name = absl::AsciiStrToUpper(argument->get_name());
    if (argument->get_expected_max() > 1) name += "...";
    usage += argument->get_required() ? " " + name : " [" + name + "]";
  }
  for (const CLI::Option* flag : FlagsOf(command)) {
    if (flag->get_required()) usage += " " + FlagTerm(*flag);
  }
  return usage + " [FLAGS]";
}

// A command that only groups subcommands shows the first example of each subcommand.
std::vector<Example> ExamplesOf(const CLI::App& command) {
  std::vector<Example> examples = FindExamples(CommandPath(command));
  if (!examples.empty()) return examples;
  for (const CLI::App* subcommand : command.get_subcommands({})) {
    const std::vector<Example> found = FindExamples(CommandPath(*subcommand));
    if (!found.empty()) examples.push_back(found.front());
  }
  return examples;
}

std::string CommandSections(const CLI::App& parent) {
  const auto entry = [](const CLI::App* command) {
    return HelpEntry(command->get_name(), command->get_description());
  };
  std::vector<const CLI::App*> ungrouped = parent.get_subcommands({});
  std::string sections;
  if (parent.get_parent() == nullptr) {
    for (const CommandGroup& group : kCommandGroups) {
      std::string entries;
      for (const absl::string_view name : absl::StrSplit(group.names, ' ')) {
        const auto command = std::ranges::find(ungrouped, std::string(name), &CLI::App::get_name);
        if (command == ungrouped.end()) continue;
        entries += entry(*command);
        ungrouped.erase(command);
      }
      sections += HelpSection(group.heading, entries);
    }
  }
  std::string entries;
  for (const CLI::App* command : ungrouped) entries += entry(command);
  return sections + HelpSection(sections.empty() ? "Commands" : "Other commands", entries);
}

}  // namespace

std::string CommandPath(const CLI::App& command) {
  if (command.get_parent() == nullptr) return command.get_name();
  return CommandPath(*command.get_parent()) + " " + command.get_name();
}

std::string FormatHelp(const CLI::App& command) {
  const bool is_root = command.get_parent() == nullptr;
  std::vector<std::string> examples;
  for (const Example& example : ExamplesOf(command)) {
    examples.push_back(
        absl::StrCat("  # ", example.description, "\n  ", example.command_line, "\n"));
  }
  std::string arguments;
  for (const CLI::Option* argument : ArgumentsOf(command)) {
    arguments +=
        HelpEntry(absl::AsciiStrToUpper(argument->get_name()), argument->get_description());
  }
  std::string flags;
  for (const CLI::Option* flag : FlagsOf(command))
    flags += HelpEntry(FlagTerm(*flag), FlagText(*flag));

  std::string help = HelpParagraph(command.get_description() + ".");
  if (!command.get_footer().empty()) help += "\n" + HelpParagraph(command.get_footer());
  help += "\nUsage: " + UsageOf(command) + "\n";
  help += CommandSections(command);
  help += HelpSection("Examples", absl::StrJoin(examples, "\n"));
  help += HelpSection("Arguments", arguments);
  help += HelpSection(is_root ? "Global flags" : "Flags", flags);
  help += "\n";
  if (!command.get_subcommands({}).empty()) {
    help += "Run '" + CommandPath(command) + " COMMAND --help' for more about a command.\n";
  }
  if (!is_root)
    help += "Run 'synodctl --help' for global flags, such as --endpoints and -w json.\n";
  return help;
}

std::string FormatShortHelp(const CLI::App& command) {
  constexpr size_t kScreenWidth = 80;
  constexpr int kMaxBodyLines = 20;
  const auto wrap = [](const std::string& text) {
    return absl::StrJoin(WrapWords(text, kScreenWidth - 2), "\n  ") + "\n";
  };
  std::string help =
      wrap(command.get_description() + ".") + "\n" + wrap("Usage: " + UsageOf(command));
  std::string names;
  if (command.get_parent() == nullptr) {
    for (const CommandGroup& group : kCommandGroups)
      names += wrap(absl::StrCat(absl::StripSuffix(group.heading, " commands"), ": ", group.names));
  } else {
    for (const CLI::App* subcommand : command.get_subcommands({}))
      names += " " + subcommand->get_name();
    if (!names.empty()) names = wrap("Commands:" + names);
  }
  std::string flags;
  for (const CLI::Option* flag : FlagsOf(command)) flags += " " + flag->get_name();
  if (!names.empty()) help += "\n" + names;
  if (!flags.empty()) help += "\n" + wrap("Flags:" + flags);
  for (const Example& example : ExamplesOf(command)) {
    const std::string longer = absl::StrCat(
        help, "\n  # ", example.description, "\n  ",
        absl::StrJoin(WrapWords(example.command_line, kScreenWidth - 6), " \\\n    "), "\n");
    if (std::ranges::count(longer, '\n') <= kMaxBodyLines) help = longer;
  }
  return help + "\nRun '" + CommandPath(command) + " --help' for details.\n";
}

Json HelpToJson(const CLI::App& command) {
  Json help = {{"name", CommandPath(command)},
               {"description", command.get_description()},
               {"details", command.get_footer()},
               {"usage", UsageOf(command)},
               {"runnable", command.get_require_subcommand_min() == 0}};
  for (const char* list : {"examples", "arguments", "flags", "commands"})
    help[list] = Json::array();
  for (const Example& example : ExamplesOf(command)) {
    help["examples"].push_back(
        {{"description", example.description}, {"command_line", example.command_line}});
  }
  for (const CLI::Option* argument : ArgumentsOf(command)) {
    help["arguments"].push_back(
        {{"name", argument->get_name()}, {"description", argument->get_description()}});
  }
  for (const CLI::Option* flag : FlagsOf(command)) {
    help["flags"].push_back({{"name", flag->get_name()},
                             {"type", FlagValueType(*flag)},
                             {"description", ToSingleLine(FlagText(*flag))}});
  }
  for (const CLI::App* subcommand : command.get_subcommands({})) {
    help["commands"].push_back(HelpToJson(*subcommand));
  }
  return help;
}

}  // namespace synod::ctl
