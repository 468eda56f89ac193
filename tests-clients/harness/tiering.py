"""The suites of `tiering/`, whose clusters use an object store."""

from collections.abc import Callable
from pathlib import Path

from .cache import HERE, Cache
from .object_stores import with_azurite, with_ceph, with_garage, with_minio, with_rclone
from .operations import Operations
from .suite import Run


def with_java_reader(cache: Cache) -> str:
    return str(cache.compiled("tiering", [HERE / "tiering/ReadTiered.java"], jars="clients"))


class Tiering(Operations):
    """Runs the scenarios of `tiering/KIND.py` whose names contain one of `words`, or all. `fetches` fill the cache for them."""

    words: tuple[str, ...] = ()

    def __init__(self, kind: str, exercises: str, *fetches: Callable[[Cache], object], **attributes: object) -> None:
        super().__init__(kind, exercises, **{"name": f"tiering-{kind}"} | attributes)
        self.fetches = fetches

    def prepare(self, cache: Cache) -> None:
        super().prepare(cache)
        for fetch in self.fetches:
            fetch(cache)

    def program(self) -> Path:
        return HERE / "tiering" / f"{self.kind}.py"

    def command(self, run: Run) -> list[object]:
        return [*super().command(run), *self.words]


class TieredFlights(Tiering):
    client, version, language = "kafka-clients, confluent-kafka and Ottla's commands", "4.4.0 and 2.16.2", "Java, Python, Rust"
    waits_mostly = False

    def prepare(self, cache: Cache) -> None:
        super().prepare(cache)
        cache.with_node()
        with_java_reader(cache)


TIERING_SUITES = [
    TieredFlights("flights", "real flights move to MinIO and are read back; a replaced disk, a drill, and a restore after the loss of all disks",
                  with_minio, words=("minio",)),
    TieredFlights("flights", "the same with Azurite", with_azurite, words=("azurite",), name="tiering-flights-azure"),
    TieredFlights("flights", "the same with Ceph", with_ceph, words=("ceph",), name="tiering-flights-ceph"),
    Tiering("buckets", "MinIO with a KMS key, versioning and Object Lock; a rotated key, CA and SAS token; a table and versioning on Ceph",
            with_minio, with_azurite, with_ceph),
    Tiering("lost_region", "rclone copies a bucket under load, and a drill and a restore of the copy have what the plan says", with_minio, with_rclone),
    Tiering("bad_input", "wrong credentials, buckets and prefixes, a copied cluster, a faulty store, deleted objects, and secrets", with_minio),
    Tiering("operations", "a move, restarts and a failed directory during uploads and reads; `ottla dev`, claims, conflicts, and Garage",
            with_minio, with_garage),
]
