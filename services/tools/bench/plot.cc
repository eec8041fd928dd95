#include "services/tools/bench/plot.h"

#include <algorithm>
#include <cmath>
#include <cstddef>
#include <limits>

#include "absl/strings/str_format.h"
#include "absl/strings/str_replace.h"

namespace synod::bench {
namespace {

constexpr double kWidthPx = 760;
constexpr double kHeightPx = 420;
constexpr double kPlotLeft = 72;
constexpr double kPlotRight = kWidthPx - 24;
constexpr double kPlotTop = 78;  // Leaves room for the title and the legend.
constexpr double kPlotBottom = kHeightPx - 56;
constexpr size_t kColorCount = 6;

// Each series also has its own dash pattern, for color-blind readers.
constexpr const char* kStyle = R"(<style>
  text { font: 13px system-ui, sans-serif; fill: #24292f }
  .title { font-weight: 600; font-size: 15px }
  .paper { fill: #ffffff }
  .grid { stroke: #d0d7de; stroke-width: 1 }
  .line { fill: none; stroke-width: 2.2; stroke-linejoin: round }
  .s0 { stroke: #0969da } .s1 { stroke: #bc4c00; stroke-dasharray: 8 3 }
  .s2 { stroke: #1a7f37; stroke-dasharray: 2 3 } .s3 { stroke: #8250df; stroke-dasharray: 10 3 2 3 }
  .s4 { stroke: #bf3989; stroke-dasharray: 5 5 } .s5 { stroke: #57606a; stroke-dasharray: 1 5 }
  @media (prefers-color-scheme: dark) {
    text { fill: #e6edf3 }
    .paper { fill: #0d1117 }
    .grid { stroke: #30363d }
    .s0 { stroke: #58a6ff } .s1 { stroke: #f0883e } .s2 { stroke: #56d364 }
    .s3 { stroke: #bc8cff } .s4 { stroke: #f778ba } .s5 { stroke: #9ea7b3 }
  }
</style>
)";

std::string Escape(const std::string& text) {
  return absl::StrReplaceAll(text, {{"&", "&amp;"}, {"<", "&lt;"}, {">", "&gt;"}});
}

// Transforms `value` so that equal differences correspond to equal distances on the screen.
double Linearize(Scale scale, double value) {
  if (scale == Scale::kLogarithmic) return std::log10(value);
  if (scale == Scale::kPercentile) return -std::log10(1 - value);
  return value;
}

bool IsInDomain(Scale scale, double value) {
  if (scale == Scale::kLogarithmic) return value > 0;
  return scale == Scale::kLinear || value < 1;
}

std::string FormatTickLabel(Scale scale, double value) {
  if (scale == Scale::kPercentile) return absl::StrFormat("%.8g %%", value * 100);
  if (value >= 1e6 && std::fmod(value, 1e5) == 0) return absl::StrFormat("%g M", value / 1e6);
  if (value >= 1e4 && std::fmod(value, 1e2) == 0) return absl::StrFormat("%g k", value / 1e3);
  return absl::StrFormat("%.8g", value);
}

// Tracks the value range of an axis and maps values to SVG coordinates.
class AxisMapper {
 public:
  AxisMapper(const Axis& axis, double start_pixel, double end_pixel)
      : scale_(axis.scale), ticks_(axis.ticks), start_pixel_(start_pixel), end_pixel_(end_pixel) {}

  void Include(double value) {
    low_ = std::min(low_, value);
    high_ = std::max(high_, value);
  }
  // Determines the final range of the axis and returns the grid line positions. Call this after the
  // last Include().
  std::vector<double> Finalize() {
    if (low_ > high_) low_ = high_ = scale_ == Scale::kPercentile ? 0 : 1;
    if (scale_ == Scale::kLinear) low_ = std::min(low_, 0.0);
    if (low_ == high_) high_ = scale_ == Scale::kPercentile ? 0.9 : low_ * 2 + 1;
    return ticks_.empty() ? Ticks(scale_, low_, high_) : ticks_;
  }
  double ToPixel(double value) const {
    const double low = Linearize(scale_, low_);
    const double fraction = (Linearize(scale_, value) - low) / (Linearize(scale_, high_) - low);
    return start_pixel_ + fraction * (end_pixel_ - start_pixel_);
  }

 private:
  const Scale scale_;
  const std::vector<double>& ticks_;
  const double start_pixel_;
  const double end_pixel_;
  double low_ = std::numeric_limits<double>::max();
  double high_ = std::numeric_limits<double>::lowest();
};

void DrawGrid(const Plot& plot, AxisMapper& x, AxisMapper& y, std::string* svg) {
  for (const double tick : x.Finalize()) {
    const double position = x.ToPixel(tick);
    absl::StrAppendFormat(svg, "<path class='grid' d='M%.1f %.1fV%.1f'/>\n", position, kPlotTop,
                          kPlotBottom);
    absl::StrAppendFormat(svg, "<text x='%.1f' y='%.1f' text-anchor='middle'>%s</text>\n", position,
                          kPlotBottom + 18, FormatTickLabel(plot.x.scale, tick));
  }
  for (const double tick : y.Finalize()) {
    const double position = y.ToPixel(tick);
    absl::StrAppendFormat(svg, "<path class='grid' d='M%.1f %.1fH%.1f'/>\n", kPlotLeft, position,
                          kPlotRight);
    absl::StrAppendFormat(svg, "<text x='%.1f' y='%.1f' text-anchor='end'>%s</text>\n",
                          kPlotLeft - 8, position + 4, FormatTickLabel(plot.y.scale, tick));
  }
}

}  // namespace

std::vector<double> Ticks(Scale scale, double low, double high) {
  std::vector<double> ticks;
  if (scale == Scale::kPercentile) {
    for (const double quantile : {0.0, 0.5, 0.9, 0.99, 0.999, 0.9999, 0.99999, 0.999999}) {
      if (quantile >= low && quantile <= high) ticks.push_back(quantile);
    }
  } else if (scale == Scale::kLogarithmic) {
    const bool is_narrow_range = high / low < 1000;
    for (double power = std::pow(10, std::floor(std::log10(low))); power <= high; power *= 10) {
      for (const double digit : {1.0, 2.0, 5.0}) {
        const double tick = power * digit;
        if (tick < low || tick > high) continue;
        if (is_narrow_range || digit == 1) ticks.push_back(tick);
      }
    }
  } else {
    const double approximate_step = (high - low) / 6;
    const double power = std::pow(10, std::floor(std::log10(approximate_step)));
    const double digit = approximate_step / power;
    const double step = power * (digit <= 1 ? 1 : digit <= 2 ? 2 : digit <= 5 ? 5 : 10);
    for (double n = std::ceil(low / step); n * step <= high; ++n) ticks.push_back(n * step);
  }
  return ticks;
}

std::string ToSvg(const Plot& plot) {
  AxisMapper x(plot.x, kPlotLeft, kPlotRight);
  AxisMapper y(plot.y, kPlotBottom, kPlotTop);
  std::vector<Series> series = plot.series;
  for (Series& line : series) {
    std::erase_if(line.points, [&plot](const std::pair<double, double>& point) {
      return !IsInDomain(plot.x.scale, point.first) || !IsInDomain(plot.y.scale, point.second);
    });
    for (const auto& [px, py] : line.points) {
      x.Include(px);
      y.Include(py);
    }
  }
  std::string svg = absl::StrFormat(
      "<svg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 %g %g' width='%g' height='%g' "
      "role='img'>\n<title>%s</title>\n%s<rect class='paper' width='%g' height='%g'/>\n",
      kWidthPx, kHeightPx, kWidthPx, kHeightPx, Escape(plot.title), kStyle, kWidthPx, kHeightPx);
  absl::StrAppendFormat(&svg, "<text class='title' x='%g' y='26'>%s</text>\n", kPlotLeft,
                        Escape(plot.title));
  DrawGrid(plot, x, y, &svg);
  absl::StrAppendFormat(&svg, "<text x='%g' y='%g' text-anchor='middle'>%s</text>\n",
                        (kPlotLeft + kPlotRight) / 2, kHeightPx - 14, Escape(plot.x.title));
  absl::StrAppendFormat(
      &svg, "<text transform='translate(18 %g) rotate(-90)' text-anchor='middle'>%s</text>\n",
      (kPlotTop + kPlotBottom) / 2, Escape(plot.y.title));
  double legend_x = kPlotLeft;
  for (size_t i = 0; i < series.size(); ++i) {
    std::string path;
    for (const auto& [px, py] : series[i].points) {
      absl::StrAppendFormat(&path, "%c%.1f %.1f", path.empty() ? 'M' : 'L', x.ToPixel(px),
                            y.ToPixel(py));
    }
    const size_t color = i % kColorCount;
    absl::StrAppendFormat(&svg, "<path class='line s%d' d='%s'/>\n", color, path);
    absl::StrAppendFormat(&svg, "<path class='line s%d' d='M%.1f 50h26'/>\n", color, legend_x);
    absl::StrAppendFormat(&svg, "<text x='%.1f' y='54'>%s</text>\n", legend_x + 32,
                          Escape(series[i].name));
    legend_x += 56 + 7.2 * static_cast<double>(series[i].name.size());
  }
  return svg + "</svg>\n";
}

}  // namespace synod::bench
