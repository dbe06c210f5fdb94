"""Writes and reads records with Confluent's serializers.

client.py BOOTSTRAP REGISTRY write TOPIC:KIND:FIELD...   one record {FIELD: "x-TOPIC"} each; KIND is avro or json
client.py BOOTSTRAP REGISTRY read TOPIC:KIND...          prints {topic: [record, or null if it does not decode]}
"""
import json
import os
import sys

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer, AvroSerializer
from confluent_kafka.schema_registry.json_schema import JSONDeserializer, JSONSerializer
from confluent_kafka.serialization import MessageField, SerializationContext

bootstrap, url, action, *items = sys.argv[1:]
registry = SchemaRegistryClient({"url": url})
# librdkafka can abort while it destroys a short-lived client. So every client is kept, and the program ends without
# destroying any. They join no group, and have nothing left to send.
clients = []


def write(topic, kind, field):
    if kind == "avro":
        fields = [{"name": field, "type": "string", "default": ""}]
        serialize = AvroSerializer(registry, json.dumps({"type": "record", "name": topic, "fields": fields}))
    else:
        serialize = JSONSerializer(json.dumps({"title": topic, "type": "object", "required": [field]}), registry)
    value = serialize({field: f"x-{topic}"}, SerializationContext(topic, MessageField.VALUE))
    errors = []
    producer = Producer({"bootstrap.servers": bootstrap})
    clients.append(producer)
    # As Java's LongSerializer writes it: this key only looks as if it had a schema id.
    producer.produce(topic, value, (5_000_000_000).to_bytes(8, "big"), 0, on_delivery=lambda error, _: errors.append(error))
    producer.flush(60)
    assert errors == [None], errors


def read(topic, kind):
    deserialize = AvroDeserializer(registry) if kind == "avro" else JSONDeserializer(None, schema_registry_client=registry)
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "reader", "enable.auto.commit": False})
    clients.append(consumer)
    start, end = consumer.get_watermark_offsets(TopicPartition(topic, 0), 60)
    consumer.assign([TopicPartition(topic, 0, start)])
    for _ in range(start, end):
        value = consumer.poll(60).value()
        try:
            yield deserialize(value, SerializationContext(topic, MessageField.VALUE))
        except Exception as error:
            print(topic, error, file=sys.stderr)
            yield None


rows = [item.split(":") for item in items]
print(json.dumps({row[0]: write(*row) if action == "write" else list(read(*row)) for row in rows}), flush=True)
os._exit(0)
