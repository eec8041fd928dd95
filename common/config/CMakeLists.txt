synod_library(config
  SOURCES config_file.cc flags.cc flag_help.cc
  DEPS absl::status absl::statusor absl::strings absl::time
  PRIVATE_DEPS synod::base nlohmann_json::nlohmann_json PkgConfig::yaml)
