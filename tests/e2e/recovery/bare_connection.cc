#include "tests/e2e/recovery/bare_connection.h"

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "gtest/gtest.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {

BareConnection::BareConnection(const Endpoint& endpoint) : credentials_(endpoint.credentials) {
  grpc::ChannelArguments arguments;
  arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  arguments.SetInt(GRPC_ARG_ENABLE_RETRIES, 0);
  arguments.SetMaxReceiveMessageSize(-1);
  channel_ = grpc::CreateCustomChannel(
      endpoint.address,
      credentials_.ca_file.empty()
          ? grpc::InsecureChannelCredentials()
          : grpc::SslCredentials({testing::ReadFile(credentials_.ca_file),
                                  testing::ReadFile(credentials_.key_file),
                                  testing::ReadFile(credentials_.cert_file)}),
      arguments);
  if (!credentials_.user.empty()) LogIn();
}

void BareConnection::LogIn() {
  token_.clear();
  etcdserverpb::AuthenticateRequest request;
  request.set_name(credentials_.user);
  request.set_password(credentials_.password);
  etcdserverpb::AuthenticateResponse response;
  etcdserverpb::Auth::Stub auth(channel_);
  EXPECT_EQ(StatusText(auth.Authenticate(NewContext().get(), request, &response)), "OK");
  token_ = response.token();
}

std::unique_ptr<grpc::ClientContext> BareConnection::NewContext(absl::Duration timeout) const {
  auto context = std::make_unique<grpc::ClientContext>();
  context->set_deadline(absl::ToChronoTime(absl::Now() + timeout));
  if (!token_.empty()) context->AddMetadata("token", token_);
  return context;
}

std::string StatusText(const grpc::Status& status) {
  if (status.ok()) return "OK";
  return absl::StrCat("code ", static_cast<int>(status.error_code()), ": ", status.error_message());
}

}  // namespace synod::e2e
