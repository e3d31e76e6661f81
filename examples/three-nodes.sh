#!/usr/bin/env bash
# Starts three nodes, kills one, replaces it, and drains another. Lines that start with `#>` show the output.
# First set the variables in docs/operate/cluster.md#three-nodes-on-one-machine.

trap 'kill $(jobs -p); exit 1' INT TERM
retry() { for _ in $(seq 300); do "$@" && return; sleep 0.2; done; echo "gave up: $*" >&2; return 1; }

pico serve --node-id 1 --kafka-listen 127.0.0.1:9092 > node-1.log 2>&1 &
node1=$!
pico serve --node-id 2 --listen 127.0.0.1:4447 --ds-listen 127.0.0.1:4448 --admin-listen 127.0.0.1:9082 \
  --kafka-listen 127.0.0.1:9093 > node-2.log 2>&1 &
node2=$!
pico serve --node-id 3 --listen 127.0.0.1:4457 --ds-listen 127.0.0.1:4458 --admin-listen 127.0.0.1:9083 \
  --kafka-listen 127.0.0.1:9094 > node-3.log 2>&1 &
node3=$!
for port in 9090 9082 9083; do retry curl -sfo /dev/null "http://127.0.0.1:$port/ready"; done

# The node that creates a stream owns it. The others redirect clients to it (with curl, pass -L).
pico create /orders --content-type text/plain
#> created=true
echo first | pico append /orders --endpoint http://127.0.0.1:4447
#> start=0 next=1
pico read /orders --endpoint http://127.0.0.1:4457
#> 0	first

# Kill the owner. A few seconds later another node has the stream, with every acknowledged record.
kill -9 $node1
pico read /orders --endpoint http://127.0.0.1:4457 --retry-sec 60
#> 0	first
echo second | pico append /orders --endpoint http://127.0.0.1:4457 --retry-sec 60
#> start=1 next=2

# Replace the dead node: reuse its id or, as here, start a new id and remove the old one.
pico serve --node-id 4 --kafka-listen 127.0.0.1:9092 > node-4.log 2>&1 &
node4=$!
retry curl -sfo /dev/null http://127.0.0.1:9090/ready
pico admin remove-node 1
#> removed node=1

# Drain a node until it owns no streams, then stop and remove it.
pico admin set-slots 2 --slots 0
#> node=2 slots=0
is_drained() { pico admin nodes | grep -q '^node=2 .* opening=0 '; }
retry is_drained
kill $node2; wait $node2
pico admin remove-node 2
#> removed node=2
pico read /orders --retry-sec 60
#> 0	first
#> 1	second
kill $node3 $node4; wait $node3 $node4
