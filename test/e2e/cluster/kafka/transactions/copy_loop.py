"""Copies one topic to another in transactions, with confluent-kafka. Every tenth one is aborted on purpose."""
import itertools
import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, KafkaException, Producer

address, source, target, transactional_id = sys.argv[1:]
consumer = Consumer({"bootstrap.servers": address, "group.id": target, "auto.offset.reset": "earliest", "enable.auto.commit": False})
producer = Producer({"bootstrap.servers": address, "transactional.id": transactional_id})


def retrying(call):
    while True:
        try:
            return call()
        except KafkaException as error:
            # The consumer's timeout is not marked as retriable.
            if not error.args[0].retriable() and not (call is committed and error.args[0].code() == KafkaError._TIMED_OUT):
                raise


def committed():
    return consumer.committed(consumer.assignment())


def abort():
    retrying(producer.abort_transaction)
    for partition in retrying(committed):
        if partition.offset < 0:
            partition.offset = OFFSET_BEGINNING
        consumer.seek(partition)


retrying(producer.init_transactions)
consumer.subscribe([source])
counter = itertools.count(1)
while True:
    # One call for each transaction, so that no rebalance falls inside one.
    messages = [message for message in consumer.consume(500, 0.2) if message.error() is None]
    if not messages:
        continue
    producer.begin_transaction()
    try:
        for message in messages:
            producer.produce(target, message.value(), message.key())
        positions = consumer.position(consumer.assignment())
        retrying(lambda: producer.send_offsets_to_transaction(positions, consumer.consumer_group_metadata()))
        if next(counter) % 10 == 0:
            producer.flush()
            abort()
        else:
            retrying(producer.commit_transaction)
    except KafkaException as error:
        # Once the transaction has failed, produce() raises _STATE.
        if not error.args[0].txn_requires_abort() and error.args[0].code() != KafkaError._STATE:
            raise
        abort()
