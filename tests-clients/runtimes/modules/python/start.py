"""Starts the image by Testcontainers for Python, prints its address, and stops it when stdin is closed."""

import sys
import urllib.request

from testcontainers.community.kafka import KafkaContainer

container = KafkaContainer(sys.argv[-1]).with_env("KAFKA_OTTLA_REGISTRY_LISTENER", "0.0.0.0:8081").with_exposed_ports(8081)
with container.with_kraft() if "--kraft" in sys.argv else container:
    registry = f"http://{container.get_container_host_ip()}:{container.get_exposed_port(8081)}"
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{registry}/schemas/types").close()
    print(f"bootstrap.servers={container.get_bootstrap_server()}", flush=True)
    sys.stdin.read()
