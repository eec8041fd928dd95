# Build bin/services with CGO_ENABLED=0 first.
FROM scratch
COPY bin/services /program
USER 65535:65535
