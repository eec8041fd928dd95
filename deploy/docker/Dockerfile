# Builds an image that contains the four programs and the libraries that they load.
# The image has no shell and no package manager. Use build.sh, which sets the arguments below.

# The stage that provides the file system: "source" or "prebuilt".
ARG ROOT=source
ARG BASE_IMAGE=debian:12
ARG MICROMAMBA_IMAGE=docker.io/mambaorg/micromamba:2

FROM ${MICROMAMBA_IMAGE} AS micromamba

FROM ${BASE_IMAGE} AS source
WORKDIR /src
# Debian's GCC and CMake are too old, so toolchain.sh installs them from conda-forge.
COPY --from=micromamba /bin/micromamba /usr/local/bin/
COPY .python-version ./
COPY deploy/packages.sh deploy/toolchain.sh deploy/
# The image gets its C library from this stage, so install the pending security updates too.
RUN deploy/packages.sh build && DEBIAN_FRONTEND=noninteractive apt-get -qq upgrade > /dev/null
COPY . .
# The build context does not contain .git.
ARG SYNOD_COMMIT
RUN PATH=/src/build/toolchain/bin:$PATH cmake --preset release -DBUILD_TESTING=OFF \
 && deploy/build.sh release programs \
 && deploy/docker/make-root.sh build/release/bin /out

# With build.sh --programs, the build context is the output of make-root.sh.
FROM scratch AS prebuilt
COPY . /out/

FROM ${ROOT} AS root
# Buildah leaves a container behind for a stage without instructions.
WORKDIR /out

FROM scratch
COPY --from=root /out/system/ /
COPY --from=root --chown=65532:65532 /out/state/ /var/lib/
ARG SYNOD_RELEASE
ARG SYNOD_COMMIT
LABEL org.opencontainers.image.title="Synod" \
      org.opencontainers.image.description="An etcd-compatible key-value store and its load balancer" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${SYNOD_RELEASE}" \
      org.opencontainers.image.revision="${SYNOD_COMMIT}"
ENV PATH=/usr/local/bin
USER 65532:65532
WORKDIR /var/lib/synod
EXPOSE 2379 2380 2381
CMD ["synod-node", "--help"]
