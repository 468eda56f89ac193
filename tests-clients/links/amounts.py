"""The input of `AccountSums.java`. Its producers run in a process of their own, so that they can be killed when their cluster is.

`amounts.py BOOTSTRAP RUN` writes until its input ends. It prints the key of each acknowledged record and of each committed transaction.
"""

import itertools
import os
import random
import subprocess
import sys
import threading

from confluent_kafka import Producer

TOPIC, PARTITIONS, ACCOUNTS = "amounts", 3, 10
INTERVAL_SECONDS = 0.05
ABORT_EVERY = 3
STOP_SECONDS_MAX = 90


class Amounts:
    def __init__(self, cluster, bootstrap: str) -> None:
        self.bootstrap, self.runs = bootstrap, 0
        self.acknowledged: set[str] = set()
        self.process: subprocess.Popen[str] | None = None
        cluster.defer(self.kill, before_kill=True)

    def start(self) -> None:
        self.runs += 1
        self.process = subprocess.Popen([sys.executable, __file__, self.bootstrap, str(self.runs)], stdin=subprocess.PIPE,
                                        stdout=subprocess.PIPE, text=True)
        self.listener = threading.Thread(target=self.listen, args=(self.process,), daemon=True)
        self.listener.start()

    def listen(self, process: subprocess.Popen[str]) -> None:
        for line in process.stdout:
            self.acknowledged.add(line.strip())

    def stop(self) -> None:
        self.process.stdin.close()
        code = self.process.wait(STOP_SECONDS_MAX)
        assert code == 0, f"the producers of the input have exited with {code}"
        self.listener.join()

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
            self.listener.join()

    def write_one(self, cluster, key: str) -> None:
        producer, errors = Producer(cluster.client_config()), []
        producer.produce(TOPIC, new_amount(), key, on_delivery=lambda error, _: errors.append(error))
        producer.flush(STOP_SECONDS_MAX)
        assert errors == [None], f"the record {key} was not acknowledged: {errors}"


def new_amount() -> str:
    return f"account-{random.randrange(ACCOUNTS)}:{random.randrange(1, 1_000_000)}"


def write(bootstrap: str, run: str, is_stopping: threading.Event) -> None:
    def delivered(error, record) -> None:
        if error:
            sys.exit(f"a plain record has got {error}")
        print(record.key().decode(), flush=True)

    config = {"bootstrap.servers": bootstrap, "log_level": 0, "error_cb": lambda error: None}
    plain, transactional = Producer(config | {"enable.idempotence": True}), Producer(config | {"transactional.id": TOPIC})
    transactional.init_transactions()

    for number in itertools.count():
        key = f"transaction-{run}-{number}"
        transactional.begin_transaction()
        for partition in range(PARTITIONS):
            transactional.produce(TOPIC, new_amount(), key, partition)
        plain.produce(TOPIC, new_amount(), f"plain-{run}-{number}", number % PARTITIONS, on_delivery=delivered)
        # An abort would drop the records that have not been sent yet.
        transactional.flush()
        plain.flush()

        is_last = is_stopping.wait(INTERVAL_SECONDS)
        if number % ABORT_EVERY == 0:
            transactional.abort_transaction()
        else:
            transactional.commit_transaction()
            print(key, flush=True)
        if is_last:
            return


if __name__ == "__main__":
    stop = threading.Event()
    threading.Thread(target=lambda: (os.read(0, 1), stop.set()), daemon=True).start()
    write(*sys.argv[1:], stop)
