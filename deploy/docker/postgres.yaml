# Adds Postgres to compose.yaml, for the metadata and the write-ahead log. It has no standby, so use it only for trying PicoMQ.
#
#   ./compile.sh && docker compose --file compose.yaml --file deploy/docker/postgres.yaml up
#
# The name gives it volumes of its own, because a node on a new database refuses a bucket that already has data.
name: picomq-postgres

services:
  postgres:
    image: postgres:17
    environment:
      POSTGRES_USER: pico
      POSTGRES_PASSWORD: pico-secret
      POSTGRES_DB: picomq
    volumes:
      - database:/var/lib/postgresql/data
    restart: unless-stopped

  pico:
    depends_on: [postgres]
    environment:
      PICO_META_URL: postgres://pico:pico-secret@postgres/picomq
      PICO_WAL: meta

volumes:
  database:
