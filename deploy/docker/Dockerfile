# Builds an image that contains the node, the balancer and synodctl, using only Debian packages:
#
#   docker build -f deploy/docker/Dockerfile -t synod:0.1.0 .
#   docker run --rm synod:0.1.0 synod-balancer --help
FROM debian:12 AS build
WORKDIR /src
COPY deploy/packages.sh deploy/
RUN deploy/packages.sh build
COPY . .
RUN cmake --preset release -DBUILD_TESTING=OFF \
 && deploy/build.sh release synod-node synod-balancer synodctl \
 && mkdir /out \
 && install -s -t /out build/release/bin/synod-node build/release/bin/synod-balancer \
      build/release/bin/synodctl

FROM debian:12-slim
# Runtime libraries for the -dev packages in deploy/packages.sh.
RUN apt-get -qq update \
 && DEBIAN_FRONTEND=noninteractive apt-get -qq install -y --no-install-recommends \
      libgrpc++1.51 libprotobuf32 libjemalloc2 libnghttp2-14 libssl3 libxxhash0 \
      libspdlog1.10 libfmt9 libprometheus-cpp-core1.0 \
      libgflags2.2 libsnappy1v5 libbz2-1.0 liblz4-1 libzstd1 \
 && rm -rf /var/lib/apt/lists/* \
 && install -d -o 65532 -g 65532 /var/lib/synod
COPY --from=build /out/ /usr/bin/
USER 65532:65532
WORKDIR /var/lib/synod
EXPOSE 2379 2380 2381
CMD ["synod-node", "--help"]
