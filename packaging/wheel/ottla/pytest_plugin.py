"""The fixtures `ottla` and `ottla_session`. Pytest loads them by itself once the wheel is installed."""

from collections.abc import Iterator

import pytest

from .cluster import Cluster


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "ottla(brokers=1, config={}): the arguments of the cluster of the fixture `ottla`")


@pytest.fixture
def ottla(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    """A new, empty Kafka-compatible cluster for this test. Clients connect to `ottla.bootstrap_servers`."""
    marker = request.node.get_closest_marker("ottla")
    with Cluster(*marker.args, **marker.kwargs) if marker else Cluster() as cluster:
        yield cluster
    # Pytest shows this section only if the test has failed.
    request.node.add_report_section("teardown", "log of Ottla", cluster.log())


@pytest.fixture(scope="session")
def ottla_session() -> Iterator[Cluster]:
    """A Kafka-compatible broker that all tests share. Clients connect to `ottla_session.bootstrap_servers`."""
    with Cluster() as cluster:
        yield cluster
