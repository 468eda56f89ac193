"""Logs in by kafka-python once for each given case."""

import json
import logging
import sys

from kafka import KafkaConsumer, KafkaProducer
from kafka.errors import KafkaError
from kafka.net.sasl.oauth import AbstractTokenProvider

logging.getLogger("kafka").setLevel(logging.CRITICAL)



class Token(AbstractTokenProvider):
    def __init__(self, text):
        self.text = text

    def token(self):
        return self.text


for case in json.loads(sys.argv[-1]):
    mechanism, authority, certificate = case.get("mechanism"), case.get("authority"), case.get("certificate")
    protocol = ("SASL_" if mechanism else "") + ("SSL" if authority else "PLAINTEXT")
    # This client reports a refusal only once its timeout is over.
    timeout_ms = 90_000 if case["name"].endswith(("right", "with", "without")) else 3000
    common = {"bootstrap_servers": case["bootstrap"], "security_protocol": protocol, "bootstrap_timeout_ms": timeout_ms}
    if mechanism:
        common |= {"sasl_mechanism": mechanism, "sasl_plain_username": case["user"], "sasl_plain_password": case["password"]}
    if authority:
        common |= {"ssl_cafile": authority, "ssl_certfile": certificate, "ssl_keyfile": certificate}
    if mechanism == "OAUTHBEARER":
        common["sasl_oauth_token_provider"] = Token(case["password"])
    try:
        value = case["name"].encode()
        producer = KafkaProducer(**common, max_block_ms=timeout_ms + 2000)
        producer.send(case["topic"], value).get(90)
        producer.close(5)
        consumer = KafkaConsumer(case["topic"], **common, group_id=case["name"], auto_offset_reset="earliest", consumer_timeout_ms=90_000)
        found = any(record.value == value for record in consumer)
        consumer.close()
        print(case["name"], "ok" if found else "the record did not come back", flush=True)
    except (KafkaError, OSError) as error:
        print(case["name"], type(error).__name__, str(error).replace("\n", " "), flush=True)
