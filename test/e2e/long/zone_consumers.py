"""Joins a group with one librdkafka consumer in each of three zones, and prints the nodes from which each one reads."""
import json
import sys

from confluent_kafka import Consumer

address, *topics = sys.argv[1:]
common = {"bootstrap.servers": address, "group.id": "librdkafka", "enable.metrics.push": False}
consumers = [Consumer({**common, "client.rack": f"zone-{node}"}) for node in (1, 2, 3)]
for consumer in consumers:
    consumer.subscribe(topics)
while not all(consumer.assignment() for consumer in consumers):
    for consumer in consumers:
        consumer.poll(0.1)
known = consumers[0].list_topics().topics
print(json.dumps([sorted({known[each.topic].partitions[each.partition].leader for each in consumer.assignment()}) for consumer in consumers]))
for consumer in consumers:
    consumer.close()
