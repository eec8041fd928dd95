// The `backup` commands, which write and read a continuous backup. Only `run` and `detach` connect
// to a cluster.
#include <CLI/CLI.hpp>
#include <iostream>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "absl/strings/str_cat.h"
#include "common/base/status_macros.h"
#include "common/base/time_text.h"
#include "common/http/server/server.h"
#include "common/process/stop_signals.h"
#include "services/node/recovery/restore.h"
#include "services/tools/archive/agent/agent.h"
#include "services/tools/archive/agent/policy.h"
#include "services/tools/archive/archive_reader.h"
#include "services/tools/archive/envelope.h"
#include "services/tools/archive/restore.h"
#include "services/tools/archive/snapshot_file.h"
#include "services/tools/ctl/backup/cluster_source.h"
#include "services/tools/ctl/cli/archive_flags.h"
#include "services/tools/ctl/cli/flag_types.h"
#include "services/tools/ctl/client/resolve_time.h"
#include "services/tools/ctl/commands/backup_destination.h"
#include "services/tools/ctl/commands/backup_source.h"
#include "services/tools/ctl/commands/commands.h"
#include "services/tools/ctl/output/json.h"
#include "services/tools/ctl/output/progress_meter.h"
#include "services/tools/ctl/output/table.h"
#include "services/tools/ctl/output/terminal.h"

