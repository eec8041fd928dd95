// Passwords, as bcrypt keeps them: libcrypt's, whose hashes etcd reads and the other way round.
//
// A hash takes as long as its cost says: some 50 ms for 10, twice that for each more. So it is work
// for threads that serve nobody else.
//
// Thread-safety: pure functions, but for the salt.
#ifndef SYNOD_SERVICES_API_AUTH_PASSWORDS_H_
#define SYNOD_SERVICES_API_AUTH_PASSWORDS_H_

#include <string>

#include "absl/status/statusor.h"

namespace synod::api {

inline constexpr int kMinPasswordCost = 4;
inline constexpr int kDefaultPasswordCost = 10;
inline constexpr int kMaxPasswordCost = 31;

// Refuses a password that bcrypt would cut short.
absl::StatusOr<std::string> HashPassword(const std::string& password, int cost);

// Takes as long for a user that there is not, whose hash is empty.
bool VerifyPassword(const std::string& password, const std::string& hash);

// Overwrites a password that is not needed any more.
void WipePassword(std::string* password);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_AUTH_PASSWORDS_H_
