// Allocates free TCP ports on the loopback interface.
#ifndef SYNOD_TESTS_SUPPORT_PROCESS_TCP_PORTS_H_
#define SYNOD_TESTS_SUPPORT_PROCESS_TCP_PORTS_H_

#include <netinet/in.h>

#include <string>
#include <vector>

namespace synod::testing {

// Returns `count` distinct unused ports. The ports are below the kernel's ephemeral range, so an
// outgoing connection cannot take one before the server starts. Each port is locked until this
// process exits, so that concurrent tests do not receive the same port.
std::vector<int> FreePorts(int count);

// Locks `port` as FreePorts() does. Returns false if the port is in use or locked by another test.
bool ClaimPort(int port);

// Returns "127.0.0.1:<port>".
std::string Loopback(int port);
sockaddr_in LoopbackAddress(int port);

// Returns true if a server is listening on the port given by `address` ("host:port"). The host is
// ignored, and the connection is always made to 127.0.0.1.
bool IsListening(const std::string& address);

}  // namespace synod::testing

#endif  // SYNOD_TESTS_SUPPORT_PROCESS_TCP_PORTS_H_
