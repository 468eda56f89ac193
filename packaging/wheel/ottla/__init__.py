"""Runs Ottla, a broker that speaks Apache Kafka's protocol, from Python.

    with ottla.Cluster() as cluster:
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})

Under pytest, the fixtures `ottla` and `ottla_session` give such a cluster.
"""

from .cluster import Broker, Cluster, StartError, binary

__all__ = ["Broker", "Cluster", "StartError", "binary"]
