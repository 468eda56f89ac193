#!/usr/bin/env python3
"""Measures Apache Kafka and Ottla in turn on this machine, one broker each, by the method of `rounds.py`.

    bench/compare.py [--rounds N] [--seconds S] [--only PART]... [--json FILE]

Needs Java and Maven (Kafka's jars go to target/cache), and builds Ottla in release mode. Wall times on a shared machine
wander, so read the ratios of one run, and the CPU figures, which are those of the broker's process. --only chooses the row
of this name, or else those with this text in their name; --list names all rows. Ctrl-C ends the run and reports the
finished rounds.
"""

import argparse
import json
import shutil
import signal
import sys
import tempfile
from functools import partial
from pathlib import Path

import rounds
from generator import Generator
from programs import RELEASE, ROOT, build
from rows import LOG4J, START, Rows

sys.path.insert(0, str(ROOT / "tests-clients"))
from harness import broker as harness_broker  # noqa: E402
from harness.broker import Kafka, Ottla  # noqa: E402
from harness.cache import Cache  # noqa: E402
from logins.certificates import make_certificates  # noqa: E402

harness_broker.READY_LOOK_SECONDS = 0.005


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--rounds", type=int, default=rounds.ROUNDS_MIN)
    parser.add_argument("--seconds", type=float, default=10, help="how long each load takes")
    parser.add_argument("--only", action="append", metavar="PART", help="run only rows with this text in their name; may be repeated")
    parser.add_argument("--list", action="store_true", help="only name the rows")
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
    if "ottla" in products:
        build()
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
            all_rows[product] = Rows(made(product, home / product), another, tools, options)
            all_rows[product].broker.start()
        for name in list_rows(options):
            subjects = {product: rounds.Subject(partial(rows.once, name), rows.pids) for product, rows in all_rows.items()}
            if is_chosen(name, options):
                rounds.measure(name, subjects, found, is_cold=name == START)
    except KeyboardInterrupt:
        print("stopped; the figures are those of the finished rounds", file=sys.stderr)
    finally:
        for rows in all_rows.values():
            rows.broker.stop()
        shutil.rmtree(home, ignore_errors=True)
        rounds.report(found)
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
    }


def is_chosen(name, options):
    names = list_rows(options)
    return any(part == name if part in names else part in name for part in options.only or [""])


def list_rows(options):
    return list(Rows(None, None, None, options).rows())


if __name__ == "__main__":
    main()
