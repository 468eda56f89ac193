#!/usr/bin/env python3
"""Trains a build of Ottla that was compiled with `-Cprofile-generate`, for profile-guided optimisation.

The build runs as three brokers and as the generator of the six loads of `ottla bench run`, first plain, and then with TLS, SCRAM and ACLs.
It needs openssl. Each process leaves its counts in the directory, as PID.profraw, for `llvm-profdata merge`.
"""

import argparse
import os
import signal
import sys
import tempfile
from functools import partial
from pathlib import Path

from programs import ROOT

sys.path.insert(0, str(ROOT / "tests-clients"))

from harness.broker import Ottla
from harness.cluster import Cluster
from local_cluster import pids_of
from named_loads import LOADS, RATE, LoadFailed, Timing, run_load
from racked_cluster import racked_cluster, secured_cluster
from rounds import number, say

# A load that fails is repeated for this long, since its clients may have needed all of their time to connect.
ON_A_BUSY_MACHINE = Timing(warm_up_seconds=0.1, seconds=30)


def train(binary: Path, cluster: Cluster, timing: Timing, profiles: Path, *options: object, bootstrap: str = "") -> None:
    for load in LOADS:
        try:
            figures = run_load(binary, cluster, timing, load, *options, bootstrap=bootstrap)
        except LoadFailed:
            figures = run_load(binary, cluster, ON_A_BUSY_MACHINE, load, *options, bootstrap=bootstrap)
        say(f"  {load}: {number(figures[RATE])} records a second")

    # A process writes its counts when it exits, so it must not be killed.
    files = [profiles / f"{pid}.profraw" for pid in pids_of(cluster)]
    if (code := cluster.stop()) != 0:
        sys.exit(f"A broker has not stopped cleanly (exit code {code}). Its log ends with: {cluster.brokers[0].last_words()}")
    if not all(file.exists() and file.stat().st_size for file in files):
        sys.exit(f"{binary} has written no counts into {profiles}. Build it with RUSTFLAGS=-Cprofile-generate.")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path, help="the instrumented build")
    parser.add_argument("profiles", type=Path, help="the directory for the counts")
    parser.add_argument("--seconds", type=float, default=5, help="how long each of the twelve loads is run")
    given = parser.parse_args()
    if not (given.binary.is_file() and os.access(given.binary, os.X_OK)):
        parser.error(f"{given.binary} is not a program")

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # No broker is left behind.
    binary, profiles, timing = given.binary.resolve(), given.profiles.resolve(), Timing(0.1, given.seconds)
    profiles.mkdir(parents=True, exist_ok=True)
    os.environ["LLVM_PROFILE_FILE"] = str(profiles / "%p.profraw")

    # The clusters differ in their task threads too, so that the code for one and for several is trained.
    with tempfile.TemporaryDirectory(dir=profiles) as scratch:
        say("Training without security:")
        with racked_cluster(partial(Ottla, binary), Path(scratch) / "plain", {"ottla.task.threads": "1"}) as cluster:
            train(binary, cluster, timing, profiles)
        say("Training with TLS, SCRAM and ACLs:")
        with secured_cluster(binary, Path(scratch) / "secured", {"ottla.task.threads": "4"}) as safe:
            train(binary, safe.cluster, timing, profiles, "--command-config", safe.client_config, bootstrap=safe.bootstrap)


if __name__ == "__main__":
    main()
