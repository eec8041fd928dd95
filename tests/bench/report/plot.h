// A line plot as an SVG file that needs nothing else, readable on light and dark screens.
#ifndef SYNOD_TESTS_BENCH_REPORT_PLOT_H_
#define SYNOD_TESTS_BENCH_REPORT_PLOT_H_

#include <string>
#include <utility>
#include <vector>

namespace synod::bench {

enum class Scale {
  kLinear,       // from zero
  kLogarithmic,  // of values above zero; others are left out
  kPercentile,   // of shares below one: each further nine takes as much room as the last
};

struct Axis {
  std::string title;
  Scale scale = Scale::kLinear;
  std::vector<double> ticks = {};  // where the lines of the grid go; empty: at round values
};

struct Series {
  std::string name;
  std::vector<std::pair<double, double>> points;  // by x
};

struct Plot {
  std::string title;
  Axis x;
  Axis y;
  std::vector<Series> series;  // more than six share their colours
};

std::string ToSvg(const Plot& plot);

// Where lines of a grid go: round values from `low` to `high`, at most about eight. For tests.
std::vector<double> Ticks(Scale scale, double low, double high);

}  // namespace synod::bench

#endif  // SYNOD_TESTS_BENCH_REPORT_PLOT_H_
