"""Reads orders from standard input and has a client carry them out. All programs of this folder take the same orders.

An order is a line of words with tabs between them. Its answer is one line: `ok` and the result, or `error` and the client's
message. Records are written as `PARTITION:OFFSET:VALUE`, offsets as `PARTITION:OFFSET`.

    producer NAME ID TIMEOUT_MS    a producer with this transactional id; a time-out of 0 is the client's default
    worker NAME ID GROUP TOPIC     the same, with a consumer in a group
    begin | commit | abort NAME    a transaction
    send NAME TOPIC PARTITION VALUE
    flush NAME                     waits until all that was sent is acknowledged
    take NAME COUNT                as many records from the worker's consumer
    offsets NAME                   sends the offset behind each taken record to the transaction
    close NAME
    read LEVEL TOPIC COUNT         reads a topic from its beginning, at this isolation level, by a consumer without a group;
                                   answers with all records that came until QUIET_SECONDS after the last of COUNT
    committed GROUP TOPIC          the group's stable offsets, without partitions that have none
"""

import sys

# How long a transaction may take to time out on a busy machine.
PATIENCE_SECONDS = 90
QUIET_SECONDS = 0.5
PARTITIONS = 3


def serve(client):
    """Carries out orders until the input ends. `client` has a method for each order, whose arguments are texts."""
    for line in sys.stdin:
        order, *words = line.rstrip("\n").split("\t")
        try:
            found = getattr(client, order)(*words)
            answer = ["ok", *(found or [])]
        except Exception as error:  # The program that gave the order judges the error.
            answer = ["error", " ".join(f"{type(error).__name__} {error}".split())]
        print("\t".join(answer), flush=True)
