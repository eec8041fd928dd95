// Exactly once: a write that its client has named runs one time, however often it is sent, and each
// try gets the answer of the first.
//
// A name, the request id, is "REVISION/TEXT": a revision that the client had seen before its first
// try, and what tells this write from its others. Answers are kept in the engine, so that memory
// does not grow with them and every snapshot has them, and the oldest go first. Those that are gone
// ran at or below some revision, the horizon:
//   - With a later REVISION, and no answer here, the write has never run: it would have run behind
//     REVISION, so its answer would be here.
//   - With another one nobody can know. It is refused.
// No clock takes part, so replicas agree. One of as many named writes as answers are kept must have
// changed a key: without a new revision there is none behind the horizon.
//
// A refusal is no answer: it changed nothing, and a later try may fare better.
//
// Thread-safety: functions of their arguments. Status codes: versions.h.
#ifndef SYNOD_SERVICES_KV_FIRST_ANSWERS_H_
#define SYNOD_SERVICES_KV_FIRST_ANSWERS_H_

#include <optional>

#include "absl/status/status.h"
#include "absl/status/statusor.h"
#include "absl/strings/string_view.h"
#include "services/kv/command.h"
#include "services/kv/mvcc/versions.h"
#include "services/kv/mvcc/write_set.h"
#include "services/kv/types.h"

namespace synod::kv {

// The REVISION of a request id; nothing when the id has another form.
std::optional<Revision> SeenRevision(absl::string_view request_id);

// The answer to a command with a request id: the first one; or a refusal, when that is not known or
// the id is another write's. Nothing when the command has to run. `revision`: of the store now.
absl::StatusOr<std::optional<Result>> FindAnswer(const Versions& versions, const Command& command,
                                                 Revision revision);

// Of a store that begins anew: every write that it has not seen since `horizon` may have run.
void ForgetAnswers(WriteSet& writes, Revision horizon);

// Keeps the answer to a command with a request id that has run, and forgets old ones.
absl::Status KeepAnswer(WriteSet& writes, const Command& command, const Result& result,
                        const AnswerBounds& bounds);

}  // namespace synod::kv

#endif  // SYNOD_SERVICES_KV_FIRST_ANSWERS_H_
