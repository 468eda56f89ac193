"""Logs in by librdkafka once for each given case."""

import json
import sys
import time

from confluent_kafka import Consumer, KafkaException, Producer

for case in json.loads(sys.argv[-1]):
    mechanism, authority, certificate = case.get("mechanism"), case.get("authority"), case.get("certificate")
    protocol = ("SASL_" if mechanism else "") + ("SSL" if authority else "PLAINTEXT")
    common = {"bootstrap.servers": case["bootstrap"], "security.protocol": protocol, "log_level": 0}
    if mechanism:
        common |= {"sasl.mechanism": mechanism, "sasl.username": case["user"], "sasl.password": case["password"]}
    if authority:
        common |= {"ssl.ca.location": authority}
    if certificate:
        common |= {"ssl.certificate.location": certificate, "ssl.key.location": certificate}
    if mechanism == "OAUTHBEARER":
        bearer = case["password"]
        common |= {"oauth_cb": lambda config: (bearer, time.time() + 300)}
    errors = []
    try:
        producer = Producer(common | {"error_cb": errors.append})
        value, delivered = case["name"].encode(), []
        producer.produce(case["topic"], value, on_delivery=lambda error, record: delivered.append(error or record.offset()))
        while not delivered and not any("AUTH" in str(error) or "SSL" in str(error) for error in errors):
            producer.poll(0.1)
        if not delivered:
            producer.purge()
            raise KafkaException(errors[0])
        consumer = Consumer(common | {"group.id": case["name"], "auto.offset.reset": "earliest"})
        consumer.subscribe([case["topic"]])
        while (record := consumer.poll(90)) is not None and record.value() != value:
            pass
        consumer.close()
        print(case["name"], "ok" if record else "the record did not come back", flush=True)
    except KafkaException as error:
        print(case["name"], str(error).replace("\n", " "), flush=True)
