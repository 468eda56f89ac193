"""The rows of the coordinators: transactions, commits, rebalances, share groups. A row is the same as in `rows.py`."""

from bars import CLASSIC, COMMITS, CONSUMERS, SHARES, TRANSACTIONS

PARTITIONS = 16
# The broker makes assignments at once. With the default of one a second, the rows would measure that second.
# All members have to come into the first generation: one that is answered before the others would be missed by them.
PROPERTIES = {"group.consumer.assignment.interval.ms": "0", "group.initial.rebalance.delay.ms": "3000"}


def coordinator_loads(rows):
    loads = {name: lambda name, count=count: turns(rows, name, "transactions", producers=count)
             for count, name in TRANSACTIONS.items()}
    loads |= {name: lambda name, count=count: turns(rows, name, "commits", consumers=count) for count, name in COMMITS.items()}
    for protocol, names in (("classic", CLASSIC), ("consumer", CONSUMERS)):
        loads |= {name: lambda name, count=count, protocol=protocol: rebalance(rows, name, protocol, count)
                  for count, name in names.items()}
    return loads | {SHARES: lambda name: shares(rows, name)}


def turns(rows, name, load, **clients):
    def run():
        report = rows.raw(load, topic=f"{load}-{PARTITIONS}", partitions=PARTITIONS, seconds=rows.seconds, **clients)
        return {"per s": report["done_per_second"], "p99, ms": report["p99_ms"]}, None, None
    rows.measured(name, run)


def rebalance(rows, name, protocol, members):
    report = rows.raw("rebalances", topic=f"{protocol}-{members}", members=members, protocol=protocol)
    rows.figures[f"{name}: ms"] = report["p50_ms"]


def shares(rows, name):
    """Consumers read records that are there already, more than they can read in the time."""
    topic = {"topic": "shared", "partitions": PARTITIONS}
    if "shared" not in rows.filled:
        rows.make(**topic)
        rows.without_errors("produce", **topic, connections=4, batch_records=64, requests=int(5_000 * (rows.seconds + 2)))
        rows.filled.add("shared")

    def run():
        report = rows.raw("shares", **topic, consumers=10, seconds=rows.seconds)
        return {"records/s": report["done_per_second"]}, None, None
    rows.measured(name, run)
