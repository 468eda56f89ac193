"""Finds what Kafka must not log during a takeover: faults, and the recovery of logs that were closed cleanly.

An error of Kafka is a fault if it shows that Kafka cannot read or accept what another node has written or
sent, or that Kafka itself has failed. Its other errors occur in any rolling restart: leaders and coordinators change, requests are
fenced or time out, and threads race with the shutdown. Those are only remarks.
"""

import re

from kafka_nodes import expect_equal


def any_of(*patterns):
    return re.compile("|".join(patterns))


# An error of Kafka goes on to the next line with a time, and so includes its exception and the causes of that.
ERROR = re.compile(r"^\S+ +(ERROR|FATAL) .*(\n(?!\d\d:\d\d:|\d{4}-\d\d-).+)*", re.MULTILINE)
STACK_FRAME = re.compile(r"\n\s+(at |\.\.\. ).*")
SHUTDOWN = "Terminating process due to signal"

# Kafka's fault handlers report for the metadata loader and its publishers, the controller and Raft.
FAILURE = any_of(r"^\S+ +FATAL ", r"Encountered [\w ]+ fault: ", "LogDirFailureChannel", "OutOfMemoryError", "StackOverflowError")
# Kafka names an error by its exception or by its code. The exclusions come from a stale epoch or state, or from a repeated request.
BAD_DATA = any_of(
    r"\b(Corrupt|Unsupported|Malformed)\w*Exception",
    r"\bInvalid(?!ProducerEpoch|TxnState|UpdateVersion|\w+SessionEpoch|RecordState|Partitions|ReplicationFactor)\w*Exception",
    r"\b(Schema|Serialization|BufferUnderflow|\w*OutOfBounds|NegativeArraySize|NumberFormat|CorrelationIdMismatch|UnknownRecord\w+)Exception",
    r"\b(KafkaStorage|OffsetsOutOfOrder|UnexpectedAppendOffset|\w*OffsetOverflow|RecordValidation|UnknownProducerId)Exception",
    r"\b(Inconsistent(ClusterId|VoterSet)|ClusterAuthorization|\w*Authentication|UnknownServer)Exception",
    r"\b(CORRUPT_MESSAGE|UNSUPPORTED_\w+|INVALID_(REQUEST|RECORD|REGISTRATION)|INCONSISTENT_(CLUSTER_ID|VOTER_SET))\b",
    r"\b(KAFKA_STORAGE_ERROR|LOG_DIR_NOT_FOUND|CLUSTER_AUTHORIZATION_FAILED|UNKNOWN_SERVER_ERROR)\b",
)
# A controller that has not loaded the metadata yet refuses any DescribeCluster with an UnsupportedVersionException.
NOT_LOADED = "Direct-to-controller communication is not supported with the current MetadataVersion"
# These causes excuse a failed operation. For example, a coordinator may lose its partition while it loads.
TRANSIENT = any_of(
    r"\b(Not(Leader\w*|Controller|Coordinator)|\w*Fenced\w*|Timeout|\w+NotAvailable|UnknownTopic\w+|RejectedExecution|Interrupted)Exception",
    r"\b(NOT_(LEADER_OR_FOLLOWER|CONTROLLER|COORDINATOR)|REQUEST_TIMED_OUT|NETWORK_EXCEPTION|\w+_NOT_AVAILABLE)\b",
    "does not host this topic-partition", "is not the current leader", "loader is closed", "Stopped loading",
)
FAILED_OPERATION = any_of(
    # Logs and their files.
    "[Ee]rror while (loading|reading|writing)", "during logs loading", "Could not find offset index", "Failed to access checkpoint",
    "Error flushing", "Exception while deleting", "Error deleting snapshot", "error during log cleaning", "offline log dir",
    "(Unable to stop|Failed to delete) stray", "does not match the topic ID",
    # Replication.
    "Found invalid messages", "while processing data for partition", "Failed to truncate", r"Error for partition \S+ at offset",
    "Unable to start fetching", "Replication is failing", "specified an invalid ISR", "invalid leader recovery state", "overlapping ISR",
    "unclean leader election",
    # The state of coordinators.
    "Error loading (offsets|transactions) from", "Failed to load metadata from", "Replaying record", "out of sync with the underlying log",
    "Found incorrect producerId", "Producer ID block is not monotonic", "Appending metadata message for group",
    # Raft, snapshots of the metadata, and the configs, quotas and ACLs in it.
    r"Unexpected error \w+ in \w+ response", "unexpected error in fetch completion", "The leader sent a snapshot id",
    "unable to read metadata record", "Ignoring control record", "snapshots are disabled", "Error reverting", "could not be (applied|decoded)",
    "contains invalid values", "Failed to update (broker configuration|.* quota)", "(add|remove)Acl error", "initial ACL load",
    # The requests and responses of other nodes.
    "Failed to parse", "unable to parse", "unsupported (API )?version", "API version problem", "invalid response type",
    "empty response from controller", "returned fewer results", "unexpected topic", "no result in response", "was not in the request",
    "unexpected error code from the controller", "authentication (error|exception)", "failed authentication", "is not authorized to send",
    # A thread or the node gives up.
    "Error due to", "Uncaught exception in thread", "unhandled exception caught", "Exiting with exception", "fatal error",
    "Shutting down because", "Shutdown broker because",
)
# Unexpected state or input breaks Kafka's assumptions. So does its shutdown, which closes parts that other threads still use.
BROKEN_ASSUMPTION = re.compile(r"\b(IllegalState|IllegalArgument|NullPointer|ClassCast|NoSuchElement|Arithmetic)Exception|(Match|Assertion)Error")
# Kafka recovers its metadata log at every start.
RECOVERY = re.compile(r"^(?!.*__cluster_metadata).*(Recovering unflushed segment|no clean shutdown file|[Cc]orrupt|[Rr]ebuilding index"
                      r"|Could not find offset index|Failed to load producer snapshot).*", re.MULTILINE)


