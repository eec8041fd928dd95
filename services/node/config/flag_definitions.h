// The flags of synod-node, with their groups, descriptions and examples for --help. options.cc
// validates the values.
#ifndef SYNOD_SERVICES_NODE_CONFIG_FLAG_DEFINITIONS_H_
#define SYNOD_SERVICES_NODE_CONFIG_FLAG_DEFINITIONS_H_

#include <string>

#include "common/config/flags.h"
#include "services/node/config/listeners.h"
#include "services/node/config/logging.h"
#include "services/node/config/options.h"
#include "services/node/config/tls_flags.h"

namespace synod::node {

// Raw values of the flags that must be converted before they are stored in NodeOptions.
struct RawOptions {
  ListenerFlags listeners;
  std::string initial_advertise_peer_urls;
  std::string initial_cluster;
  std::string initial_cluster_state = "new";
  std::string auto_compaction_mode = "periodic";
  std::string auto_compaction_retention = "0";
  std::string feature_gates;  // Parsed by CheckEtcdFlags().
  std::string metrics = "extensive";
  LogFlags log;
  TlsFlags tls;
};

// Defines all flags. Flags::Parse() stores their values in `options` and `raw`.
void DefineFlags(Flags& flags, NodeOptions& options, RawOptions& raw);

}  // namespace synod::node

#endif  // SYNOD_SERVICES_NODE_CONFIG_FLAG_DEFINITIONS_H_
