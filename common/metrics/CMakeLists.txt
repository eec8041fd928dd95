synod_library(metrics
  SOURCES
    instruments.cc metrics_endpoint.cc
    process_metrics.cc
  DEPS synod::http prometheus-cpp::core)
