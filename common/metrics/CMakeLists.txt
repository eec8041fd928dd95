synod_library(metrics
  SOURCES certificate_pages.cc instruments.cc metrics_page.cc
  DEPS synod::http prometheus-cpp::core)
