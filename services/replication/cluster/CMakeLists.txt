# The logic of a cluster member. The API layer is built on top of it. Threads, the clock, the disk
# and the network are injected, so that the simulator can run the same code.
#
#   local_member.h   connects the components listed here to the Paxos group (../group)
#   membership/      member IDs, the current member list and membership changes
#   lease/           lease renewal and expiry
#   maintenance/     auto-compaction, defragmentation, the corruption check, the NOSPACE alarm
#                    and the finalization of upgrades
#   snapshot/        snapshot download and installation, and recovery at startup
#   status/          the cached node status, and forwarding of requests to the leader
synod_library(cluster
  SOURCES
    local_member.cc
    lease/lease_expiry_queue.cc lease/lessor.cc
    maintenance/compactor.cc maintenance/corruption_checker.cc maintenance/defragmenter.cc
    maintenance/disk_space_monitor.cc
    maintenance/alarm_cleaner.cc maintenance/time_marker.cc
    maintenance/upgrade_finalizer.cc
    membership/cluster_identity.cc membership/join_decision.cc membership/member_changes.cc
    membership/membership_rules.cc membership/membership_tracker.cc membership/voter_verifier.cc
    membership/identity.cc membership/member_attributes.cc
    snapshot/snapshot_receiver.cc snapshot/state_recovery.cc
    status/leader_call.cc status/status_cache.cc
  DEPS synod::group synod::repair)