namespace synod::ctl {
namespace {

// Shorter than the default grace period of Kubernetes.
constexpr absl::Duration kAgentGracePeriod = absl::Seconds(25);

struct BackupArguments {
  std::string location;
  archive::S3Options s3;
  archive::AgentOptions agent;
  absl::Duration retention;  // Zero if the flag is not set.
  std::string listen_metrics;
  archive::RestoreOptions restore;
  std::string file;
  std::vector<archive::Recipient> file_recipients;
};

absl::Status RunBackupAgent(const Session& session, const BackupArguments& arguments,
                            StopSignals& signals) {
  ASSIGN_OR_RETURN(const auto store, archive::OpenObjectStore(arguments.location, arguments.s3));
  const SystemClock clock;
  Logger logger({.format = session.json() ? LogFormat::kJson : LogFormat::kText}, &clock);
  ClusterSource source(&session);
  const archive::AgentEnvironment environment = {arguments.agent, source, *store, clock, logger};
  archive::Agent agent(&environment);
  std::unique_ptr<HttpServer> server;
  if (!arguments.listen_metrics.empty()) {
    const auto endpoints = std::make_shared<HttpEndpoints>(
        agent.HttpHandlers(), "This is the metrics port of a backup agent.");
    ASSIGN_OR_RETURN(server, HttpServer::Start({.program = "synodctl",
                                                .listen = {arguments.listen_metrics},
                                                .endpoints = endpoints,
                                                .logger = &logger},
                                               &clock));
  }
  signals.SetGracePeriod(kAgentGracePeriod);
  RETURN_IF_ERROR(agent.Run([&](absl::Duration timeout) {
    return signals.Wait(timeout) == StopSignals::Request::kStop;
  }));
  const archive::Progress progress = agent.progress();
  ResultPrinter(session.json())
      .Add({{"revision", progress.uploaded.revision}, {"has_base", progress.has_base}},
           progress.has_base
               ? absl::StrCat("Archived through revision ", progress.uploaded.revision, "\n")
               : "Stopped before a base was confirmed; see 'synodctl backup list'\n");
  return absl::OkStatus();
}

void PrintCatalog(const archive::Catalog& catalog, ResultPrinter& result) {
  const auto time_of = [](archive::Mark mark) {
    return FormatTimeText(absl::FromUnixMillis(mark.time_ms));
  };
  Json json = {{"uuid", catalog.cluster().ToString()},
               {"bytes", catalog.stored_bytes()},
               {"windows", Json::array()},
               {"gaps", Json::array()},
               {"bases", Json::array()},
               {"problems", catalog.Problems()},
               {"unreadable", Json::array()}};
  for (const auto& [id, series] : catalog.series()) {
    if (!series.is_base() || series.is_broken()) continue;
    json["bases"].push_back(
        {{"revision", series.newest.to_revision}, {"time", time_of(series.written_end())}});
  }
  const size_t base_count = json["bases"].size();
  std::string text = absl::StrCat("Cluster ", catalog.cluster().ToString(), " (",
                                  FormatBytes(catalog.stored_bytes()), ", ", base_count,
                                  base_count == 1 ? " base)\n" : " bases)\n");
  if (base_count == 0) text += "  Nothing is restorable without a base\n";
  const std::vector<archive::Gap> gaps = catalog.Gaps();
  auto gap = gaps.begin();
  for (const auto& [first, last] : catalog.Windows()) {
    json["windows"].push_back({{"first_revision", first.revision},
                               {"last_revision", last.revision},
                               {"first_time", time_of(first)},
                               {"last_time", time_of(last)}});
    absl::StrAppend(&text, "  Restorable: revisions ", first.revision, "-", last.revision, ", ",
                    time_of(first), " to ", time_of(last), "\n");
    if (gap == gaps.end() || gap->first_revision - 1 != last.revision) continue;
    json["gaps"].push_back({{"first_revision", gap->first_revision},
                            {"last_revision", gap->last_revision},
                            {"cause", gap->is_damage ? "damage" : "compaction"}});
    absl::StrAppend(
        &text, "  Gap:        revisions ", gap->first_revision, "-", gap->last_revision,
        gap->is_damage ? ", because of damage\n" : ", because a compaction overtook the agent\n");
    ++gap;
  }
  for (const std::string& problem : catalog.Problems())
    absl::StrAppend(&text, "  Damage:     ", ToSingleLine(problem), "\n");
  for (const absl::Status& error : catalog.read_errors()) {
    json["unreadable"].push_back(std::string(error.message()));
    absl::StrAppend(&text, "  Unreadable: ", ToSingleLine(error.message()), "\n");
  }
  result.Append("clusters", json, text);
}

absl::Status CheckIntactAndReadable(const archive::Catalog& catalog) {
  if (const std::vector<std::string> problems = catalog.Problems(); !problems.empty())
    return absl::DataLossError("the archive is damaged: " + problems.front());
  return catalog.read_errors().empty() ? absl::OkStatus() : catalog.read_errors().front();
}

absl::Status ListBackups(const Session& session, const BackupArguments& arguments) {
  ASSIGN_OR_RETURN(const auto store, archive::OpenObjectStore(arguments.location, arguments.s3));
  ASSIGN_OR_RETURN(const auto catalogs,
                   archive::FindCatalogs(*store, arguments.restore.cluster_uuid));
  ResultPrinter result(session.json());
  for (const archive::Catalog& catalog : catalogs) PrintCatalog(catalog, result);
  if (const auto policy = archive::ReadPolicy(*store); policy.ok())
    result.Add({{"policy", policy->ToString()}}, "Policy: " + policy->ToString() + "\n");
  for (const archive::Catalog& catalog : catalogs) RETURN_IF_ERROR(CheckIntactAndReadable(catalog));
  return absl::OkStatus();
}

absl::Status VerifyBackups(const Session& session, const BackupArguments& arguments) {
  ASSIGN_OR_RETURN(const auto store, archive::OpenObjectStore(arguments.location, arguments.s3));
  ASSIGN_OR_RETURN(auto catalogs, archive::FindCatalogs(*store, arguments.restore.cluster_uuid));
  ResultPrinter result(session.json());
  absl::Status verdict;
  int64_t unencrypted = 0;
  for (archive::Catalog& catalog : catalogs) {
    archive::ArchiveReader reader(store.get(), &catalog, arguments.restore.identities);
    ProgressMeter progress("Verifying the archive");
    std::vector<absl::Span<const archive::Object>> objects;
    for (const auto& [id, series] : catalog.series()) objects.emplace_back(series.objects);
    reader.ReportProgress(objects, std::bind_front(&ProgressMeter::Add, &progress));
    RETURN_IF_ERROR(reader.VerifyAll());
    progress.Stop();
    unencrypted += reader.unencrypted_reads();
    PrintCatalog(catalog, result);
    verdict.Update(CheckIntactAndReadable(catalog));
    if (catalog.Windows().empty()) {
      verdict.Update(absl::FailedPreconditionError(
          absl::StrCat("cluster ", catalog.cluster().ToString(), " has no base yet")));
    }
  }
  RETURN_IF_ERROR(verdict);
  if (arguments.restore.identities.empty()) {
    result.Add({{"verified", "checksums"}}, "All objects are intact\n");
  } else {
    result.Add({{"verified", "contents"}, {"unencrypted_objects", unencrypted}},
               unencrypted == 0
                   ? "All objects are intact and can be decrypted\n"
                   : absl::StrCat("All objects are intact, but ", unencrypted,
                                  unencrypted == 1 ? " is" : " are", " not encrypted\n"));
  }
  return absl::OkStatus();
}

absl::Status ExportBackup(const Session& session, const BackupArguments& arguments) {
  if (arguments.file == "-")
    return absl::InvalidArgumentError("cannot export to stdout; specify a file");
  BackupDestination file(arguments.file, arguments.s3);
  const archive::RestoreOptions& options = arguments.restore;
  const BackupSource source = {arguments.location, arguments.s3, options};
  ASSIGN_OR_RETURN(const auto snapshot, source.Export(arguments.file_recipients, file));

  const archive::RestorePoint& point = snapshot.point;
  ResultPrinter result(session.json());
  if (point.is_unordered)
    WarnOfUnorderedRevision(point.revision, "use --time to include it", result);
  result.Add({{"path", arguments.file},
              {"cluster_uuid", point.cluster_uuid},
              {"revision", point.revision}},
             absl::StrCat("Exported revision ", point.revision, " to ", arguments.file, "\n"));
  if (point.time) {
    const std::string time = FormatTimeText(*point.time);
    result.Add({{"time", time}}, "This is the state at " + time + "\n");
    if (options.time) {
      WarnIfTimeIsUncertain({point.revision, *point.time, point.uncertain_revision}, *options.time,
                            "--rev", result);
    }
  }
  const int64_t min_bump = snapshot.newest_revision - snapshot.stream->revision() + 1;
  const absl::Time now = SystemClock().Wall();
  const int64_t revision = snapshot.stream->revision();
  // The archive is ahead of the default only after a wrong clock or a very large bump.
  const std::string advice =
      recovery::DefaultFirstRevision(revision, now) > snapshot.newest_revision
          ? "the default is enough"
          : absl::StrCat("use --bump-revision=",
                         recovery::DefaultFirstRevision(snapshot.newest_revision, now) - revision);
  result.Add({{"newest_revision", snapshot.newest_revision}, {"min_revision_bump", min_bump}},
             absl::StrCat("'snapshot restore' must bump the revision by at least ", min_bump, "; ",
                          advice, "\n"));
  return absl::OkStatus();
}

void AddBackupRunFlags(CLI::App& command, BackupArguments& arguments) {
  archive::AgentOptions& options = arguments.agent;
  AddRecipientFlag(command, options.recipients);
  AddDurationFlag(command, "--retention", arguments.retention,
                  "How long each state remains restorable")
      ->default_str("the archive's, initially 7d");
  command.add_flag("--change-policy", options.change_policy,
                   "Replace the archive's retention and recipients with the given ones");
  AddDurationFlag(command, "--base-interval", options.base_interval,
                  "Time between full copies of the store");
  AddDurationFlag(command, "--upload-interval", options.upload_interval,
                  "Time between uploads of changes");
  command
      .add_option("--listen-metrics", arguments.listen_metrics,
                  "Address that serves /metrics, /livez and /readyz")
      ->type_name("HOST:PORT");
  command.footer(
      "Requires the root role. Runs until SIGTERM or SIGINT, and then uploads the remaining "
      "changes.");
}

void AddBackupExportFlags(CLI::App& command, BackupArguments& arguments) {
  archive::RestoreOptions& options = arguments.restore;
  command.add_option("file", arguments.file, "Snapshot to write: a file or s3://BUCKET/FILE")
      ->type_name("BACKUP")
      ->required();
  AddTargetFlags(command, options);
  command
      .add_option("--temp-dir", options.temp_dir,
                  "Directory for temporary files (default: that of the file)")
      ->type_name("DIR");
  command.add_flag("--raise-revision", options.raise_revision,
                   "Give the snapshot the highest revision of any cluster in the archive");
  AddIdentityFlag(command, options.identities);
  AddRecipientFlag(command, arguments.file_recipients);
}

}  // namespace

void AddBackupCommands(CLI::App& app, Action& action) {
  auto* group =
      app.add_subcommand("backup", "Backs up continuously, and recovers any point in time")
          ->require_subcommand(1);
  const auto arguments = std::make_shared<BackupArguments>();
  const auto exit_code = [](const absl::Status& status) {
    return status.ok() ? kOk : Session::Fail(status);
  };
  const auto add = [&](const char* name, const char* description) {
    auto* command = group->add_subcommand(name, description);
    command->add_option("archive", arguments->location, "Directory or s3://BUCKET/PREFIX")
        ->required();
    AddS3Flags(*command, arguments->s3);
    return command;
  };
  const auto add_reader = [&](const char* name, const char* description, auto function) {
    auto* command = add(name, description);
    command
        ->add_option("--cluster-uuid", arguments->restore.cluster_uuid,
                     "Cluster to use if the archive holds several")
        ->type_name("UUID");
    return SetAction(command, action, [=](const Session& session) {
      const absl::Status status = function(session, *arguments);
      return status.ok() ? kOk : Session::FailReadingBackup(status);
    });
  };

  auto* run = add("run", "Copies all changes to an archive until it is stopped");
  AddBackupRunFlags(*run, *arguments);
  run->callback([=, &action] {
    if (run->count("--retention") > 0) arguments->agent.retention = arguments->retention;
    StopSignals& signals = StopSignals::Install("synodctl");  // Before the session starts threads.
    action = [=, &signals](const Session& session) {
      return exit_code(RunBackupAgent(session, *arguments, signals));
    };
  });
  add_reader("list", "Lists the revisions and times that an archive can restore", ListBackups);
  AddIdentityFlag(
      *add_reader("verify", "Reads all objects of an archive and reports damage", VerifyBackups),
      arguments->restore.identities);
  AddBackupExportFlags(
      *add_reader("export", "Writes a snapshot of any archived revision or time", ExportBackup),
      *arguments);
  SetAction(group->add_subcommand("detach", "Ends the cluster's warning about a stopped agent"),
            action, [=](const Session& session) {
              const absl::Status status = ClusterSource(&session).RecordBackup(/*revision=*/0);
              if (status.ok())
                ResultPrinter(session.json()).Add(Json::object(), "No backup agent is expected\n");
              return exit_code(status);
            });
  AddKeygenCommand(*group, action);
}

}  // namespace synod::ctl
