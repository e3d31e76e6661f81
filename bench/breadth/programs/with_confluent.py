"""The tasks of confluent-kafka."""

import json

from confluent_kafka import Consumer, Producer
from harness import INPUT, bodies, count, load_events, run_task, tally

BATCH_EVENTS = 1000

events = load_events()
settings = {"bootstrap.servers": INPUT["broker"], "enable.metrics.push": False}


def produce() -> None:
    producer = Producer({**settings, "queue.buffering.max.messages": len(events)})
    for event in events:
        producer.produce(INPUT["name"], json.dumps(event, separators=(",", ":")), event["customer"])
    producer.flush()
    count(events)


def subscribe() -> Consumer:
    consumer = Consumer({**settings, "group.id": INPUT["name"], "auto.offset.reset": "earliest", "fetch.queue.backoff.ms": 10})
    consumer.subscribe([INPUT["name"]])
    return consumer


def consume() -> None:
    consumer = subscribe()
    while tally["count"] < len(events):
        for message in consumer.consume(BATCH_EVENTS, timeout=0.1):
            count([json.loads(message.value())])
    consumer.close()


def read_bodies() -> None:
    consumer = subscribe()
    while len(bodies) < len(events):
        for message in consumer.consume(BATCH_EVENTS, timeout=0.1):
            bodies.append(message.value())
    consumer.close()


run_task(produce, consume, read_bodies)
