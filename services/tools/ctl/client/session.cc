#include "services/tools/ctl/client/session.h"

#include <algorithm>
#include <iostream>

#include "absl/strings/ascii.h"
#include "absl/strings/match.h"
#include "absl/strings/str_cat.h"
#include "absl/strings/str_join.h"
#include "absl/strings/str_replace.h"
#include "absl/strings/strip.h"
#include "common/base/clock.h"
#include "common/base/escaping.h"
#include "common/base/parse.h"
#include "common/base/status_macros.h"
#include "common/config/user_file.h"
#include "common/etcd/errors.h"
#include "common/etcd/metadata.h"
#include "common/etcd/shard_map.h"
#include "common/grpc/credentials.h"
#include "common/net/socket.h"
#include "common/net/url.h"
#include "common/tls/tls_context.h"
#include "etcd/auth.grpc.pb.h"
#include "etcd/cluster.grpc.pb.h"
#include "etcd/maintenance.grpc.pb.h"
#include "services/tools/ctl/client/http_get.h"
#include "services/tools/ctl/client/password.h"
#include "services/tools/ctl/client/unary_call.h"
#include "services/tools/ctl/output/terminal.h"

namespace synod::ctl {
namespace {

constexpr absl::Duration kMaxProbeTime = absl::Seconds(1);
constexpr absl::string_view kTlsScheme = "https://";

// Normalizes an endpoint to host:port, prefixed with https:// if it uses TLS. A Unix domain
// socket is normalized to a unix or unixs URL.
absl::StatusOr<std::string> NormalizeEndpoint(absl::string_view text, bool tls) {
  ASSIGN_OR_RETURN(const ServerUrl url, ParseEndpoint(text, tls));
  return url.is_unix() || url.tls ? url.ToString() : url.address.ToString();
}

// Parses a comma-separated list whose entries are endpoints or have the form dns:///name:port.
absl::StatusOr<std::vector<AdminEndpoint>> ParseAdminEndpoints(absl::string_view list, bool tls) {
  std::vector<AdminEndpoint> admins;
  for (const std::string& item : SplitList(list)) {
    absl::string_view text = item;
    AdminEndpoint& admin = admins.emplace_back();
    if (absl::ConsumePrefix(&text, "dns:///")) {
      ASSIGN_OR_RETURN(const HostPort address, ParseHostPort(text));
      admin.dns_name = address.host;
    }
    ASSIGN_OR_RETURN(admin.endpoint, NormalizeEndpoint(text, tls));
  }
  if (admins.empty()) return absl::InvalidArgumentError("--admin is empty; expected host:port");
  return admins;
}

// Returns the name that the certificate of a unixs endpoint must match. As in etcd's client, it is
// the socket's file name without any port, so unixs://localhost:0 needs a certificate for
// localhost.
std::string UnixTlsServerName(absl::string_view socket_path) {
  const absl::string_view file_name = socket_path.substr(socket_path.rfind('/') + 1);
  return std::string(file_name.substr(0, file_name.rfind(':')));
}

// A call has no token, and so no user, if authentication was enabled after the last login. The
// lock and election services keep only the message of an error.
bool AsksForNewToken(const absl::Status& status) {
  const std::optional<etcd::Error> error = etcd::ErrorOf(status);
  return absl::IsUnauthenticated(status) || error == etcd::Error::kInvalidAuthToken ||
         error == etcd::Error::kAuthOldRevision || error == etcd::Error::kUserEmpty;
}

std::chrono::system_clock::time_point DeadlineAfter(absl::Duration duration) {
  return std::chrono::system_clock::now() + absl::ToChronoMilliseconds(duration);
}

}  // namespace

ExitCode ExitCodeOf(const absl::Status& status) {
  switch (status.code()) {
    case absl::StatusCode::kOk:
      return kOk;
    case absl::StatusCode::kUnavailable:
    case absl::StatusCode::kDeadlineExceeded:
    case absl::StatusCode::kUnauthenticated:
      return kBadConnection;
    case absl::StatusCode::kUnimplemented:
    case absl::StatusCode::kInternal:
    case absl::StatusCode::kDataLoss:
      return kServerError;
    default:
      return kError;
  }
}

absl::Status ToAbslStatus(const grpc::Status& status) {
  // The gRPC library reports an HTTP status only in the message. A proxy's 503 remains retryable.
  if (status.error_code() != grpc::StatusCode::UNAVAILABLE &&
      absl::StartsWith(status.error_message(), "Received http2 header with status")) {
    return absl::UnimplementedError(
        "the port serves HTTP but not gRPC; set --endpoints to a client port");
  }
  if (status.error_code() == grpc::StatusCode::UNIMPLEMENTED && status.error_message().empty()) {
    return absl::UnimplementedError(
        "the port does not serve this request; set --endpoints to a client port");
  }
  return absl::Status(static_cast<absl::StatusCode>(status.error_code()), status.error_message());
}

absl::StatusOr<Session> Session::Make(const GlobalFlags& flags) {
  Session session;
  const bool tls = !flags.tls.empty();
  if (flags.tls.certificate.empty() != flags.tls.key.empty()) {
    return absl::InvalidArgumentError("--cert and --key must be specified together");
  }
  if (tls) {  // The check is conditional because loading the system CAs takes about 100 ms.
    RETURN_IF_ERROR(TlsContext::Check(flags.tls));
  }
  session.tls_files_ = flags.tls;
  session.tls_credentials_ = ChannelCredentials(flags.tls);
  for (const std::string& text : SplitList(flags.endpoints)) {
    ASSIGN_OR_RETURN(std::string endpoint, NormalizeEndpoint(text, tls));
    session.endpoints_.push_back(std::move(endpoint));
  }
  if (session.endpoints_.empty()) {
    return absl::InvalidArgumentError("--endpoints is empty; expected host:port[,host:port...]");
  }
  ASSIGN_OR_RETURN(session.admin_endpoints_, ParseAdminEndpoints(flags.admin, tls));
  session.dial_timeout_ = flags.dial_timeout;
  session.command_timeout_ = flags.command_timeout;
  session.output_format_ = flags.output;
  session.user_ = flags.user;
  session.password_ = flags.password;
  if (!flags.password_file.empty()) {
    if (!flags.password.empty()) {
      return absl::InvalidArgumentError("--password and --password-file are mutually exclusive");
    }
    const absl::StatusOr<std::string> password = ReadSecretFile(flags.password_file);
    if (!password.ok()) {
      return absl::InvalidArgumentError(
          absl::StrCat("--password-file ", flags.password_file, ": ", password.status().message()));
    }
    session.password_ = *password;
  } else if (flags.password.empty() && !flags.user.empty()) {
    const size_t colon = flags.user.find(':');
    session.user_ = flags.user.substr(0, colon);
    session.password_ =
        colon == std::string::npos ? ReadPassword("Password: ") : flags.user.substr(colon + 1);
  }
  return session;
}

absl::StatusOr<Session> Session::WithAllMembers() const {
  using etcdserverpb::Cluster;
  ASSIGN_OR_RETURN(const auto list,
                   Call<Cluster>(NamingShard(), Connect(), &Cluster::Stub::MemberList, {}));
  Session cluster_session = *this;
  cluster_session.endpoints_.clear();
  for (const etcdserverpb::Member& member : list.members()) {
    cluster_session.endpoints_.insert(cluster_session.endpoints_.end(), member.clienturls().begin(),
                                      member.clienturls().end());
  }
  return cluster_session;
}

absl::StatusOr<Session> Session::ForOtherCluster(const std::string& endpoints,
                                                 const TlsFiles& tls) const {
  GlobalFlags flags;
  flags.endpoints = endpoints;
  flags.dial_timeout = dial_timeout_;
  flags.command_timeout = command_timeout_;
  flags.tls = tls.empty() ? tls_files_ : tls;
  ASSIGN_OR_RETURN(Session session, Make(flags));
  session.user_ = user_;
  session.password_ = password_;
  return session;
}

Session Session::NamingShard() const {
  return shard_.empty() ? ForShard(etcd::kRootShard, endpoints_) : *this;
}

Session Session::ForShard(std::string name, std::vector<std::string> endpoints) const {
  Session session = *this;
  session.shard_ = std::move(name);
  session.endpoints_ = std::move(endpoints);
  session.members_ = std::make_shared<KnownMembers>();
  return session;
}

bool Session::uses_tls() const {
  return absl::StartsWith(endpoints_.front(), kTlsScheme) ||
         absl::StartsWith(endpoints_.front(), "unixs:");
}

absl::StatusOr<std::shared_ptr<grpc::Channel>> Session::ConnectTo(
    const std::string& endpoint) const {
  ASSIGN_OR_RETURN(auto channel, Dial(endpoint));
  RETURN_IF_ERROR(EnsureToken(channel));
  return channel;
}

absl::StatusOr<std::vector<AdminEndpoint>> Session::ResolveAdminEndpoints() const {
  std::vector<AdminEndpoint> admins;
  for (const AdminEndpoint& admin : admin_endpoints_) {
    if (admin.dns_name.empty()) {
      admins.push_back(admin);
      continue;
    }
    absl::string_view host_port = admin.endpoint;
    const absl::string_view scheme = absl::ConsumePrefix(&host_port, kTlsScheme) ? kTlsScheme : "";
    ASSIGN_OR_RETURN(const auto addresses, Resolve(host_port, /*numeric_only=*/false));
    for (const SocketAddress& address : addresses) {
      admins.push_back({absl::StrCat(scheme, address.ToString()), admin.dns_name});
    }
  }
  return admins;
}

absl::Status Session::EnsureToken(const std::shared_ptr<grpc::Channel>& channel) const {
  if (user_.empty() || !token_->Get().empty()) return absl::OkStatus();
  return Authenticate(channel);
}

absl::Status Session::Authenticate(const std::shared_ptr<grpc::Channel>& channel) const {
  etcdserverpb::AuthenticateRequest request;
  request.set_name(user_);
  request.set_password(password_);
  etcdserverpb::AuthenticateResponse response;
  grpc::ClientContext context;
  context.set_deadline(CommandDeadline());
  const absl::Status status = ToAbslStatus(
      etcdserverpb::Auth::NewStub(channel)->Authenticate(&context, request, &response));
  if (absl::IsUnavailable(status) || absl::IsDeadlineExceeded(status)) {
    return absl::UnavailableError(status.message());
  }
  // FailedPrecondition means that authentication is disabled. In that case, continue without a
  // token.
  if (!status.ok() && !absl::IsFailedPrecondition(status)) {
    const bool has_outer_space = absl::StripAsciiWhitespace(password_) != password_;
    return absl::UnauthenticatedError(
        absl::StrCat(status.message(),
                     has_outer_space ? "; the given password starts or ends with a space" : ""));
  }
  token_->Set(response.token());
  return absl::OkStatus();
}

absl::Status Session::CallWithTokenRefresh(const std::shared_ptr<grpc::Channel>& channel,
                                           Attempt attempt) const {
  const uint64_t renewal_count = token_->renewal_count;
  absl::Status status = attempt(channel);
  if (!has_user() || !AsksForNewToken(status)) return status;

  absl::ReleasableMutexLock lock(&token_->renewal_mutex);
  if (token_->renewal_count == renewal_count) {
    status = Authenticate(channel);
    ++token_->renewal_count;
    if (!status.ok()) return status;
  }
  lock.Release();
  return attempt(channel);
}

absl::StatusOr<std::shared_ptr<grpc::Channel>> Session::Dial(const std::string& endpoint,
                                                             const std::string& dns_name) const {
  grpc::ChannelArguments arguments;
  arguments.SetMaxReceiveMessageSize(-1);
  // By default, gRPC honors the proxy environment variables even for localhost.
  arguments.SetInt(GRPC_ARG_ENABLE_HTTP_PROXY, 0);
  arguments.SetInt(GRPC_ARG_SERVICE_CONFIG_DISABLE_RESOLUTION, 1);
  // Use keepalive pings to detect a server that disappears without closing the connection. etcd
  // servers allow at most one ping every 5 s.
  arguments.SetInt(GRPC_ARG_KEEPALIVE_TIME_MS, 10'000);
  arguments.SetInt(GRPC_ARG_KEEPALIVE_TIMEOUT_MS, 6'000);
  arguments.SetInt(GRPC_ARG_HTTP2_MAX_PINGS_WITHOUT_DATA, 0);
  absl::string_view address = absl::StripPrefix(endpoint, "http://");
  bool tls = absl::ConsumePrefix(&address, kTlsScheme);
  std::string server_name = dns_name;
  std::string target(address);
  if (HasUnixScheme(endpoint)) {
    ASSIGN_OR_RETURN(const ServerUrl url, ParseServerUrl(endpoint));
    tls = url.tls;
    target = "unix:" + url.socket_path;
    server_name = UnixTlsServerName(url.socket_path);
  }
  if (tls && !server_name.empty()) arguments.SetSslTargetNameOverride(server_name);
  auto channel = grpc::CreateCustomChannel(
      target, tls ? tls_credentials_ : grpc::InsecureChannelCredentials(), arguments);
  if (channel->WaitForConnected(DeadlineAfter(dial_timeout_))) return channel;
  // gRPC does not expose why a connection failed. If the attempt is still pending, a probe would
  // only time out too.
  if (channel->GetState(/*try_to_connect=*/false) != GRPC_CHANNEL_CONNECTING) {
    const absl::Status cause = ProbeConnection(target, tls ? &tls_files_ : nullptr, server_name,
                                               std::min(dial_timeout_, kMaxProbeTime));
    if (!cause.ok()) return absl::UnavailableError(cause.message());
  }
  return absl::UnavailableError(
      absl::StrCat("no response within ", absl::FormatDuration(dial_timeout_)));
}

absl::StatusOr<std::shared_ptr<grpc::Channel>> Session::Connect() const {
  size_t index = 0;
  return ConnectStartingAt(&index);
}

absl::StatusOr<std::shared_ptr<grpc::Channel>> Session::ConnectStartingAt(size_t* index) const {
  std::vector<std::string> failures;
  absl::Status login;
  for (size_t offset = 0; offset < endpoints_.size(); ++offset) {
    const size_t candidate = (*index + offset) % endpoints_.size();
    auto channel = Dial(endpoints_[candidate]);
    if (!channel.ok()) {
      failures.push_back(
          absl::StrCat(endpoints_[candidate], " (", channel.status().message(), ")"));
      continue;
    }
    // A member that has dropped out still accepts connections.
    login = EnsureToken(*channel);
    if (absl::IsUnavailable(login)) continue;
    *index = candidate;
    RETURN_IF_ERROR(login);
    return channel;
  }
  RETURN_IF_ERROR(login);
  if (std::shared_ptr<grpc::Channel> channel = ConnectToKnownMember()) return channel;
  return absl::UnavailableError(absl::StrCat("cannot connect to ", absl::StrJoin(failures, " or "),
                                             "; check --endpoints and that the server is running"));
}

void Session::FollowMembers(const std::shared_ptr<grpc::Channel>& channel) const {
  using etcdserverpb::Cluster;
  constexpr absl::Duration kInterval = absl::Seconds(5);
  const MonotonicTime now = SystemClock().Monotonic();
  {
    const absl::MutexLock lock(&members_->mutex);
    if (now < members_->next_read_time) return;
    members_->next_read_time = now + kInterval;
  }
  const auto list = Call<Cluster>(*this, channel, &Cluster::Stub::MemberList, {});
  if (!list.ok()) return;

  const absl::MutexLock lock(&members_->mutex);
  members_->cluster_id = list->header().cluster_id();
  members_->urls.clear();
  // A single member often advertises localhost, where this machine may have a cluster of its own.
  if (list->members_size() == 1) return;
  for (const etcdserverpb::Member& member : list->members()) {
    for (const std::string& url : member.clienturls()) {
      if (absl::StartsWith(url, uses_tls() ? kTlsScheme : "http://")) members_->urls.push_back(url);
    }
  }
}

std::shared_ptr<grpc::Channel> Session::ConnectToKnownMember() const {
  using etcdserverpb::Cluster;
  absl::ReleasableMutexLock lock(&members_->mutex);
  const std::vector<std::string> urls = members_->urls;
  const uint64_t cluster_id = members_->cluster_id;
  lock.Release();

  for (const std::string& url : urls) {
    const auto channel = ConnectTo(url);
    const auto list = Call<Cluster>(*this, channel, &Cluster::Stub::MemberList, {});
    if (list.ok() && list->header().cluster_id() == cluster_id) return *channel;
  }
  return nullptr;
}

std::shared_ptr<grpc::Channel> Session::ConnectToMemberWithRole(Role role) const {
  using etcdserverpb::Maintenance;
  for (const std::string& endpoint : endpoints_) {
    const auto channel = ConnectTo(endpoint);
    const auto status = Call<Maintenance>(*this, channel, &Maintenance::Stub::Status, {});
    if (!status.ok()) continue;
    const bool is_leader = status->leader() == status->header().member_id();
    if (is_leader == (role == Role::kLeader)) return *channel;
  }
  return nullptr;
}

absl::StatusOr<std::string> Session::FetchHttp(const std::string& endpoint,
                                               absl::string_view path) const {
  return HttpGet(absl::StripPrefix(endpoint, "http://"), path, tls_files_, dial_timeout_);
}

std::chrono::system_clock::time_point Session::CommandDeadline() const {
  return DeadlineAfter(command_timeout_);
}

std::unique_ptr<grpc::ClientContext> Session::NewContext() const {
  auto context = std::make_unique<grpc::ClientContext>();
  context->set_deadline(CommandDeadline());
  AddToken(*context);
  if (!shard_.empty()) context->AddMetadata(etcd::kShardKey, shard_);
  return context;
}

void Session::AddLogin(grpc::ClientContext& context) const {
  if (user_.empty()) return;
  // HTTP/2 does not allow a space at either end of a value.
  const auto encode = [](const std::string& text) {
    return absl::StrReplaceAll(PercentEncode(text), {{" ", "%20"}});
  };
  context.AddMetadata(etcd::kOperatorUserKey, encode(user_));
  context.AddMetadata(etcd::kOperatorPasswordKey, encode(password_));
}

void Session::AddToken(grpc::ClientContext& context) const {
  const std::string token = token_->Get();
  if (!token.empty()) context.AddMetadata(etcd::kTokenKey, token);
}

ExitCode Session::Fail(const absl::Status& status) {
  std::cerr << "Error: " << ToSingleLine(status.message()) << "\n";
  return ExitCodeOf(status);
}

ExitCode Session::FailEndpoint(absl::string_view operation, const std::string& endpoint,
                               const absl::Status& status) {
  return Fail({status.code(), absl::StrCat("failed to ", operation, " endpoint ", endpoint, " (",
                                           status.message(), ")")});
}

ExitCode Session::FailInput(const absl::Status& status) {
  Fail(status);
  return kInvalidInput;
}

ExitCode Session::FailReadingBackup(const absl::Status& status) {
  return absl::IsDataLoss(status) ? FailInput(status) : Fail(status);
}

ExitCode Session::FailUsage(absl::string_view message) {
  Fail(absl::InvalidArgumentError(message));
  return kBadArguments;
}

}  // namespace synod::ctl
