# Usage: bash copied.sh TOPIC
# Prints "copied" if the topic has no open transaction in Kafka, and no record after MirrorMaker's stored position.
copied() {
  kafka="kcat -b kafka.example.com:9092 -X allow.auto.create.topics=false -X auto.offset.reset=earliest"
  pico="kcat -b pico.example.com:9092 -X allow.auto.create.topics=false"
  stored=$($pico -Ceq -t mm2-offsets.kafka.internal -f '%k%s\n' | grep MirrorSource)
  partitions=$($kafka -L -t $1 | grep -oP ' partition \K\d+') || return
  for p in $partitions; do
    read="$kafka -Ce -t $1 -p $p -c 1 -f x -o"
    end=$($read end 2>&1 | grep Reached) && $read end -X isolation.level=read_uncommitted 2>&1 | grep -qxF "$end" || return
    last=$(grep -F ":$p,\"topic\":\"$1\"" <<<"$stored" | tail -1 | grep -oP '"offset":\K\d+')
    [ -z "$last" ] || $pico -Q -t $1:$p:-1 | grep -q 'offset [1-9]' || return
    next=$($read $((${last:--1} + 1)) -q) && [ -z "$next" ] || return
  done
  echo copied
}
copied "$1"
