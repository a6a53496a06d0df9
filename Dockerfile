# A static binary on an empty image. It does not run as root.
#   docker build -t cairn .
#   docker run -p 9000:9000 -v cairn:/data cairn
# compose.yaml starts six nodes from it. The target cairn-minio is a second image: see docs/guides/minio-image.md.
# make dist and test/scripts/vulnerable.sh take their release of Go from the next line.
FROM golang:1.27.5 AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY . .
# Replaces the version number in the source: --build-arg VERSION=v1.2.3
ARG VERSION=
RUN CGO_ENABLED=0 go build -trimpath -ldflags="-s -w -X main.version=$VERSION" -o /out/cairn ./cmd/cairn
# Any user may write to these directories, because docker run --user can name one that the image does not know.
RUN mkdir /out/dirs && mkdir -m 777 /out/dirs/data /out/dirs/tokens && mkdir -m 1777 /out/dirs/tmp

FROM scratch AS cairn
COPY --from=build /out/cairn /cairn
# The server verifies public event targets with these certificates.
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
# New volumes inherit the owner and mode of the directory that they are mounted on. COPY keeps only the modes of subdirectories.
COPY --from=build --chown=65532:65532 /out/dirs/ /
USER 65532:65532
ENV CAIRN_DATA_DIR=/data CAIRN_LISTEN=:9000 CAIRN_ADMIN_LISTEN=:9001
VOLUME /data
# S3; metrics, health and the admin API; other nodes of a cluster.
EXPOSE 9000 9001 9002
HEALTHCHECK --interval=5s --timeout=6s --start-period=30s --retries=3 CMD ["/cairn", "health"]
# The shutdown waits for requests in progress: allow enough time for it (docker stop -t 30).
STOPSIGNAL SIGTERM
ENTRYPOINT ["/cairn"]
CMD ["server"]

FROM build AS build-minio
RUN CGO_ENABLED=0 go build -trimpath -ldflags="-s -w" -o /out/cairn-minio ./cmd/cairn-minio

FROM debian:12-slim AS shell
COPY packaging/shell.sh /shell.sh
RUN /shell.sh /shell

# For service definitions that were written for MinIO. They expect root, a shell and no built-in health check.
FROM scratch AS cairn-minio
COPY --from=shell /shell /
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build-minio /out/cairn /out/cairn-minio /usr/bin/
LABEL org.opencontainers.image.licenses="Apache-2.0 AND GPL-2.0-only AND GPL-3.0-or-later AND LGPL-2.1-or-later"
# minio writes this file, so that cairn's other commands find the server.
ENV CAIRN_CONFIG=/dev/shm/cairn-minio.yaml
VOLUME /data
# S3; the console.
EXPOSE 9000 9001
ENTRYPOINT ["/usr/bin/docker-entrypoint.sh"]

# The last stage is the default.
FROM cairn
