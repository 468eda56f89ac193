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
    "controller event queue overloaded",
    # A request reaches a node that has been restarted, or that is no longer the active controller.
    "no such share session found",
    "errors.NotControllerException",
    # A coordinator loses its partition during a write.
    "this error indicates that the broker is not the current leader",
    # The share coordinator of Kafka 4.1 refuses a write just after it has loaded, and the partition's leader reports that.
    "Metadata image is null",
    "Error in write state RPC. This server does not host this topic-partition.",
    "}: This server does not host this topic-partition.",
    "while releasing acquired topic partitions",
    # Any DescribeCluster fails at a controller that has not loaded the metadata yet, and any ApiVersions at one that shuts down.
    "Direct-to-controller communication is not supported with the current MetadataVersion",
    'ControllerServer.featuresPublisher()" is null',
    # A producer's batch is refused with a retriable error, and so the one that was sent behind it is out of order.
    "errors.OutOfOrderSequenceException",
)
# If Kafka has written a snapshot of the metadata during its shutdown, Ottla cannot tell that the last elections were clean, and keeps
# a copy of what it truncates. The checks of the records show that none of it was acknowledged.
SET_ASIDE, STILL_SET_ASIDE = "were truncated and set aside", "are still set aside"
# Kafka recovers its metadata log at every start.
RECOVERY = re.compile(r"^(?!.*__cluster_metadata).*(Recovering unflushed segment|no clean shutdown file|[Cc]orrupt|[Rr]ebuilding index"
                      r"|Could not find offset index|Failed to load producer snapshot).*", re.MULTILINE)


def errors(node, expected=()):
    """The errors since the node's last start, except those that are usual or contain a text of `expected`."""
    log = node.log()
    usual = USUAL_ERRORS if node.program == KAFKA else [SET_ASIDE if "adopted the directories of Kafka" in log else STILL_SET_ASIDE]
    return [line.group() for line in ERROR.finditer(log) if not any(text in line.group() for text in (*usual, *expected))]


def recoveries(node):
    return [line.group() for line in RECOVERY.finditer(node.log())]
