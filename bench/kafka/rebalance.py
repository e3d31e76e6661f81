"""The consumers of rebalance.ts. Its arguments are a topic, its partitions, the members, the joins, and settings as JSON."""

import json
import os
import sys
import time

from confluent_kafka import Consumer

topic, partition_count, member_count, join_count = sys.argv[1], *map(int, sys.argv[2:5])
settings = {"enable.auto.commit": False, "enable.metrics.push": False, **json.loads(sys.argv[5])}
held = {}
revoked_at = {}
pauses = {}
disturbed = set()


def on_assign(consumer, partitions):
    for each in partitions:
        assert not any(each.partition in others for others in held.values()), f"partition {each.partition} has two holders"
        held[consumer].add(each.partition)
        if each.partition in revoked_at:
            pauses[each.partition] = pauses.get(each.partition, 0) + time.monotonic() - revoked_at.pop(each.partition)


def on_revoke(consumer, partitions):
    for each in partitions:
        held[consumer].discard(each.partition)
        revoked_at[each.partition] = time.monotonic()
        disturbed.add(consumer)


def add_members(count):
    """Returns the seconds until the group is balanced."""
    started = time.monotonic()
    for _ in range(count):
        consumer = Consumer(settings)
        held[consumer] = set()
        consumer.subscribe([topic], on_assign=on_assign, on_revoke=on_revoke)
    while True:
        for consumer in held:
            consumer.poll(0)
        counts = [len(partitions) for partitions in held.values()]
        if sum(counts) == partition_count and max(counts) - min(counts) <= 1:
            return time.monotonic() - started
        time.sleep(0.005)


add_members(member_count)
for _ in range(join_count):
    pauses.clear()
    disturbed.clear()
    seconds = add_members(1)
    result = {
        "members paused": len(disturbed),
        "partitions paused": len(pauses),
        "longest pause, s": round(max(pauses.values()), 2),
        "sum of pauses, s": round(sum(pauses.values()), 1),
        "balanced after, s": round(seconds, 1),
    }
    print(json.dumps(result), flush=True)
# Closing the members one by one would cause a rebalance for each.
os._exit(0)
