# The command of the stand-in for the Postgres image. It reads the same variables, and keeps its data in the same directory.
set -eu
export PGDATA=/var/lib/postgresql/data
unprivileged="setpriv --reuid nobody --regid nogroup --clear-groups"

if [ ! -f "$PGDATA/PG_VERSION" ]; then
  chown nobody "$PGDATA"
  echo "$POSTGRES_PASSWORD" >/tmp/password
  $unprivileged initdb --username "$POSTGRES_USER" --pwfile /tmp/password --auth scram-sha-256 --encoding UTF8
  echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
  echo "CREATE DATABASE $POSTGRES_DB" | $unprivileged postgres --single postgres
fi
$unprivileged postgres -c listen_addresses='*' -c unix_socket_directories= &
server=$!
# The real image stops with SIGINT, because after SIGTERM the server waits for its clients. An imported image cannot say so.
trap 'kill -INT $server; wait $server' TERM
wait $server
