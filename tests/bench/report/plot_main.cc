// bench-plot reads a plot (see plot.h) as JSON from stdin and writes it as SVG to stdout. It is
// used by page.sh. Input format:
//
//   {"title": "...", "x": {"title": "...", "scale": "logarithmic"}, "y": {...},
//    "series": [{"name": "...", "points": [[1, 2], ...]}, ...]}
//
// The scale is linear, logarithmic or percentile. An axis may also specify "ticks": [1, 3, 5].
#include <iostream>
#include <nlohmann/json.hpp>
#include <string>
#include <utility>
#include <vector>

#include "services/tools/bench/plot.h"

namespace synod::bench {
namespace {

Axis ToAxis(const nlohmann::json& json) {
  const std::string scale = json.value("scale", "linear");
  return {.title = json.at("title").get<std::string>(),
          .scale = scale == "logarithmic"  ? Scale::kLogarithmic
                   : scale == "percentile" ? Scale::kPercentile
                                           : Scale::kLinear,
          .ticks = json.value("ticks", std::vector<double>())};
}

int Main() {
  const auto json = nlohmann::json::parse(std::cin, nullptr, /*allow_exceptions=*/false);
  if (!json.is_object()) {
    std::cerr << "bench-plot: standard input is not a JSON object\n";
    return 1;
  }
  Plot plot{json.at("title").get<std::string>(), ToAxis(json.at("x")), ToAxis(json.at("y")), {}};
  for (const auto& series : json.at("series")) {
    plot.series.push_back({series.at("name").get<std::string>(),
                           series.at("points").get<std::vector<std::pair<double, double>>>()});
  }
  std::cout << ToSvg(plot);
  return 0;
}

}  // namespace
}  // namespace synod::bench

int main() {
  return synod::bench::Main();
}
