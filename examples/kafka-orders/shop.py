"""The applications on both ends. They use only the brokers, and know nothing of Callboard."""

import argparse
import json
import os

import pika
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

TIMEOUT_SECONDS = 60


def kafka() -> dict[str, object]:
    return {"bootstrap.servers": os.environ["KAFKA_BROKERS"], "enable.metrics.push": False}


def rabbitmq() -> pika.BlockingConnection:
    return pika.BlockingConnection(pika.URLParameters(os.environ["RABBITMQ_URL"]))


def setup() -> None:
    """Create the topic and the queue."""
    admin = AdminClient(kafka())
    if "orders" not in admin.list_topics(timeout=TIMEOUT_SECONDS).topics:
        admin.create_topics([NewTopic("orders", 4)])["orders"].result()
    with rabbitmq() as connection:
        connection.channel().queue_declare("shipments", durable=True)


def order(customer: str, item: str, cents: int) -> None:
    """Publish an order to Kafka."""

    def check(error: object, _: object) -> None:
        if error:
            raise KafkaException(error)

    producer = Producer(kafka() | {"enable.idempotence": True, "on_delivery": check})
    producer.produce("orders", json.dumps({"item": item, "cents": cents}), customer)
    if producer.flush(TIMEOUT_SECONDS):
        raise SystemExit("Kafka did not confirm the order; check that it is running")


def ship() -> None:
    """Wait for the next shipment from RabbitMQ, and print it."""
    with rabbitmq() as connection:
        channel = connection.channel()
        channel.basic_qos(prefetch_count=1)
        delivery, _, body = next(channel.consume("shipments"))
        print(json.dumps(json.loads(body), ensure_ascii=False))
        channel.cancel()
        channel.basic_ack(delivery.delivery_tag)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    commands = parser.add_subparsers(required=True)
    for function in (setup, order, ship):
        commands.add_parser(function.__name__, help=function.__doc__).set_defaults(run=function)
    for name, kind in {"customer": str, "item": str, "cents": int}.items():
        commands.choices["order"].add_argument(name, type=kind)
    arguments = vars(parser.parse_args())
    arguments.pop("run")(**arguments)
