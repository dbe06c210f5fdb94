# The same application as Application.java, with the default settings of librdkafka.
import os
import sys
import threading
import time

from confluent_kafka import Consumer, KafkaException, Producer

connection = dict(setting.split("=", 1) for setting in sys.argv[1:])
stopping = threading.Event()


def log(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def report(topic, error):
    log("error", topic, error)
    time.sleep(0.3)


def produce(topic, first):
    producer, number = Producer(connection), int(first)
    while True:
        try:
            errors = []
            producer.produce(topic, str(number), f"key-{number % 10}", on_delivery=lambda error, _: errors.append(error))
            while not errors:
                producer.poll(0.5)
            if errors[0]:
                raise KafkaException(errors[0])
            log("acked", topic, number)
            number += 1
            time.sleep(0.1)
        except KafkaException as error:
            report(topic, error)


def consume(topic, group):
    consumer = Consumer({**connection, "group.id": group})
    consumer.subscribe([topic])
    while not stopping.is_set():
        record = consumer.poll(0.5)
        if record is not None and record.error():
            log("error", topic, record.error())
        elif record is not None:
            log("read", group, record.value().decode())
    consumer.close()


for line in sys.stdin:
    verb, *args = line.split()
    threading.Thread(target=produce if verb == "produce" else consume, args=args, daemon=verb == "produce").start()
stopping.set()
