// An Env that reads the real file system and discards all modifications. Opening an acceptor log
// rewrites some of its files and preallocates others. With this Env, the ordinary code can open a
// log that must remain unchanged, even on a read-only file system. The log never reads back what it
// writes while it is being opened.
//
// Thread safety: see storage::Env.
#ifndef SYNOD_SERVICES_RECOVERY_READ_ONLY_ENV_H_
#define SYNOD_SERVICES_RECOVERY_READ_ONLY_ENV_H_

#include "services/storage/env.h"

namespace synod::recovery {

// Returns the Env. It is never destroyed.
storage::Env* ReadOnlyEnv();

}  // namespace synod::recovery

#endif  // SYNOD_SERVICES_RECOVERY_READ_ONLY_ENV_H_