def is_fault_of_kafka(error, is_shutting_down):
    if FAILURE.search(error) or (BAD_DATA.search(error) and NOT_LOADED not in error):
        return True
    if TRANSIENT.search(error):
        return False
    return bool(FAILED_OPERATION.search(error) or (BROKEN_ASSUMPTION.search(error) and not is_shutting_down))


def errors(log):
    """Returns the faults in a log, and its other errors."""
    faults, others, shutdown = [], [], log.find(SHUTDOWN)
    for found in ERROR.finditer(log):
        error = STACK_FRAME.sub("", found.group())
        is_fault = is_fault_of_kafka(error, is_shutting_down=0 <= shutdown < found.start())
        (faults if is_fault else others).append(" ".join(error.split()))
    return faults, others


def recoveries(node):
    return [line.group() for line in RECOVERY.finditer(node.log())]


def check_the_rules():
    """Shows on samples that the check of a log can fail, and that it passes what a rolling restart causes."""
    append, load = "ERROR Error processing append operation on partition a-0\n", "ERROR Error loading offsets from __consumer_offsets-0\n"
    request, package = "ERROR Unexpected error handling request\n", "org.apache.kafka.common.errors"
    faults = (
        "FATAL Exiting Kafka",
        f"ERROR Encountered metadata loading fault: Error loading metadata log record\n{package}.TimeoutException",
        "ERROR Error while rolling log segment (org.apache.kafka.storage.internals.log.LogDirFailureChannel)",
        "ERROR Found invalid messages during fetch for partition a-0 offset 3",
        "ERROR Unexpected error INCONSISTENT_CLUSTER_ID in VOTE response",
        "ERROR Request failed due to unsupported version error",
        f"{append}org.apache.kafka.common.InvalidRecordException",
        f"{load}java.lang.RuntimeException",
        f"{request}java.util.concurrent.CompletionException\n\tat a.B.c(B.java:1)\nCaused by: java.nio.BufferUnderflowException",
        f"{request}java.lang.NullPointerException\n10:00:01,000 INFO  {SHUTDOWN} SIGTERM",
    )
    others = (
        "ERROR Exceptionally slow controller event",
        "ERROR Expected partition a-1 with topic id b to exist, but it was missing. Creating...",
        "ERROR Unexpected error REQUEST_TIMED_OUT in VOTE response",
        f"{append}{package}.TransactionCoordinatorFencedException: Invalid coordinator epoch: 0 (zombie), 1 (current)",
        f"{append}{package}.OutOfOrderSequenceException\n10:00:01,000 INFO  {package}.InvalidRequestException",
        f"{append}{package}.InvalidTxnStateException",
        f"{load}{package}.NotLeaderOrFollowerException",
        f"{request}{package}.UnsupportedVersionException: {NOT_LOADED}",
        f"INFO  {SHUTDOWN} SIGTERM\n10:00:01,000 {request}java.lang.NullPointerException",
    )
    for samples, counts in ((faults, [1, 0]), (others, [0, 1])):
        for sample in samples:
            found = errors(f"10:00:00,000 {sample}\n")
            expect_equal(list(map(len, found)), counts, f"the numbers of faults and of other errors in {sample!r}")
