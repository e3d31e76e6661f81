"""The driver for confluent-kafka. See ../drivers.ts for the protocol."""

import json
import sys

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic


def on_error(error):
    # librdkafka would retry a failed login forever.
    if error.code() == KafkaError._AUTHENTICATION:
        raise KafkaException(error)


def produce(command, settings):
    if "codec" in command:
        settings["compression.type"] = command["codec"]
    producer = Producer(settings)
    outcomes = []
    for record in command["records"]:
        headers = [tuple(header) for header in record["headers"]]
        producer.produce(
            command["topic"], record["value"], record["key"], headers=headers, on_delivery=lambda error, _: outcomes.append(error)
        )
    while len(outcomes) < len(command["records"]):
        producer.poll(0.1)
    for error in outcomes:
        if error is not None:
            raise KafkaException(error)
    return []


def recreate(command, settings):
    topic, partitions = command["topic"], command["partitions"]
    admin = AdminClient(settings)
    # Small batches, so that several are in flight.
    producer = Producer({**settings, "enable.idempotence": True, "batch.num.messages": 2})
    outcomes = []

    def create_and_send(values):
        admin.create_topics([NewTopic(topic, partitions)])[topic].result()
        for value in values:
            for partition in range(partitions):
                producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: outcomes.append(error))
        producer.flush()

    create_and_send(["deleted"])
    admin.delete_topics([topic])[topic].result()
    create_and_send(command["values"])
    for error in outcomes:
        if error is not None:
            raise KafkaException(error)
    return []


def consume(command, settings):
    if "protocol" in command:
        settings["group.protocol"] = command["protocol"]
    consumer = Consumer({**settings, "group.id": command["group"], "auto.offset.reset": "earliest"})
    consumer.subscribe([command["topic"]])
    records = []
    while len(records) < command["count"]:
        message = consumer.poll(0.1)
        if message is None:
            continue
        if message.error():
            raise KafkaException(message.error())
        records.append(
            {
                "key": to_text(message.key()),
                "value": to_text(message.value()),
                "headers": [[name, to_text(value)] for name, value in message.headers() or []],
                "partition": message.partition(),
                "offset": message.offset(),
            }
        )
    # This commits.
    consumer.close()
    return records


def to_text(data):
    return None if data is None else data.decode()


def main():
    command = json.loads(sys.argv[1])
    settings = {"bootstrap.servers": command["address"], "error_cb": on_error}
    if "login" in command:
        login = command["login"]
        settings["security.protocol"] = "SASL_SSL"
        settings["sasl.mechanism"] = "PLAIN"
        settings["sasl.username"] = login["user"]
        settings["sasl.password"] = login["password"]
        settings["ssl.ca.location"] = login["caPath"]
    run = {"produce": produce, "recreate": recreate, "consume": consume}[command["name"]]
    print(json.dumps(run(command, settings)))


main()
