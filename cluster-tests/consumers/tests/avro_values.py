"""Decodes a topic of Avro with Confluent's client, and compares each message with the same change as a line of JSON.

The arguments are the brokers, the registry, the topic and a file of lines in the format debezium-typed. It prints the
differences, and then the number of rows.
"""

import json
import struct
import sys
from base64 import b64encode
from decimal import Decimal
from pathlib import Path
from typing import Any

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroDeserializer
from confluent_kafka.serialization import MessageField, SerializationContext


def is_same(avro: Any, line: Any, kind: str | None) -> bool:  # noqa: ANN401
    """Whether a decoded value is what the manual says for the value that the line has."""
    if kind in ("date", "datetime-ms", "datetime-us", "timestamp") and isinstance(line, str) and not line.endswith("Z"):
        return avro is None
    if isinstance(line, dict) and "charset" in line:
        return isinstance(avro, str)
    if isinstance(avro, dict):
        return is_same(avro["wkb"], line["wkb"], None) and avro["srid"] == line["srid"]
    if isinstance(avro, list):
        return len(avro) == len(line) and all(is_same(*pair, None) for pair in zip(avro, line, strict=True))
    if isinstance(avro, Decimal):
        return avro == Decimal(line)
    if isinstance(avro, float):
        return avro == line or struct.pack("f", avro) == struct.pack("f", line)
    if isinstance(avro, bytes):
        avro = b64encode(avro).decode()
    return type(avro) is type(line) and avro == line


def main(brokers: str, registry: str, topic: str, file: str) -> None:
    parsed = (json.loads(line) for line in Path(file).read_bytes().split(b"\n") if line)
    lines = {line["id"]: line for line in parsed if "types" in line}
    decode = AvroDeserializer(SchemaRegistryClient({"url": registry}))
    consumer = Consumer({"bootstrap.servers": brokers, "group.id": "test", "enable.partition.eof": True})
    open_partitions = len(consumer.list_topics(topic, 30).topics[topic].partitions)
    consumer.assign([TopicPartition(topic, number, OFFSET_BEGINNING) for number in range(open_partitions)])
    seen = set()
    while open_partitions:
        message = consumer.poll(30)
        if message.error():
            open_partitions -= 1
            continue
        key = decode(message.key(), SerializationContext(topic, MessageField.KEY))
        value = decode(message.value(), SerializationContext(topic, MessageField.VALUE))
        if value is None:
            continue
        line = lines[value["id"]]
        seen.add(value["id"])
        table = line["source"]["table"]
        if key != {**line["key"], "__db": "shop", "__table": table}:
            print(table, "key", key, line["key"])
        for field in ("source", "op", "transaction"):
            if value[field] != line[field]:
                print(table, field, value[field], line[field])
        for side in ("before", "after"):
            avro, row = value[side] or {}, line[side] or {}
            for column in avro.keys() | row.keys():
                if not is_same(avro.get(column), row.get(column), line["types"].get(column)):
                    print(table, side, column, repr(avro.get(column))[:80], repr(row.get(column))[:80])
    print(len(seen))


main(*sys.argv[1:])
