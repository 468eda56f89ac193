"""Switches on Kafka's own tiered storage, with a directory as its store."""

from pathlib import Path

from .cache import Cache

# Both products read these keys, with which segments move within a second.
QUICK_TIERING = {
    "remote.log.storage.system.enable": "true",
    "remote.log.manager.task.interval.ms": "300",
    "log.retention.check.interval.ms": "300",
    "log.initial.task.delay.ms": "300",
}


def plugin_properties(cache: Cache, directory: Path, listener: str) -> dict[str, str]:
    """The keys of Kafka's plugins. The first call fetches the jars. All brokers of a cluster must have the same `directory`."""
    directory.mkdir(exist_ok=True)
    return {
        "remote.log.storage.manager.class.name": "org.apache.kafka.server.log.remote.storage.LocalTieredStorage",
        "remote.log.storage.manager.class.path": f"{cache.with_jars('tiered-storage')}/*",
        "rsm.config.dir": str(directory),
        "remote.log.metadata.manager.listener.name": listener,
        "rlmm.config.remote.log.metadata.topic.replication.factor": "1",
        "rlmm.config.remote.log.metadata.topic.min.isr": "1",
        "rlmm.config.remote.log.metadata.topic.num.partitions": "1",
    }
