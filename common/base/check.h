// SYNOD_CHECK asserts an invariant in all build modes.
//
//   SYNOD_CHECK(slot > applied) << "slot=" << slot.value();
//
// A failed check writes the file, line, condition, and streamed message to stderr and aborts. Use
// it only for programming errors. Report invalid input with an absl::Status.
#ifndef SYNOD_COMMON_BASE_CHECK_H_
#define SYNOD_COMMON_BASE_CHECK_H_

#include <ostream>
#include <sstream>

namespace synod::internal {

class CheckFailure {
 public:
  CheckFailure(const char* file, int line, const char* condition);
  CheckFailure(const CheckFailure&) = delete;
  CheckFailure& operator=(const CheckFailure&) = delete;
  [[noreturn]] ~CheckFailure();
  std::ostream& stream() { return stream_; }

 private:
  std::ostringstream stream_;
};

// Converts the stream expression to void, so that both branches of ?: in SYNOD_CHECK have the same
// type.
struct CheckVoidify {
  void operator&(std::ostream&) const {}
};

}  // namespace synod::internal

#define SYNOD_CHECK(condition)                      \
  (condition) ? (void)0                             \
              : ::synod::internal::CheckVoidify() & \
                    ::synod::internal::CheckFailure(__FILE__, __LINE__, #condition).stream()

#endif  // SYNOD_COMMON_BASE_CHECK_H_
