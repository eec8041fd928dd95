# Build dependencies for machines without apt or root. deploy/packages.sh explains each of them, and
# creates this environment in build/conda when it is needed.
name: synod
channels:
  - conda-forge
  - nodefaults
dependencies:
  - binutils=2.46.1
  - cli11=2.7.2
  - cmake=4.4.4
  - curl=8
  - gmock=1.17.0
  - gtest=1.17.0
  - gxx=16.2.0
  - isa-l=2.32.1
  - jemalloc=5.3.0
  - libabseil=20260526.0
  - libboost-devel=1.91.0
  - libgrpc=1.83.1
  - libnghttp2=1.68.1
  - libprotobuf=7.35.1
  - libsodium=1.0.22
  - libxcrypt=4.4.38
  - lz4-c=1.10.0
  - ninja=1.13.2
  - nlohmann_json=3.12.0
  - openssl=3.6
  - pkg-config=0.29.2
  - prometheus-cpp=1.3.0
  - rocksdb=11.8.1
  - spdlog=1.17.0
  - xxhash=0.8.3
  - yaml=0.2.5
  - zlib=1.3.2
  - zstd=1.5.7
