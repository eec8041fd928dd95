synod_library(log
  SOURCES log_outputs.cc logger.cc repeat_limiter.cc
  DEPS synod::base absl::strings absl::time absl::synchronization absl::flat_hash_map
    absl::flat_hash_set
  PRIVATE_DEPS nlohmann_json::nlohmann_json spdlog::spdlog)
