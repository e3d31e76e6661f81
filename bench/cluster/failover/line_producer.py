"""Sends each line of its input as a record, and then prints "ok" or the error. The line "reset" replaces the producer.

Its arguments are the bootstrap addresses and the topic.
"""

import sys

from confluent_kafka import Producer

bootstrap, topic = sys.argv[1:3]
settings = {"bootstrap.servers": bootstrap, "enable.metrics.push": False}
producer = Producer(settings)

for line in sys.stdin:
    if line.strip() == "reset":
        producer = Producer(settings)
        print("ok", flush=True)
    else:
        producer.produce(topic, line.strip(), on_delivery=lambda error, _: print(error or "ok", flush=True))
        producer.flush()
