#!/usr/bin/env python3
"""Measures Apache Kafka and Ottla in turn on this machine, one broker each, by the method of `rounds.py`: ratios and bars.

    bench/compare.py [--rounds N] [--seconds S] [--only PART]... [--json FILE] [--settle S] [--cold-gib G]

Needs Java and Maven (Kafka's jars go to target/cache), and builds Ottla and the load generator in release mode. Wall times
on a shared machine wander, so read the ratios of one run, and the CPU figures, which are those of the broker's process. --only
chooses the row of this name, or else those with this text in their name; --list names all rows. Ctrl-C ends the run and reports the finished rounds.
"""

import argparse
import json
import shutil
import signal
import sys
import tempfile
from functools import partial
from pathlib import Path

import coordinators
import rounds
from bars import BARS, CREATE, FLOORS, RESTART, SIZE, START
from generator import Generator
from programs import RELEASE, ROOT, build
from rows import LOG4J, Rows

sys.path.insert(0, str(ROOT / "tests-clients"))
from harness import broker as harness_broker  # noqa: E402
from harness.broker import Kafka, Ottla  # noqa: E402
from harness.cache import Cache  # noqa: E402
from logins.certificates import make_certificates  # noqa: E402

# Kafka takes more than a minute to start again with 9,990 partitions.
harness_broker.READY_SECONDS_MAX = 600
harness_broker.READY_LOOK_SECONDS = 0.005
# These rows measure a new process, or no load at all.
WITHOUT_WARM_UP = (START, CREATE, SIZE, RESTART)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=rounds.ROUNDS_MIN)
    parser.add_argument("--seconds", type=float, default=10, help="how long each load takes")
    parser.add_argument("--only", action="append", metavar="PART", help="run only rows with this text in their name; may be repeated")
    parser.add_argument("--list", action="store_true", help="only name the rows")
    parser.add_argument("--settle", type=float, default=60, help="seconds without load before the last measurement of memory")
    parser.add_argument("--cold-gib", type=float, default=4, help="GiB of cold data that are read while producing")
    parser.add_argument("--json", type=Path)
    parser.add_argument("--product", choices=["kafka", "ottla"], action="append", help="measure only this product")
    options = parser.parse_args()
    if not any(is_chosen(name, options) for name in list_rows(options)):
        parser.error("--only names no row; --list names them all")
    if options.list:
        print("\n".join(list_rows(options)))
        return

    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # No broker is left behind.
    products = options.product or ["kafka", "ottla"]
    build("bench", *["ottla"] * ("ottla" in products))
    cache = Cache(ROOT / "target/cache")
    jars, tools = cache.with_jars("broker"), cache.with_jars("tools")
    options.generator = Generator(tools)
    home = Path(tempfile.mkdtemp(prefix="bench-", dir=ROOT / "target"))
    make_certificates(home / "certificates")

    def made(product, place):
        encrypted, properties = with_tls(home / "certificates")
        broker = (Kafka(jars, LOG4J, place, properties, jvm=Kafka.DEFAULT_JVM) if product == "kafka"
                  else Ottla(RELEASE / "ottla", place, properties))
        broker.encrypted, broker.authority = encrypted, home / "certificates/authority.pem"
        return broker
    found, all_rows = rounds.empty(products, options.rounds), {}
    try:
        for product in products:
            another = partial(made, product, home / f"{product}-another")
            all_rows[product] = Rows(made(product, home / product), another, RELEASE / "bench", tools, options)
            all_rows[product].start()
        for name in list_rows(options):
            subjects = {product: rounds.Subject(partial(rows.once, name), rows.pids)
                        for product, rows in all_rows.items() if name in rows.rows()}
            if subjects and is_chosen(name, options):
                rounds.measure(name, subjects, found, is_cold=name in WITHOUT_WARM_UP)
    except KeyboardInterrupt:
        print("stopped; the figures are those of the finished rounds", file=sys.stderr)
    finally:
        for rows in all_rows.values():
            rows.broker.stop()
        shutil.rmtree(home, ignore_errors=True)
        report(found)
    if options.json:
        medians = {product: rounds.medians(of_product) for product, of_product in found.items()}
        options.json.write_text(json.dumps({"rounds": found, "medians": medians}, indent=2))


def with_tls(certificates):
    """The address of a second listener that speaks TLS, and the properties of both."""
    encrypted = f"localhost:{harness_broker.free_port()}"
    return encrypted, harness_broker.with_listeners(ENCRYPTED=(encrypted, "SSL")) | {
        "log.segment.delete.delay.ms": "0",  # With the default, Kafka would remove a deleted topic during another pass.
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(certificates / "broker.pem"),
    } | coordinators.PROPERTIES


def is_chosen(name, options):
    names = list_rows(options)
    return any(part == name if part in names else part in name for part in options.only or [""])


def list_rows(options):
    class Nobody:
        name = "ottla"
    return list(Rows(Nobody, None, None, None, options).rows())


def report(found):
    kafka, ottla = (rounds.medians(found.get(product, [])) for product in ("kafka", "ottla"))
    missed = [figure for figure, bar in BARS.items() if bar.is_met(figure, kafka, ottla) is False]

    def must(figure):
        text = f"must be {BARS[figure]}{'  MISSED' * (figure in missed)}" if figure in BARS else ""
        if (floor := ottla.get(FLOORS.get(figure))) is not None and kafka.get(figure):
            text += f"  (the machine alone: {floor / kafka[figure]:.2f}x)"
        return text
    rounds.report(found, must)
    print(f"\n{len(missed)} missed")
    if unknown := BARS.keys() - ottla.keys():
        print(f"not measured: {len(unknown)} of {len(BARS)} figures with a bar")


if __name__ == "__main__":
    main()
