# MinIO for compose.yaml, built from source because MinIO no longer publishes images. It is licensed under the GNU AGPL.

FROM golang:1.26-bookworm AS build
# The version that scripts/minio.ts pins for the tests.
RUN CGO_ENABLED=0 go install -trimpath -ldflags='-s -w' github.com/minio/minio@v0.0.0-20260212201848-7aac2a2c5b7c

FROM debian:stable-slim
COPY --from=build /go/bin/minio /usr/local/bin/minio
# A build from source has no release to update from.
ENV MINIO_UPDATE=off
ENTRYPOINT ["minio"]
