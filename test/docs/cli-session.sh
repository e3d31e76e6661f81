# cli.ci.test.ts runs these commands. Lines that start with "#>" are their stdout and stderr.
pico create /logs/app --content-type text/plain
#> created=true
printf 'started\nlistening\n' | pico append /logs/app
#> start=0 next=1
#> start=1 next=2
pico read /logs/app
#> 0	started
#> 1	listening
pico head /logs/app
#> start=0 next=2 closed=false type=text/plain

# Append many lines in large requests, with one acknowledgement per request, then read some back.
seq 1 2500 | pico append /logs/app --batch 10000 2>/dev/null
pico read /logs/app --from 2499 | head -2
#> 2499	2498
#> 2500	2499
pico ls /logs/
#> /logs/app start=0 next=2502 closed=false

# The same stream over Durable Streams, where positions are offsets and each line is one server response.
pico --protocol ds read /logs/app --from 00000000000000002501
#> 00000000000000002502	2500

pico trim /logs/app --seq 2500
#> trimmed start=2500
pico close /logs/app && pico tail -f /logs/app   # following ends with the stream
#> closed next=2502
pico delete /logs/app
#> deleted=true
pico head /logs/app || echo "exit code $?"
#> not found
#> exit code 1

# Keyed JSON records that are kept for a week.
pico create /orders --content-type application/json --retention 7d
#> pico: retention deletes the records of /orders that are older than 7 days
#> created=true
printf '{"id":"a","total":5}\n{"id":"b","total":8}\n' | pico append /orders --key-field id --header source=shop 2>/dev/null
pico read /orders --since 5m --long | cut -f 1,3-
#> 0	a	source=shop	{"id":"a","total":5}
#> 1	b	source=shop	{"id":"b","total":8}
pico tail /orders --last 1 --raw
#> {"id":"b","total":8}
pico topic set /orders --retention-bytes 10GiB
#> pico: retention deletes the records of /orders that are older than 7 days, or beyond the newest 10GiB of a partition or segment, before compression
#> name=/orders partitions=1 retention=7d retention-bytes=10GiB
