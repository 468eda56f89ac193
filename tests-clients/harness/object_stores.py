"""Fetches the servers of `tiering/stores.py` into the cache. Each function returns the path of a program."""

from pathlib import Path

from .cache import Cache
from .containers import with_conda_forge


def with_minio(cache: Cache) -> Path:
    return with_conda_forge(cache, "minio", "minio-server=2025.01.20.14.49.07") / "bin/minio"


def with_garage(cache: Cache) -> Path:
    return with_conda_forge(cache, "garage", "garage=2.2.0") / "bin/garage"


def with_azurite(cache: Cache) -> Path:
    return Path(cache.npm_packages("azurite")) / ".bin/azurite-blob"
