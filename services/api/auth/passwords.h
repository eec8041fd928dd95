// Password hashing with libcrypt's bcrypt. The hashes are interchangeable with etcd's.
//
// Hashing takes about 50 ms at cost 10, so callers should use dedicated threads. The time doubles
// with each increment of the cost.
//
// The hashes are replicated through the log. That reveals nothing more to someone who can read a
// member's data directory, which holds all stored data.
//
// Thread safety: all functions are stateless.
#ifndef SYNOD_SERVICES_API_AUTH_PASSWORDS_H_
#define SYNOD_SERVICES_API_AUTH_PASSWORDS_H_

#include <string>

#include "absl/status/statusor.h"

namespace synod::api {

inline constexpr int kMinPasswordCost = 4;
inline constexpr int kDefaultPasswordCost = 10;
inline constexpr int kMaxPasswordCost = 31;

// Hashes `password` with a random salt. Rejects passwords that bcrypt would truncate.
absl::StatusOr<std::string> HashPassword(const std::string& password, int cost);

// Computes a throwaway hash, which takes as long as verifying a password with bcrypt cost `cost`.
// Unlike HashPassword(), this function accepts any password.
std::string DummyPasswordHash(const std::string& password, int cost);

// Returns whether `password` matches `hash`. If `hash` is not a bcrypt hash (it is empty for an
// unknown user), computes a dummy hash at `dummy_cost` and returns false. `dummy_cost` should be
// the cost used for real passwords, so that the response time does not reveal whether a user
// exists.
bool VerifyPassword(const std::string& password, const std::string& hash, int dummy_cost);

// Securely erases `password`.
void WipePassword(std::string* password);

}  // namespace synod::api

#endif  // SYNOD_SERVICES_API_AUTH_PASSWORDS_H_
