"""Tests as a user of the wheel writes them. `forms_checks.py` runs them with pytest in a new virtual environment."""

import json
import urllib.request

import pytest
from confluent_kafka import Consumer, Producer
from confluent_kafka.admin import AdminClient
from ottla import Cluster, StartError

TIMEOUT = 60


def metadata(cluster):
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers})
    return admin.list_topics(timeout=TIMEOUT)


def round_trip(cluster):
    producer = Producer({"bootstrap.servers": cluster.bootstrap_servers})
    producer.produce("letters", b"hello")
    assert producer.flush(TIMEOUT) == 0
    consumer = Consumer({"bootstrap.servers": cluster.bootstrap_servers, "group.id": "readers", "auto.offset.reset": "earliest"})
    consumer.subscribe(["letters"])
    assert consumer.poll(TIMEOUT).value() == b"hello"
    consumer.close()


def test_a_record_comes_back(ottla):
    round_trip(ottla)
    assert "listening on" in ottla.log()


def test_each_test_gets_an_empty_cluster(ottla, ottla_session):
    assert not metadata(ottla).topics
    assert metadata(ottla).cluster_id == ottla.cluster_id != ottla_session.cluster_id
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(ottla.console, timeout=TIMEOUT) as page:
        assert page.headers.get_content_type() == "text/html"


@pytest.mark.ottla(brokers=3, config={"num.partitions": 2, "auto.create.topics.enable": True})
def test_the_marker_gives_brokers_and_configuration(ottla):
    round_trip(ottla)
    described = metadata(ottla)
    assert {one.id: f"{one.host}:{one.port}" for one in described.brokers.values()} == {one.id: one.address for one in ottla.brokers}
    assert [len(partition.replicas) for partition in described.topics["letters"].partitions.values()] == [3, 3]


@pytest.mark.ottla(brokers=3)
def test_every_broker_has_the_registry_and_the_proxy(ottla: Cluster) -> None:
    def call(url: str, body: object = None) -> object:
        request = urllib.request.Request(url, json.dumps(body).encode() if body else None, {"Content-Type": "application/json"})
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=TIMEOUT) as response:
            return json.load(response)

    call(f"{ottla.registry}/subjects/letters-value/versions", {"schema": '"string"'})
    assert [call(f"{broker.registry}/subjects") for broker in ottla.brokers] == [["letters-value"]] * 3
    assert call(f"{ottla.proxy}/brokers") == {"brokers": [1, 2, 3]}


def test_two_brokers_have_transactions():
    with Cluster(brokers=2) as cluster:
        producer = Producer({"bootstrap.servers": cluster.bootstrap_servers, "transactional.id": "writer"})
        producer.init_transactions(TIMEOUT)
    assert not cluster.data.exists()


@pytest.mark.parametrize("brokers", [1, 3])
def test_a_misspelt_key_is_named(brokers):
    with pytest.raises(StartError, match="num.partitons"):
        Cluster(brokers, config={"num.partitons": 2})
