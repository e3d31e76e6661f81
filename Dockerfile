# An image with the `pico` executable (docs/operate/docker.md).
#
#   docker build --tag picomq:0.11.0 .

FROM node:22-bookworm-slim AS build
WORKDIR /src
# Bun and the packages come first, so that a change to the sources reuses this layer.
COPY package.json bun.lock bunfig.toml ./
COPY bin/ bin/
COPY scripts/bootstrap.mjs scripts/
RUN node scripts/bootstrap.mjs
COPY . .
# `install` sets the modes, which would otherwise depend on the umask of the checkout.
RUN ./compile.sh \
  && node scripts/bootstrap.mjs scripts/release/write-notices.ts dist/notices.txt \
  && install -D --mode 0755 dist/pico /out/bin/pico \
  && install -D --mode 0644 deploy/docker/health-check.js /out/lib/pico/health-check.js \
  && install -D --mode 0644 LICENSE /out/share/doc/picomq/LICENSE \
  && install -D --mode 0644 dist/notices.txt /out/share/doc/picomq/THIRD-PARTY-NOTICES.txt

FROM debian:bookworm-slim
RUN apt-get update \
  && apt-get install --yes --no-install-recommends ca-certificates \
  && rm -rf /var/lib/apt/lists/* \
  && groupadd --gid 10001 pico \
  && useradd --uid 10001 --gid 10001 --no-log-init --home-dir /var/lib/pico --shell /usr/sbin/nologin pico \
  && install --directory --owner 10001 --group 10001 --mode 0700 /var/lib/pico
COPY --from=build /out/ /usr/local/

# In a container every client is remote, so the listeners are open and every request needs a token.
# Bun has its own list of certificate authorities, and NODE_EXTRA_CA_CERTS adds the system's.
ENV PICO_AUTH=required \
  PICO_DATA_DIR=/var/lib/pico \
  PICO_LISTEN=0.0.0.0:4437 \
  PICO_DS_LISTEN=0.0.0.0:4438 \
  PICO_KAFKA_LISTEN=0.0.0.0:9092 \
  PICO_ADMIN_LISTEN=0.0.0.0:9090 \
  NODE_EXTRA_CA_CERTS=/etc/ssl/certs/ca-certificates.crt

# A number, because Kubernetes cannot verify `runAsNonRoot` for a name.
USER 10001:10001
WORKDIR /var/lib/pico
# Railway rejects the next instruction (docs/operate/platforms.md#railway). It stays, because containers without a mount keep their data in it.
VOLUME /var/lib/pico
EXPOSE 4437 4438 9090 9092

# The executable runs the script first, which then exits. The empty environment keeps the request away from any configured proxy.
HEALTHCHECK --interval=10s --timeout=10s --start-period=10m --retries=6 \
  CMD ["env", "-i", "BUN_OPTIONS=--preload=/usr/local/lib/pico/health-check.js", "/usr/local/bin/pico", "9090"]

# No shell is involved, so `pico` is process 1 and receives SIGTERM.
ENTRYPOINT ["pico"]
CMD ["serve"]
