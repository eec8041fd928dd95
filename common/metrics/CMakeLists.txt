synod_library(metrics
  SOURCES certificate_endpoints.cc instruments.cc metrics_endpoint.cc
  DEPS synod::http prometheus-cpp::core)
