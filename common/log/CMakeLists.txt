synod_library(log
  SOURCES logger.cc repeat_limiter.cc
  DEPS synod::base absl::strings absl::time absl::synchronization absl::flat_hash_map
  PRIVATE_DEPS nlohmann_json::nlohmann_json spdlog::spdlog)
