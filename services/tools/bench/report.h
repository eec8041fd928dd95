// Formats the result of a run as text, JSON or a plot.
#ifndef SYNOD_SERVICES_TOOLS_BENCH_REPORT_H_
#define SYNOD_SERVICES_TOOLS_BENCH_REPORT_H_

#include <string>
#include <utility>
#include <vector>

#include "services/tools/bench/histogram.h"
#include "services/tools/bench/load.h"
#include "services/tools/bench/plot.h"

namespace synod::bench {

std::string ToText(const LoadResult& result);

// Returns a single-line JSON object. Times are in milliseconds unless the key names another unit.
std::string ToJson(const LoadResult& result);

// These functions return one line for an interval of a run.
std::string ToText(const Progress& progress);
std::string ToJson(const Progress& progress);

// Returns a plot of latency in milliseconds by percentile, with one series per operation.
Plot LatencyPlot(const LoadResult& result);

// Returns (quantile, latency in milliseconds) points. There are eight points from quantile 0 to
// 0.9, eight more up to 0.99, and so on. The curve ends at the highest quantile for which there are
// enough samples.
std::vector<std::pair<double, double>> LatencyCurve(const Histogram& latency);

}  // namespace synod::bench

#endif  // SYNOD_SERVICES_TOOLS_BENCH_REPORT_H_
