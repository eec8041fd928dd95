#include "common/tls/certificates.h"

#include "gtest/gtest.h"

namespace synod {
namespace {

TEST(CertificateExpiryTest, WarningPeriodIsQuarterOfLifetimeButAtMost30Days) {
  using State = CertificateExpiry::State;
  constexpr absl::Duration kDay = absl::Hours(24);
  const absl::Time not_after = absl::FromUnixSeconds(2'000'000'000);
  const CertificateExpiry one_year_cert{"cert-file", not_after - 365 * kDay, not_after};
  EXPECT_EQ(one_year_cert.StateAt(not_after - 31 * kDay), State::kValid);
  EXPECT_EQ(one_year_cert.StateAt(not_after - 29 * kDay), State::kExpiresSoon);
  EXPECT_EQ(one_year_cert.StateAt(not_after + absl::Seconds(1)), State::kExpired);
  const CertificateExpiry one_day_cert{"cert-file", not_after - kDay, not_after};
  EXPECT_EQ(one_day_cert.StateAt(not_after - absl::Hours(7)), State::kValid);
  EXPECT_EQ(one_day_cert.StateAt(not_after - absl::Hours(5)), State::kExpiresSoon);
}

TEST(CertificateExpiryTest, TextFormatRoundTripsAndIgnoresUnrelatedLines) {
  const std::vector<CertificateExpiry> expiries = {
      {"peer-cert-file", absl::UnixEpoch(), absl::FromUnixSeconds(86'400)}};
  const std::string text = FormatExpiries(expiries);
  EXPECT_EQ(text, "peer-cert-file 1970-01-01T00:00:00Z 1970-01-02T00:00:00Z\n");
  EXPECT_TRUE(ParseExpiries("not found\n" + text) == expiries);
}

}  // namespace
}  // namespace synod
