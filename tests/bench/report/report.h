// What a run came to, for people, programs and eyes.
#ifndef SYNOD_TESTS_BENCH_REPORT_REPORT_H_
#define SYNOD_TESTS_BENCH_REPORT_REPORT_H_

#include <string>
#include <utility>
#include <vector>

#include "tests/bench/load.h"
#include "tests/bench/report/histogram.h"
#include "tests/bench/report/plot.h"

namespace synod::bench {

std::string ToText(const LoadResult& result);

// One object on one line; times in milliseconds but for those whose names say otherwise.
std::string ToJson(const LoadResult& result);

// Latency in milliseconds by percentile, a line for each operation.
Plot LatencyPlot(const LoadResult& result);

// Points of a latency curve, (share, milliseconds): eight for each nine, up to the last that one
// sample decides.
std::vector<std::pair<double, double>> LatencyCurve(const Histogram& latency);

}  // namespace synod::bench

#endif  // SYNOD_TESTS_BENCH_REPORT_REPORT_H_
