// The TLS state of one connection. Created by TlsContext and used by Transport.
#ifndef SYNOD_COMMON_TLS_TLS_SESSION_H_
#define SYNOD_COMMON_TLS_TLS_SESSION_H_

#include <memory>

struct ssl_st;  // OpenSSL's SSL

namespace synod {

struct FreeTlsSession {
  void operator()(ssl_st* session) const;
};
using TlsSession = std::unique_ptr<ssl_st, FreeTlsSession>;

}  // namespace synod

#endif  // SYNOD_COMMON_TLS_TLS_SESSION_H_
