#include "services/tools/archive/agent/policy.h"

#include <optional>
#include <vector>

#include "absl/strings/escaping.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_split.h"
#include "common/base/status_macros.h"
#include "services/tools/archive/envelope.h"
#include "services/tools/archive/object_io.h"

namespace synod::archive {
namespace {

constexpr size_t kMaxPolicyBytes = 64 << 10;

bool IsPolicyLost(const absl::Status& status) {
  return absl::IsNotFound(status) || absl::IsDataLoss(status);
}

Policy PolicyOf(const AgentOptions& options, absl::Duration retention) {
  Policy policy = {retention, {}};
  for (const Recipient& recipient : options.recipients)
    policy.recipients.insert(recipient.Abbreviation());
  return policy;
}

absl::Status WritePolicy(ObjectStore& store, const Policy& policy) {
  const std::string text = absl::StrCat(absl::FormatDuration(policy.retention), " ",
                                        absl::StrJoin(policy.recipients, " "));
  return store.Put(kPolicyName, Seal(kPolicyName, text, /*recipients=*/{}));
}

// Derives the policy of an archive that has none from its newest readable series. Its retention is
// unknown, so nothing expires unless the options say so. Returns NotFound for an empty location.
absl::StatusOr<Policy> InferPolicy(const AgentEnvironment& environment,
                                   absl::Span<const Catalog> catalogs) {
  absl::Status error = absl::NotFoundError("");
  for (auto catalog = catalogs.rbegin(); catalog != catalogs.rend(); ++catalog) {
    for (auto entry = catalog->series().rbegin(); entry != catalog->series().rend(); ++entry) {
      if (entry->second.objects.empty()) continue;
      const auto info = CheckObject(environment.store, entry->second.objects.back());
      if (info.ok()) {
        return Policy{environment.options.retention.value_or(absl::InfiniteDuration()),
                      {info->recipients.begin(), info->recipients.end()}};
      }
      if (!absl::IsDataLoss(info.status())) return info.status();
      if (!catalog->Windows().empty()) error = info.status();
    }
  }
  return error;
}

}  // namespace

std::string Policy::ToString() const {
  return absl::StrCat(
      "retention ",
      retention == absl::InfiniteDuration() ? "unlimited" : absl::FormatDuration(retention),
      recipients.empty() ? ", not encrypted" : ", encrypted for ",
      absl::CHexEscape(absl::StrJoin(recipients, " and ")));
}

absl::StatusOr<Policy> ReadPolicy(ObjectStore& store) {
  // Under a prefix-restricted permission, S3 denies a read of a missing object.
  ASSIGN_OR_RETURN(const bool exists, HasObject(store, kPolicyName));
  if (!exists) return absl::NotFoundError("the archive has no policy");
  ASSIGN_OR_RETURN(const std::string envelope, store.Get(kPolicyName));
  const auto text = Unseal(kPolicyName, envelope, /*identities=*/{}, kMaxPolicyBytes);
  const std::vector<std::string> words = absl::StrSplit(text.value_or(""), ' ', absl::SkipEmpty());
  absl::Duration retention;
  if (words.empty() || !absl::ParseDuration(words[0], &retention) ||
      retention <= absl::ZeroDuration())
    return absl::DataLossError("the archive's policy is damaged");
  return Policy{retention, {words.begin() + 1, words.end()}};
}

absl::Status EstablishPolicy(const AgentEnvironment& environment,
                             absl::Span<const Catalog> catalogs) {
  const AgentOptions& options = environment.options;
  const absl::StatusOr<Policy> stored = ReadPolicy(environment.store);
  const absl::StatusOr<Policy> current =
      IsPolicyLost(stored.status()) ? InferPolicy(environment, catalogs) : stored;
  if (!IsPolicyLost(current.status())) RETURN_IF_ERROR(current.status());
  const Policy wanted = PolicyOf(
      options, options.retention.value_or(current.ok() ? current->retention : kDefaultRetention));
  const bool is_change = current.ok() ? *current != wanted : !absl::IsNotFound(current.status());
  if (current.ok() && !current->recipients.empty() && wanted.recipients.empty()) {
    return absl::FailedPreconditionError(
        "the archive is encrypted; pass --recipient, or use a new location for unencrypted "
        "backups");
  }
  if (is_change && !options.change_policy) {
    return absl::FailedPreconditionError(
        absl::StrCat("the archive's policy (", current.ok() ? current->ToString() : "unreadable",
                     ") differs from the flags (", wanted.ToString(),
                     "); correct --retention and --recipient, or add --change-policy"));
  }
  if (is_change || !stored.ok()) RETURN_IF_ERROR(WritePolicy(environment.store, wanted));
  environment.logger.Info(is_change ? "changed the policy" : "using the policy")
      .With("policy", wanted.ToString());
  return absl::OkStatus();
}

absl::StatusOr<absl::Duration> FollowPolicy(const AgentEnvironment& environment,
                                            absl::Duration last_retention) {
  const Policy own = PolicyOf(environment.options, last_retention);
  const absl::StatusOr<Policy> stored = ReadPolicy(environment.store);
  if (IsPolicyLost(stored.status())) {
    RETURN_IF_ERROR(WritePolicy(environment.store, own));
    return last_retention;
  }
  RETURN_IF_ERROR(stored.status());
  if (stored->recipients == own.recipients) return stored->retention;
  return absl::AlreadyExistsError(absl::StrCat("another agent has changed the archive's policy (",
                                               stored->ToString(), "); update --recipient"));
}

}  // namespace synod::archive
