synod_library(metrics
  SOURCES
    instruments.cc metrics_endpoint.cc
  DEPS synod::http prometheus-cpp::core)
