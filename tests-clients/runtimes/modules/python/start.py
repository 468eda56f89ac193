"""Starts the image by Testcontainers for Python, prints its address, and stops it when stdin is closed."""

import sys

from testcontainers.community.kafka import KafkaContainer

container = KafkaContainer(sys.argv[-1])
with container.with_kraft() if "--kraft" in sys.argv else container:
    print(f"bootstrap.servers={container.get_bootstrap_server()}", flush=True)
    sys.stdin.read()
