"""Finds what a node must not log during a takeover: errors, and Kafka's recovery of logs that were closed cleanly."""

import re

from kafka_nodes import KAFKA

# The line that follows an error of Kafka names the exception.
ERROR = re.compile(r"^\S+ +(ERROR|FATAL) .*(\n\D.*)?|^.*panicked.*", re.MULTILINE)
# Kafka logs these errors whoever its peers and clients are.
USUAL_ERRORS = (
    # A topic gets another partition.
    "to exist, but it was missing. Creating...",
    # The machine is busy.
    "Exceptionally slow controller event",
    # A request reaches a node that has been restarted, or that is no longer the active controller.
    "no such share session found",
    "errors.NotControllerException",
    # Any ApiVersions request fails that reaches a controller while it shuts down.
    'ControllerServer.featuresPublisher()" is null',
    # A producer's batch is refused with a retriable error, and so the one that was sent behind it is out of order.
    "errors.OutOfOrderSequenceException",
)
# Kafka recovers its metadata log at every start.
RECOVERY = re.compile(r"^(?!.*__cluster_metadata).*(Recovering unflushed segment|no clean shutdown file|[Cc]orrupt|[Rr]ebuilding index"
                      r"|Could not find offset index|Failed to load producer snapshot).*", re.MULTILINE)


def errors(node, expected=()):
    """The errors since the node's last start, except those of Kafka that are usual or contain a text of `expected`."""
    found = [line.group() for line in ERROR.finditer(node.log())]
    return [line for line in found if not (node.program == KAFKA and any(text in line for text in (*USUAL_ERRORS, *expected)))]


def recoveries(node):
    return [line.group() for line in RECOVERY.finditer(node.log())]
