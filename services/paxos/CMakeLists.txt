# The Paxos algorithm, as a deterministic library. It must not depend on clocks, threads, sockets or
# disks.
synod_library(paxos
  SOURCES
    acceptor.cc
    catch_up.cc
    command_queue.cc
    configuration.cc
    incarnations.cc
    election.cc
    leader.cc
    leader_placement.cc
    learner.cc
    message.cc
    outbox.cc
    promises.cc
    proposer.cc
    read_index.cc
    replica.cc
    replicated_log.cc
    value.cc
  DEPS synod::common absl::inlined_vector
  PRIVATE_DEPS PkgConfig::xxhash)
