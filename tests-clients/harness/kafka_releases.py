"""The releases of Apache Kafka whose clusters Ottla takes over or links to, and the command that runs their classes."""

import shutil
import tempfile
from pathlib import Path

from .broker import Kafka
from .cache import HERE, Cache, run, runtime

# The name of each release's jars in the cache, and of its file in `java/poms`.
RELEASES = {"2.8": "broker-2.8.2", "3.9": "broker-3.9.1", "4.0": "broker-4.0.2", "4.1": "broker-4.1.1", "4.4": "broker"}
LOGGING = (f"-Dlog4j.configuration={(HERE / 'takeover/log4j.properties').as_uri()}",
           f"-Dlog4j2.configurationFile={HERE / 'takeover/log4j2.properties'}")


def java_of(cache: Cache, release, jvm=Kafka.QUICK_JVM):
    """The beginning of a command that runs a class of this release. The first call fetches the jars."""
    jars = cache.with_jars(RELEASES[release])
    # Log4j 2 would also read the file that is meant for the older library.
    logging = LOGGING[0] if release in ("2.8", "3.9") else LOGGING[1]
    # The archive is made by a node in KRaft mode, and Kafka 2.8 runs only with ZooKeeper here.
    archive = [] if release == "2.8" else [f"-XX:SharedArchiveFile={class_archive(cache, jars)}"]
    return [runtime("java", "openjdk-25-jdk-headless"), *jvm, *archive, "-Xlog:disable", logging, "-cp", f"{jars}/*"]


def class_archive(cache, jars):
    """An archive of the classes that a broker loads, which saves most of a start's processor time. A JVM ignores an unfit one."""
    archive = jars.with_name(f"{jars.name}.jsa")

    def make():
        home = Path(tempfile.mkdtemp(dir=cache.root))
        classes = home / "classes.txt"
        try:
            kafka = Kafka(jars, HERE / "takeover/log4j2.properties", home / "kafka")
            kafka.java[1:1] = [f"-XX:DumpLoadedClassList={classes}"]
            try:
                kafka.start()
            finally:
                kafka.stop()
            archive.unlink(missing_ok=True)
            run(["java", "-Xshare:dump", f"-XX:SharedClassListFile={classes}", f"-XX:SharedArchiveFile={archive}", "-cp", f"{jars}/*"])
        finally:
            shutil.rmtree(home)

    # The archive fits only the very files that it was made from.
    cache.once(archive.name, [f"{jar.name} {jar.stat().st_mtime}" for jar in sorted(jars.iterdir())], make)
    return archive
