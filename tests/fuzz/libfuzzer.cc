// libFuzzer entry points.
//
//   synod-fuzz --target=NAME [--seeds=DIR] [libFuzzer flags] [FILE | CORPUS ...]
//
// If a FILE is given, the target runs on that input only. Otherwise, fuzzing starts from the given
// corpora. --seeds writes the target's seed inputs to DIR first.
#include <cstddef>
#include <cstdint>
#include <cstdlib>
#include <fstream>
#include <iostream>
#include <string>

#include "absl/strings/str_cat.h"
#include "absl/strings/string_view.h"
#include "absl/strings/strip.h"
#include "common/grpc/library_logging.h"
#include "tests/fuzz/target.h"

namespace synod::fuzz {
namespace {

const Target* target = nullptr;

void WriteSeeds(const std::string& directory) {
  int seed_index = 0;
  for (const std::string& seed : target->seeds()) {
    std::ofstream(absl::StrCat(directory, "/seed-", seed_index++), std::ios::binary) << seed;
  }
}

}  // namespace
}  // namespace synod::fuzz

extern "C" int LLVMFuzzerInitialize(int* argc, char*** argv) {
  std::string seed_directory;
  for (int i = 1; i < *argc; ++i) {
    absl::string_view argument = (*argv)[i];
    if (absl::ConsumePrefix(&argument, "--target=")) {
      synod::fuzz::target = synod::fuzz::FindTarget(argument);
    } else if (absl::ConsumePrefix(&argument, "--seeds=")) {
      seed_directory = std::string(argument);
    }
  }
  if (synod::fuzz::target == nullptr) {
    std::cerr << "synod-fuzz: --target is required; valid targets:";
    for (const auto& candidate : synod::fuzz::Targets()) std::cerr << " " << candidate.name;
    std::cerr << "\n";
    std::exit(2);
  }
  if (!seed_directory.empty()) synod::fuzz::WriteSeeds(seed_directory);
  synod::DisableProtobufLogging();
  return 0;
}

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  synod::fuzz::target->run(absl::string_view(reinterpret_cast<const char*>(data), size));
  return 0;
}
