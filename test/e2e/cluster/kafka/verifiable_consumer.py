"""A confluent-kafka consumer that prints the events of Kafka's VerifiableConsumer. Its arguments are a topic, and settings as JSON."""

import json
import signal
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException


def emit(name, **fields):
    print(json.dumps({"name": name, "timestamp": int(time.time() * 1000), **fields}), flush=True)


def reporter(name):
    return lambda _, partitions: emit(name, partitions=[{"partition": each.partition} for each in partitions])


def commit():
    try:
        results = consumer.commit(asynchronous=False)
    except KafkaException:
        emit("offsets_committed", success=False, offsets=[])
        return
    offsets = [{"partition": each.partition, "offset": each.offset} for each in results if each.error is None and each.offset >= 0]
    emit("offsets_committed", success=True, offsets=offsets)


stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
consumer = Consumer({"auto.offset.reset": "earliest", "enable.auto.commit": False, "log_level": 2, **json.loads(sys.argv[2])})
consumer.subscribe([sys.argv[1]], on_assign=reporter("partitions_assigned"), on_revoke=reporter("partitions_revoked"))
commit_at = 0
while not stopping.is_set():
    message = consumer.poll(0.1)
    if message is not None:
        if message.error():
            raise KafkaException(message.error())
        emit("record_data", partition=message.partition(), offset=message.offset(), key=message.key().decode(), value=message.value().decode())
    if time.monotonic() >= commit_at:
        commit()
        commit_at = time.monotonic() + 0.5
consumer.close()
