# synodctl is an ordinary client. It accesses a running cluster only through the public API.
#
#   program.h   parses the command line and runs one command
#   cli/        help, examples, flag types and usage errors
#   commands/   the flags and the implementation of each command
#   backup/     the commands `backup`, `restore` and `migrate`
#   follow/     the command `migrate --follow`
#   store/      the commands `du`, `history` and `undo`
#   paxos/      the commands `paxos status` and `paxos trace --election`
#   tls/        the command `tls`
#   kubernetes/ the command that keeps the Helm chart from bootstrapping a cluster twice
#   client/     connections, authentication and retries
#   output/     JSON, tables and progress
synod_library(ctl
  SOURCES
    backup/backup_commands.cc
    backup/cluster_source.cc
    backup/convert_command.cc
    backup/keygen_command.cc
    backup/migrate_command.cc
    backup/restore_command.cc
    balancer/admin_client.cc
    balancer/balancer_commands.cc
    balancer/explain_command.cc
    balancer/route_commands.cc
    cli/archive_flags.cc
    cli/environment.cc cli/flag_types.cc
    cli/help.cc
    cli/misread_words.cc
    cli/parse_error.cc
    client/deletion_watcher.cc
    client/http_get.cc
    client/lease_renewer.cc
    client/long_running_command.cc
    client/member_lookup.cc
    client/password.cc
    client/resolve_time.cc
    client/retrying_client.cc
    client/session.cc
    client/shard_lookup.cc
    client/survey.cc
    client/watch_reader.cc
    commands/atomic_file_writer.cc commands/backup_destination.cc
    commands/auth_commands.cc
    commands/backup_directory.cc
    commands/backup_source.cc
    commands/child_program.cc
    commands/cluster_commands.cc
    commands/cluster_version.cc
    commands/commands.cc
    commands/completion.cc
    commands/frame.cc
    commands/full_screen.cc
    commands/import.cc
    commands/kv_commands.cc
    commands/lease_commands.cc
    commands/load_frame.cc
    commands/lock_commands.cc
    commands/lock_guard.cc
    commands/maintenance_commands.cc
    commands/member_commands.cc
    commands/node_commands.cc
    commands/process_tree.cc
    commands/recover_command.cc
    commands/sample.cc
    commands/shard_commands.cc
    commands/snapshot_commands.cc
    commands/top_command.cc
    commands/txn_script.cc
    commands/watch_command.cc
    follow/change_stream.cc
    follow/comparison.cc
    follow/etcd_releases.cc
    follow/follow_command.cc
    follow/followed_etcd.cc
    follow/follower.cc
    kubernetes/bootstrap_recorder.cc
    kubernetes/control_loop.cc
    kubernetes/kubernetes_api.cc
    kubernetes/pod_updater.cc
    output/diagnosis.cc
    output/json.cc
    output/progress_meter.cc
    output/shards.cc
    output/table.cc
    output/terminal.cc
    output/value_text.cc
    paxos/election_trace.cc
    paxos/status.cc
    program.cc
    store/du_command.cc
    store/history_command.cc
    store/prefix_history.cc
    store/undo_client.cc
    store/undo_command.cc
    store/undo_report.cc
    tls/tls_commands.cc
  DEPS
    synod::common
    absl::status absl::statusor absl::strings absl::time synod::stubs
  PRIVATE_DEPS
    synod::archive synod::conversion
    synod::etcd_snapshot synod::grpc_credentials synod::migration synod::node synod::recovery
    synod::routing_config synod::storage synod::undo
    absl::str_format CLI11::CLI11 nlohmann_json::nlohmann_json)
synod_binary(synodctl SOURCES main.cc DEPS synod::commit synod::ctl)

# Loading gRPC and its 40 libraries would take a third of a short command's time, so synodctl
# contains them if the system has their archives. LLD prefers an archive to a later shared library,
# even for the symbols that later inputs need. OpenSSL stays shared, for its security updates.
get_target_property(grpc_library gRPC::grpc++ LOCATION)
cmake_path(GET grpc_library PARENT_PATH grpc_dir)
if(SYNOD_HAS_LLD AND NOT SYNOD_SANITIZER AND EXISTS ${grpc_dir}/libgrpc++.a)
  set(archives grpc++ grpc gpr upb* utf8_* address_sorting re2 protobuf absl_*)
  list(TRANSFORM archives REPLACE ".+" "${grpc_dir}/lib\\0.a")
  file(GLOB archives ${archives})
  # The loader searches the shared libraries in order, so those with the most symbols come first.
  target_link_options(synodctl PRIVATE ${archives} LINKER:-lstdc++ ${OPENSSL_CRYPTO_LIBRARY} -lc
    LINKER:--exclude-libs,ALL,--gc-sections,-z,pack-relative-relocs)
endif()
