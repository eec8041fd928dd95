#include "services/api/call.h"

#include <algorithm>
#include <utility>

#include "absl/strings/numbers.h"
#include "absl/strings/str_cat.h"
#include "common/check.h"
#include "common/etcd/metadata.h"
#include "common/etcd/outcome.h"
#include "common/grpc/slow_clients.h"
#include "common/utf8.h"
#include "services/api/error_table.h"
#include "services/kv/dedup/request_id.h"

namespace synod::api {
namespace {

// Reads of one kind that wait for a thread.
constexpr size_t kMaxQueuedReads = 16'384;
constexpr size_t kMaxQueuedLargeReads = 1'024;
// Of the whole store, one after the other.
constexpr size_t kMaxQueuedWholeReads = 16;
constexpr size_t kMaxQueuedPasswords = 1'024;

// Of all calls together: a request until it is answered, an answer until the client has it.
constexpr size_t kRequestBytes = 128 << 20;
constexpr size_t kAnswerBytes = 192 << 20;
constexpr size_t kAnswerBytesOfAClient = 32 << 20;

// One connection may have two backups at a time, and one principal three.
constexpr size_t kMaxBackups = 4;
constexpr FairShare::Reserves kBackupReserves = {1, 2, 2, 2};

// The part of a client's deadline, and its most, that is left for our answer to travel.
constexpr int kMarginPart = 10;
constexpr absl::Duration kMaxMargin = absl::Milliseconds(250);

// A timeout is the client's fault if its deadline leaves less time than this. Otherwise a client
// could make a healthy node look slow.
constexpr absl::Duration kMinFairTimeout = absl::Milliseconds(800);

// A read holds one of few threads, and the files of a state that a snapshot may have replaced. One
// of the whole store has a thread of its own and takes as long as its client waits.
constexpr absl::Duration kLongestRead = absl::Seconds(60);
constexpr size_t kSmallAnswerBytes = 4 << 20;
constexpr size_t kLargeAnswerBytes = 128 << 20;

// Room for two UUIDs. Every write may carry one, and replicas will have to remember it.
constexpr size_t kMaxRequestIdBytes = 80;

// How long the client of a call that arrives now waits for the answer to leave.
absl::Duration Patience(absl::Duration timeout) {
  return timeout - std::min(timeout / kMarginPart, kMaxMargin);
}

}  // namespace

CallEnvironment::CallEnvironment(ClientServerOptions given_options, Backend* given_backend)
    : backend(given_backend),
      options(std::move(given_options)),
      requests(kRequestBytes),
      answers(kAnswerBytes),
      streams(options.max_long_lived_calls),
      anonymous_streams(options.max_long_lived_calls / 8),
      backups(kMaxBackups, kBackupReserves),
      large_reads({.share_bytes = kAnswerBytesOfAClient,
                   .reads_of_a_client = kMaxQueuedLargeReads,
                   .reads = kMaxQueuedReads},
                  &answers),
      range_reads(options.read_threads, kMaxQueuedReads),
      whole_reads(1, kMaxQueuedWholeReads),
      writes(backend),
      passwords(options.password_threads, kMaxQueuedPasswords),
      tokens(options.tokens != nullptr
                 ? options.tokens
                 : std::make_shared<const Tokens>(nullptr, kDefaultTokenTtl, &clock)) {
  const NodeStatus status = backend->Status();
  cluster = status.cluster;
  self = status.self;
  name = status.name;
}

// What another program passes on is not the doing of the one that its certificate names.
std::string CallEnvironment::CertificateName(const GrpcStart& start) const {
  if (!options.certificates_name_users) return "";
  for (const char* forwarder : {etcd::kForwardedKey, "grpcgateway-accept"}) {
    if (start.headers.Get(forwarder).data() != nullptr) return "";
  }
  return (start.session != nullptr ? start.session : &start.connection->session())->PeerName();
}

Call::Call(const LoopEnvironment& environment, Method method, const GrpcStart& start)
    : AdmittedCall(environment, method, start),
      environment_(environment.server),
      gate_(environment.gate),
      method_(method),
      started_(environment_.backend->Now()) {
  client_deadline_ = started_ + Patience(timeout());
  if (options().observer != nullptr) options().observer->Started(method_);
}

Call::~Call() {
  ReleaseAnswer();
}

void Call::OnMessage(absl::string_view bytes) {
  if (std::exchange(parsed_, true)) {
    return Fail(absl::InvalidArgumentError("synod: the request cannot be parsed"));
  }
  if (const auto decoded = Decode(bytes, request_message()); !decoded.ok()) Fail(decoded.status());
}

void Call::OnHalfClose() {
  BeginAnew();
  if (!parsed_) return Fail(absl::InvalidArgumentError("synod: the request cannot be parsed"));
  begun_ = true;
  Begin();
}

void Call::BeginAnew() {
  started_ = backend().Now();
  deadline_ = std::min(client_deadline_, started_ + options().request_timeout);
  read_kind_ = ReadKind::kNone;
}

void Call::OutliveClient() {
  client_deadline_ = absl::InfiniteDuration();
  header_.member = environment_.self;
  BeginAnew();
}

void Call::OnCancel() {
  const bool working = begun_ && !std::exchange(sending_part_, false);
  working ? OnAbandon() : Fail(ToStatus(kv::Error::kGivenUp));
}

absl::Status Call::Admit() {
  if (!IsUtf8(Metadata(etcd::kClientApiVersionKey))) {
    return ToStatus(errors::kInvalidClientApiVersion);
  }
  if (Metadata(etcd::kHasLeaderKey) == "true" && !backend().Status().leader) {
    return ToStatus(group::Failure::kNoLeader);
  }
  const absl::string_view min_revision = Metadata(etcd::kMinRevisionKey);
  if (!min_revision.empty() && !absl::SimpleAtoi(min_revision, &min_revision_)) {
    return absl::InvalidArgumentError(absl::StrCat("synod: metadata synod-min-revision is '",
                                                   min_revision,
                                                   "'; it must be a revision in decimal"));
  }
  const absl::string_view request_id = Metadata(etcd::kRequestIdKey);
  if (request_id.size() > kMaxRequestIdBytes) {
    return absl::InvalidArgumentError(absl::StrCat("synod: metadata synod-request-id has ",
                                                   request_id.size(), " bytes; at most ",
                                                   kMaxRequestIdBytes, " are allowed"));
  }
  if (request_id.data() != nullptr && !kv::ParseRequestId(request_id).has_value()) {
    return absl::InvalidArgumentError(absl::StrCat(
        "synod: metadata synod-request-id is '", request_id,
        "'; it must be REVISION/TEXT: a revision of the store that you had seen before "
        "the first try, and what tells this write from your others"));
  }
  header_.request_id = std::string(request_id);
  return absl::OkStatus();
}

void Call::BeginRead(bool linearizable, ReadKind kind) {
  read_kind_ = kind;
  if (!linearizable && (min_revision_ == 0 || backend().View()->revision() >= min_revision_)) {
    return kind == ReadKind::kPoint ? ReadNewest() : PostRead();
  }
  caught_up_ = true;
  gate_.Await(client(), Deadline(), [this](group::Failure failure) {
    if (failure != group::Failure::kNone) return Fail(Explain(failure));
    read_kind_ == ReadKind::kPoint ? ReadNewest() : PostRead();
  });
}

// Only so many of them run at once, of all clients together.
void Call::PostRead() {
  const auto read = [this] { ReadNewest(); };
  const bool posted = read_kind_ == ReadKind::kLarge ? environment_.large_reads.Post(client(), read)
                      : read_kind_ == ReadKind::kWhole
                          ? environment_.whole_reads.Post(client(), read)
                          : environment_.range_reads.Post(client(), read);
  if (!posted) Fail(Explain(group::Failure::kOverloaded));
}

bool Call::KeepAnswer(size_t bytes) {
  if (bytes < kCountedAnswerBytes) return true;
  if (small_read() && !environment_.large_reads.HasRoom(client())) return false;
  if (read_kind_ != ReadKind::kLarge) return answer_memory_.Resize(bytes);
  return answer_memory_.Await(bytes, [this] { return Abandoned(); });
}

void Call::ReleaseAnswer() {
  if (answer_memory_.taken() == 0) return;
  answer_memory_.Resize(0);
  environment_.large_reads.OnReleased(client());
}

void Call::SendPart(std::string messages) {
  PostToLoop([this, messages = std::move(messages)]() mutable {
    if (cancelled()) return Fail(ToStatus(kv::Error::kGivenUp));
    sending_part_ = true;
    Send(std::move(messages));
  });
}

void Call::OnAllSent() {
  if (!std::exchange(sending_part_, false)) return;
  ReleaseAnswer();
  BeginAnew();
  OnPartSent();
}

void Call::OnPartSent() {
  SYNOD_CHECK(false) << MethodName(method_);
}

void Call::LoseAnswer() {
  if (read_kind_ == ReadKind::kNone) return Fail(ToStatus(kv::Error::kAnswerDropped));
  FailRead(kv::Error::kGivenUp);
}

void Call::ReadNewest() {
  if (Abandoned()) {
    // A large read has waited for its turn in vain, which is no sign of a sick node.
    if (read_kind_ == ReadKind::kLarge) return Fail(Explain(group::Failure::kOverloaded));
    return FailRead(kv::Error::kGivenUp);
  }
  read_began_ = backend().Now();
  const std::shared_ptr<const kv::ReadView> view = backend().View();
  if (view->revision() < min_revision_) {
    const absl::Status too_new = absl::UnavailableError(
        absl::StrCat("synod: synod-min-revision ", min_revision_,
                     " is ahead of this member's revision ", view->revision()));
    return Fail(etcd::WithOutcome(too_new, etcd::Reason::kRejected, etcd::Execution::kNotExecuted));
  }
  if (MayRead(*view)) Read(*view);
}

bool Call::MayRead(const kv::ReadView& view) {
  if (!view.rights().enabled()) return true;
  const absl::Status refusal = Authorize(Needs(), view, [this] { return GivenUp(); });
  if (refusal.ok()) return true;
  if (absl::IsCancelled(refusal)) {
    FailRead(kv::Error::kGivenUp);
  } else if (caught_up_) {
    Fail(refusal);
  } else {
    PostToLoop([this, denial = refusal] { RecheckAfterRead(denial); });
  }
  return false;
}

void Call::RecheckAfterRead(const absl::Status& denial) {
  caught_up_ = true;
  gate_.Await(client(), Deadline(), [this, denial](group::Failure failure) {
    if (IsQuorumUnavailable(failure)) return Fail(denial);
    if (failure != group::Failure::kNone) return Fail(Explain(failure));
    read_kind_ == ReadKind::kPoint ? ReadNewest() : PostRead();
  });
}

void Call::HashInTurn(const ClientId& share, std::function<void()> work) {
  // One who has gone must not keep the others waiting.
  const bool posted = environment_.passwords.Post(share, [this, work = std::move(work)] {
    if (cancelled()) return Fail(ToStatus(kv::Error::kGivenUp));
    if (backend().Now() >= deadline_) return Fail(Explain(group::Failure::kTimeout));
    work();
  });
  if (!posted) Fail(Explain(group::Failure::kOverloaded));
}

size_t Call::answer_bytes() const {
  return small_read() ? kSmallAnswerBytes : kLargeAnswerBytes;
}

bool Call::GivenUp() const {
  return Abandoned() ||
         (small_read() && environment_.backend->Now() - read_began_ > options().longest_small_read);
}

bool Call::Abandoned() const {
  const bool whole = read_kind_ == ReadKind::kWhole;
  const absl::Duration until =
      whole ? client_deadline_ : std::min(client_deadline_, started_ + kLongestRead);
  return cancelled() || environment_.backend->Now() >= until;
}

void Call::FailRead(kv::Error error) {
  const bool needs_more = error == kv::Error::kAnswerTooLarge || error == kv::Error::kGivenUp;
  if (small_read() && needs_more && !Abandoned()) {
    read_kind_ = ReadKind::kLarge;
    return PostRead();
  }
  if (error == kv::Error::kAnswerTooLarge) return Fail(AnswerTooLarge(kLargeAnswerBytes));
  const bool late = error == kv::Error::kGivenUp && !cancelled();
  Fail(late ? Explain(group::Failure::kTimeout) : ToStatus(error));
}

void Call::Read(const kv::ReadView&) {
  SYNOD_CHECK(false) << MethodName(method_);
}

void FillHeader(const CallEnvironment& environment, kv::Revision revision,
                etcdserverpb::ResponseHeader* header) {
  header->set_cluster_id(environment.cluster.value());
  header->set_member_id(environment.self.value());
  header->set_revision(revision);
  header->set_raft_term(environment.backend->ballot_round());
}

void Call::Complete(kv::Revision revision) {
  HeaderList trailers;
  trailers.Add(etcd::kRevisionKey, absl::StrCat(revision), /*never_index=*/true);
  Answer(absl::OkStatus(), TakeResponse(), std::move(trailers));
}

void Call::Answer(const absl::Status& status, std::string message, HeaderList trailers) {
  trailers.Add(etcd::kMemberKey, environment_.name);
  if (options().observer != nullptr) {
    options().observer->Finished(method_, status, backend().Now() - started_);
  }
  // A later step of a call says nothing about the writes of its earlier steps.
  const bool partly_executed = has_written_ && !status.ok();
  Finish(partly_executed ? etcd::WithExecution(status, etcd::Execution::kUnknown) : status,
         std::move(trailers), std::move(message));
}

absl::Status Call::Explain(group::Failure failure) const {
  const bool cut_off =
      failure == group::Failure::kTimeout &&
      environment_.backend->Status().quorum_contact_age > environment_.options.quorum_contact_limit;
  if (cut_off) {
    return etcd::WithOutcome(ToStatus(errors::kTimeoutDueToConnectionLost), etcd::Reason::kIsolated,
                             etcd::Execution::kUnknown);
  }
  const bool timed_out =
      failure == group::Failure::kTimeout || failure == group::Failure::kTimeoutNotApplied;
  if (timed_out && client_deadline_ - started_ < kMinFairTimeout) {
    return etcd::WithOutcome(ToStatus(failure), etcd::Reason::kDeadline, etcd::Execution::kUnknown);
  }
  return ToStatus(failure);
}

}  // namespace synod::api
