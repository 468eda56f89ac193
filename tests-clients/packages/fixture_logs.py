"""The `conftest.py` beside `fixture_examples.py`. It keeps the logs and exit codes of the wheel's clusters in `logs/`, for the teardown."""

import shutil
import tempfile
from pathlib import Path

from ottla import Cluster

stop = Cluster.stop


def stop_and_keep_logs(cluster: Cluster) -> None:
    kept = Path(tempfile.mkdtemp(dir=Path(__file__).with_name("logs")))
    # A cluster that has not started has no data, and its test gets a StartError.
    has_started = hasattr(cluster, "data")
    has_exited = cluster._process.poll() is not None
    for log in cluster.data.glob("broker-*.log") if has_started else []:
        shutil.copy(log, kept)

    stop(cluster)
    (kept / "dev.log").write_text(cluster.log())
    if has_started and (has_exited or cluster._process.returncode != 0):
        (kept / "unexpected-exit").write_text(str(cluster._process.returncode))


Cluster.stop = stop_and_keep_logs
