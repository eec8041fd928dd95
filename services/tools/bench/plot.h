// Renders a line plot as a self-contained SVG file that supports light and dark color schemes.
#ifndef SYNOD_SERVICES_TOOLS_BENCH_PLOT_H_
#define SYNOD_SERVICES_TOOLS_BENCH_PLOT_H_

#include <string>
#include <utility>
#include <vector>

namespace synod::bench {

enum class Scale {
  kLinear,       // Starts at zero.
  kLogarithmic,  // Omits values that are not positive.
  kPercentile,   // For quantiles in [0, 1). The values 0.9, 0.99, 0.999, ... are evenly spaced.
};

struct Axis {
  std::string title;
  Scale scale = Scale::kLinear;
  std::vector<double> ticks = {};  // Grid line positions. If empty, round values are used.
};

struct Series {
  std::string name;
  std::vector<std::pair<double, double>> points;  // Sorted by x.
};

struct Plot {
  std::string title;
  Axis x;
  Axis y;
  std::vector<Series> series;  // Colors repeat after six series.
};

std::string ToSvg(const Plot& plot);

// Returns a few round values between `low` and `high`, at which grid lines are drawn. Exposed for
// testing.
std::vector<double> Ticks(Scale scale, double low, double high);

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_TOOLS_BENCH_PLOT_H_
