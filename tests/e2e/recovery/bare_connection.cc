#include "tests/e2e/recovery/bare_connection.h"

#include "absl/strings/str_cat.h"
#include "absl/time/clock.h"
#include "gtest/gtest.h"
#include "tests/support/process/temp_dir.h"

namespace synod::e2e {

BareConnection::BareConnection(const Endpoint& endpoint) {
  grpc::ChannelArguments arguments;
  arguments.SetInt(GRPC_ARG_USE_LOCAL_SUBCHANNEL_POOL, 1);
  arguments.SetInt(GRPC_ARG_ENABLE_RETRIES, 0);
  arguments.SetMaxReceiveMessageSize(-1);
  const Credentials& credentials = endpoint.credentials;
  channel_ = grpc::CreateCustomChannel(
      endpoint.address,
      credentials.ca_file.empty()
          ? grpc::InsecureChannelCredentials()
          : grpc::SslCredentials({testing::ReadFile(credentials.ca_file),
                                  testing::ReadFile(credentials.key_file),
                                  testing::ReadFile(credentials.cert_file)}),
      arguments);
  if (credentials.user.empty()) return;
  etcdserverpb::AuthenticateRequest request;
  request.set_name(credentials.user);
  request.set_password(credentials.password);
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
