//! What `ottla cluster health` and `/health/ready` can print, and what the simulated operator does about it. Each clause
//! of their output must have a command or one of these phrases, so a new or reworded remedy fails the seeds until it is
//! listed here.

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Action {
    /// The broker is started again with a file of this name in its log directories.
    CreateFile(&'static str),
    LowerRetention,
    MoveReplica,
    RemoveSetAside,
    RepairDisk,
    SetClock,
    StartBrokers,
}

#[rustfmt::skip]
pub const ACTIONS: &[(Action, &[&str])] = &[
    (Action::CreateFile("accept-loss"), &["accept-loss"]),
    (Action::CreateFile("drop-strays"), &["drop-strays"]),
    (Action::LowerRetention, &["lower the retention of topics"]),
    (Action::MoveReplica, &["move it to another broker"]),
    (Action::RemoveSetAside, &["remove their directory"]),
    (Action::RepairDisk, &["check the device or its volume", "enlarge it", "enlarge the disk", "free space", "repair it"]),
    (Action::SetClock, &["set the clock"]),
    (Action::StartBrokers, &[
        "Start a broker that has its", "Start that broker", "Start the controllers that are down", "Start them",
        "a majority of the controllers must run", "bring those replicas back", "check that its host is up",
        "bring one back that is down", "docs/repair.md#brokers-away", "start that node",
    ]),
];

/// The remedies that need no action, by the reason. A command in such a clause is not run.
#[rustfmt::skip]
pub const WITHOUT_ACTION: &[(&str, &[&str])] = &[
    ("It only reads, or says where to read.", &[
        "Check the logs of those brokers", "Its log says why", "The log and /health/ready of that broker",
        "The log of broker", "The manual says what to do", "`ottla cluster health", "`ottla consume` still reads",
        "check the controllers", "check the disk", "docs/repair.md#", "its log says what it waits for",
        "neither frozen nor overloaded", "see its log", "see the log of", "the broker's log names", "the log names",
        "with `ottla log dump`",
    ]),
    ("The operator waits anyway.", &["Wait for its end", "wait until they are"]),
    ("It forbids something that the operator does not do.", &[
        "Leave the directories with a file named outdated", "do not delete it",
        "produce only values that you know to be current",
    ]),
    ("It is the alternative to a remedy that the operator carries out.", &[
        "Put the segment's file back", "add a replica", "cancel the reassignment", "cancel them",
        "lower the replication factor", "move replicas to other brokers", "raise segment.bytes", "raise the interval",
    ]),
    ("Its condition does not hold: each node comes back with its disk and its address.", &[
        "gone for good", "if it runs, correct its address", "lost for good", "restart the node if that lasts",
    ]),
    ("It gives up records that some copy has, so a seed that needs it fails.", &[
        "To elect without those records", "give the range up with --force", "ottla.backup=false on a compacted one",
    ]),
    ("The scenario has made the interval seconds long.", &["check whether the disk is slow or overloaded"]),
];

/// The remedies for what no fault has done when the operator obeys. Printing one is a wrong diagnosis.
#[rustfmt::skip]
pub const MISLEADING: &[(&str, &[&str])] = &[
    ("the addresses, ids and credentials are right", &[
        "Stop the node that this one replaces", "add an ACL for that", "add that listener", "check log.dirs",
        "check that each node has a node.id", "check the certificates", "check this node's credentials",
        "Correct advertised.listeners", "correct advertised.listeners", "correct it in the list of controllers",
        "correct the address in", "correct the list of controllers", "make this host resolve that name",
        "needs the permission ClusterAction", "renew it", "to super.users on all nodes",
    ]),
    ("the nodes have the same release, their roles and usable configs", &[
        "Correct the configuration that is wrong", "Give it the broker role again", "If it differs on purpose",
        "Remove its own value", "Set it as on the other nodes", "alter or delete them", "needs cleanup.policy=compact",
        "remove those records by retention", "upgrade that node", "upgrade the older of the two nodes",
    ]),
    ("no limit is reached", &[
        "Raise or delete the throttle", "limit on open files", "make the application reuse",
        "raise or remove the throttle", "stop the aborts", "the disk quota for", "with more memory",
    ]),
    ("no write or sync has failed", &["repair or replace it"]),
    ("the cluster has its bucket", &["`ottla tier claim`", "ottla tier resolve", "ottla.tier.url"]),
];

/// The clauses that advise nothing.
#[rustfmt::skip]
pub const STATEMENTS: &[&str] = &[
    // These describe the nodes.
    "No controller is active", "cannot be reached", "have failed for",
    "it could not ask the controllers", "its notices cannot be read", "no controller can be elected",
    "no controller has accepted this broker", "the broker is fenced", "the broker is stopping",
    "the broker's session has timed out", "the clock of this machine is", "the cluster time needs the clocks",
    "the controller quorum has no leader", "the node is starting", "this controller has just started",
    "too few nodes have confirmed the time", "no majority agrees", "no majority of the nodes' clocks agrees",
    // These describe the disks.
    "MiB are free", "a read does not return", "a write does not return", "commits take much longer",
    "has work and makes no progress", "have stopped fetching", "its replicas rejoin the ISR if it stays good",
    "keeps outdated logs in set-aside", "the journal is full", "the scrubber has not verified",
    "they go on when it does",
    // These describe elections, replicas and coordinators.
    "A running replica that has every acknowledged record", "Aborting it gives up",
    "If no leader is elected within seconds", "It becomes electable", "No coordinator will end",
    "The election waits for the replicas", "This aborts the first", "cannot be elected while it may lack",
    "give up the records that only they have", "has made no progress for over", "have not been able to end",
    "is stalled for over", "partitions of this broker have no leader", "waits for the bucket",
    "while its log directory is offline", "not in sync yet",
    // These describe damage and its repair.
    "It is being repaired", "Its repair waits", "No replica has these records", "The replica is copied again once",
    "a range of records is damaged", "are strays", "cannot be compacted, so it grows", "cannot be copied again",
    "cannot be read from offset", "has records that no in-sync replica can read", "is a stray, kept and not served",
    "is damaged from offset", "ranges of records are damaged", "the cleaner tries again",
    "the schema registry cannot follow its topic", "is damaged, and not repaired yet",
    // These describe moves.
    "Balancing begins in", "Healing begins in", "The broker copies them again itself",
    "The broker is fenced, but still sends heartbeats", "The controller has just been elected", "The move of",
    "and are not being rebuilt", "does not get its share yet", "has not reported its disks", "left (",
    "have not reported yet that they reach", "is stuck, and has replicas that stay there",
    "so only partitions below min ISR get a new replica",
    // These describe the bucket, whose errors have ended.
    "This broker may not write to the bucket", "This node could not confirm in time",
    "This node has not read the owner", "s for an upload", "the object store fail",
];
