#include "services/store/kv/txn.h"

#include <algorithm>
#include <utility>

#include "common/base/check.h"
#include "common/base/status_macros.h"

namespace synod::kv {
namespace {

// Iterates over a TxnPath, which records the branch (success or failure) chosen for a transaction
// and for each transaction nested in it.
class BranchCursor {
 public:
  explicit BranchCursor(const TxnPath& path) : next_(path.begin()) {}

  bool succeeded() const { return succeeded_; }
  const std::vector<Operation>& EnterNextBranch(const TxnRequest& request) {
    succeeded_ = *next_++;
    return succeeded_ ? request.success : request.failure;
  }

 private:
  TxnPath::const_iterator next_;
  bool succeeded_ = false;
};

absl::Status AppendChosenBranches(const TxnRequest& request, CompareEvaluator& evaluator,
                                  TxnPath* path) {
  ASSIGN_OR_RETURN(const bool succeeded, evaluator.Evaluate(request.compare));
  path->push_back(succeeded);
  for (const Operation& operation : succeeded ? request.success : request.failure) {
    if (const auto* nested = std::get_if<TxnRequest>(&operation)) {
      RETURN_IF_ERROR(AppendChosenBranches(*nested, evaluator, path));
    }
  }
  return absl::OkStatus();
}

// Checks the operations of a transaction, including nested transactions, in execution order.
class TxnChecker {
 public:
  TxnChecker(const Versions& versions, RevisionBounds bounds, const TxnPath& path)
      : versions_(versions), bounds_(bounds), branch_cursor_(path) {}

  absl::StatusOr<Error> operator()(const TxnRequest& request) {
    for (const Operation& operation : branch_cursor_.EnterNextBranch(request)) {
      absl::StatusOr<Error> error = std::visit(*this, operation);
      if (!error.ok() || *error != Error::kNone) return error;
    }
    return Error::kNone;
  }

  absl::StatusOr<Error> operator()(const RangeRequest& request) {
    return CheckRevisionInTxn(request, bounds_);
  }

  absl::StatusOr<Error> operator()(const DeleteRangeRequest& request) {
    deleted_ranges_.push_back({request.key, request.range_end});
    return Error::kNone;
  }

  // A valid transaction may delete an open-ended range and then put a key in that range. If that
  // put sets ignore_value or ignore_lease, etcd panics, because it checks the put only against the
  // state before the transaction. Synod returns kKeyNotFound instead.
  absl::StatusOr<Error> operator()(const PutRequest& request) {
    absl::StatusOr<Error> error = CheckPut(versions_, request);
    if (!error.ok() || *error != Error::kNone) return error;
    const bool reuses_previous_version = request.ignore_value || request.ignore_lease;
    const bool was_deleted =
        reuses_previous_version &&
        std::any_of(deleted_ranges_.begin(), deleted_ranges_.end(),
                    [&](const KeyRange& range) { return Contains(range, request.key); });
    return was_deleted ? Error::kKeyNotFound : Error::kNone;
  }

 private:
  const Versions& versions_;
  const RevisionBounds bounds_;
  BranchCursor branch_cursor_;
  std::vector<KeyRange> deleted_ranges_;
};

// Returns true for the ranges that a command never reads, however small they are. The work of
// reading the history differs between replicas, so it cannot be charged to a budget. A sort by
// value would stop the applier if one of the values is lost.
bool MustDefer(const RangeRequest& request, Revision current_revision) {
  return (request.revision > 0 && request.revision < current_revision) ||
         request.sort_target == SortTarget::kValue;
}

// Runs a transaction, including nested transactions. `mutation` is null for a read-only
// transaction.
class TxnRunner {
 public:
  TxnRunner(const Versions& versions, Revision revision, Mutation* mutation, const TxnPath& path,
            RequestBudget& budget)
      : versions_(versions),
        revision_(revision),
        mutation_(mutation),
        branch_cursor_(path),
        budget_(budget) {}

  absl::StatusOr<TxnResponse> Run(const TxnRequest& request) {
    const std::vector<Operation>& operations = branch_cursor_.EnterNextBranch(request);
    TxnResponse response{.succeeded = branch_cursor_.succeeded(), .responses = {}};
    response.responses.reserve(operations.size());
    for (const Operation& operation : operations) {
      absl::StatusOr<OperationResponse> result = std::visit(*this, operation);
      if (!result.ok()) return result.status();
      response.responses.push_back(*std::move(result));
    }
    return response;
  }

  absl::StatusOr<OperationResponse> operator()(const TxnRequest& request) { return Run(request); }

  absl::StatusOr<OperationResponse> operator()(const RangeRequest& request) {
    if (mutation_ != nullptr && MustDefer(request, mutation_->revision())) budget_.Exhaust();
    if (!budget_.is_exceeded()) {
      const Revision revision = mutation_ != nullptr ? mutation_->revision() : revision_;
      ASSIGN_OR_RETURN(RangeResponse response, ExecuteRange(versions_, request, revision, budget_));
      if (!budget_.is_exceeded()) return response;
    }
    if (mutation_ != nullptr) return RangeResponse{.deferred = mutation_->Defer(request)};
    auto read = std::make_shared<RangeRequest>(request);
    if (read->revision <= 0) read->revision = revision_;
    return RangeResponse{.deferred = std::move(read)};
  }

  absl::StatusOr<OperationResponse> operator()(const PutRequest& request) {
    SYNOD_CHECK(mutation_ != nullptr) << "put in a read-only transaction";
    return mutation_->Put(request, budget_);
  }

  absl::StatusOr<OperationResponse> operator()(const DeleteRangeRequest& request) {
    SYNOD_CHECK(mutation_ != nullptr) << "delete in a read-only transaction";
    return mutation_->DeleteRange(request, budget_);
  }

 private:
  const Versions& versions_;
  const Revision revision_;
  Mutation* const mutation_;
  BranchCursor branch_cursor_;
  RequestBudget& budget_;
};

}  // namespace

absl::StatusOr<Error> CheckPut(const Versions& versions, const PutRequest& request) {
  if (request.lease != 0) {
    ASSIGN_OR_RETURN(const auto lease, ReadLease(versions, request.lease));
    if (!lease.has_value()) return Error::kLeaseNotFound;
  }
  if (!request.ignore_value && !request.ignore_lease) return Error::kNone;
  bool found = false;
  RETURN_IF_ERROR(
      WalkLiveKeys(versions, {request.key, {}}, {}, [&](absl::string_view, const Version&) {
        found = true;
        return false;
      }));
  return found ? Error::kNone : Error::kKeyNotFound;
}

absl::StatusOr<TxnPath> ChooseBranches(const TxnRequest& request, CompareEvaluator& evaluator) {
  TxnPath path;
  RETURN_IF_ERROR(AppendChosenBranches(request, evaluator, &path));
  return path;
}

absl::StatusOr<Error> CheckTxn(const Versions& versions, const TxnRequest& request,
                               const TxnPath& path, RevisionBounds bounds) {
  return TxnChecker(versions, bounds, path)(request);
}

absl::StatusOr<TxnResponse> RunTxn(Mutation& mutation, const TxnRequest& request,
                                   const TxnPath& path, RequestBudget& budget) {
  return TxnRunner(mutation.versions(), mutation.revision(), &mutation, path, budget).Run(request);
}

absl::StatusOr<TxnResponse> RunReadOnlyTxn(const Versions& versions, const TxnRequest& request,
                                           const TxnPath& path, RevisionBounds bounds,
                                           RequestBudget& budget) {
  return TxnRunner(versions, bounds.revision, nullptr, path, budget).Run(request);
}

}  // namespace synod::kv
