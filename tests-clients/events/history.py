"""Compares the records that clients wrote and read. Knows neither clients nor brokers.

`python3 history.py` tests `faults` with one history for each fault that it must find.
"""

from collections import defaultdict
from dataclasses import dataclass, field


def letter(writer, number):
    """The value of a writer's record with this number."""
    return f"{writer} {number} " + "x" * (number % 300)


@dataclass
class History:
    # The offset of each acknowledged number, by writer and partition.
    acknowledged: dict = field(default_factory=lambda: defaultdict(dict))
    # The records that a reader got during the test, by reader and partition, in order, as (offset, value).
    seen: dict = field(default_factory=lambda: defaultdict(list))
    # All records at the end, by partition, in order, as (offset, value).
    log: dict = field(default_factory=dict)


def faults(history):
    """Returns a sentence for each kind of fault and place, with the first record that shows it."""
    found = []
    for partition, records in history.log.items():
        found += faults_of_log(partition, records)
        places = {value: offset for offset, value in records}
        for (writer, written_to), offsets in history.acknowledged.items():
            if written_to != partition:
                continue
            for number, offset in offsets.items():
                there = places.get(letter(writer, number))
                # librdkafka reports no offset for a batch that only the acknowledgement of a later one has confirmed.
                if there is None or offset not in (None, there):
                    what = "is lost" if there is None else f"is at offset {there}"
                    found.append(f"partition {partition}: number {number} of {writer}, acknowledged at offset {offset}, {what}")
                    break
        for (reader, read_from), seen in history.seen.items():
            if read_from == partition and seen != records:
                found.append(f"partition {partition}: {reader} {difference(seen, records)}")
    return found


def faults_of_log(partition, records):
    found, last = [], {}
    for offset, value in records:
        writer, number, _ = value.split(" ", 2)
        number = int(number)
        where = f"partition {partition}, offset {offset}: number {number} of {writer}"
        if value != letter(writer, number):
            return [*found, f"{where} is changed"]
        if number <= last.get(writer, -1):
            return [*found, f"{where} comes behind number {last[writer]}: it is doubled or out of order"]
        last[writer] = number
    return found


def difference(seen, records):
    for place, expected in enumerate(records):
        if place == len(seen):
            return f"was not given offset {expected[0]} and what follows"
        if seen[place] != expected:
            return f"was given offset {seen[place][0]} in the place of offset {expected[0]}, or another value"
    return f"was given offset {seen[len(records)][0]}, which is gone"


def history_of(numbers):
    history = History()
    history.log[0] = [(offset, letter("w", number)) for offset, number in enumerate(numbers)]
    history.acknowledged["w", 0] = {number: offset for offset, number in enumerate(numbers)}
    history.seen["r", 0] = list(history.log[0])
    return history


def check_the_judge():
    assert faults(history_of([0, 1, 3])) == [], "a number that was never acknowledged may be missing"
    spoiled = {
        "is lost": lambda history: history.acknowledged["w", 0].update({7: 3}),
        "is at offset": lambda history: history.acknowledged["w", 0].update({1: 2}),
        "doubled or out of order": lambda history: history.log[0].append((3, letter("w", 2))),
        "is changed": lambda history: history.log[0].append((3, letter("w", 4) + "y")),
        "was not given offset 2": lambda history: history.seen["r", 0].pop(),
        "in the place of offset 0": lambda history: history.seen["r", 0].reverse(),
        "which is gone": lambda history: history.seen["r", 0].append((3, letter("w", 3))),
    }
    for expected, spoil in spoiled.items():
        history = history_of([0, 1, 2])
        spoil(history)
        assert any(expected in fault for fault in faults(history)), f"not found: {expected}, but {faults(history)}"


if __name__ == "__main__":
    check_the_judge()
    print("each fault is found")
