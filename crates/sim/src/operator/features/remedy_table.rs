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
    Restart,
    SetClock,
    StartBrokers,
}

/// A remedy that is the alternative to another one, or that has a condition which only the operator can judge.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Choice {
    AddReplica,
    Balance,
    CancelDirectoryMoves,
    CancelReassignments,
    GiveUpByForce,
    LowerReplicationFactor,
    MoveReplicas,
    PutFileBack,
    RaiseDiskLimit,
    RaiseScrubInterval,
    RaiseSegmentBytes,
    RecoverQuorum,
    RemoveBroker,
    SetEarlierRetention,
}

#[rustfmt::skip]
pub const ACTIONS: &[(Action, &[&str])] = &[
    (Action::CreateFile("accept-loss"), &["accept-loss"]),
    (Action::CreateFile("drop-strays"), &["drop-strays"]),
    (Action::LowerRetention, &["lower the retention.ms of topics"]),
    (Action::MoveReplica, &["move it to another broker"]),
    (Action::RemoveSetAside, &["remove their directory"]),
    (Action::RepairDisk, &[
        "Add a broker or a disk", "check the device or its volume", "Delete them", "enlarge it", "enlarge the disk",
        "free space", "Look for other files on its file system", "repair it", "Repair the disk",
    ]),
    (Action::Restart, &["restart this broker, after which"]),
    (Action::SetClock, &["set the clock"]),
    (Action::StartBrokers, &[
        "a majority of the controllers must run", "bring one back that is down", "bring those replicas back",
        "check that its host is up", "Start a broker that has its", "Start that controller",
        "Start or add a broker there", "Start that broker", "start that node", "Start the controllers that are down",
        "Start them", "Start, repair or add a broker",
    ]),
];

/// A command in such a clause may lack its arguments, so `choices` has the whole command line.
#[rustfmt::skip]
pub const CHOICES: &[(Choice, &[&str])] = &[
    (Choice::AddReplica, &["Add a replica"]),
    (Choice::Balance, &["at once with `ottla cluster balance`"]),
    (Choice::CancelDirectoryMoves, &["cancel them"]),
    (Choice::CancelReassignments, &["cancel the reassignment"]),
    (Choice::GiveUpByForce, &["give the range up with --force"]),
    (Choice::LowerReplicationFactor, &["lower the replication factor"]),
    (Choice::MoveReplicas, &["choose a target with", "move replicas to other brokers", "move them with"]),
    (Choice::PutFileBack, &["Put the segment's file back"]),
    (Choice::RaiseDiskLimit, &["raise ottla.balance.disk.percent.max"]),
    (Choice::RaiseScrubInterval, &["raise the interval"]),
    (Choice::RaiseSegmentBytes, &["raise segment.bytes"]),
    (Choice::RecoverQuorum, &["a majority is lost for good", "their disks are lost for good"]),
    (Choice::RemoveBroker, &["for a dead broker", "gone for good"]),
    (Choice::SetEarlierRetention, &["Set the earlier value again"]),
];

/// The remedies that need no action, by the reason. A command in such a clause is not run.
#[rustfmt::skip]
pub const WITHOUT_ACTION: &[(&str, &[&str])] = &[
    ("It only reads, or says where to read.", &[
        "`ottla cluster health", "`ottla consume` still reads", "check the controllers", "check the disk",
        "Check the logs of those brokers", "docs/health.md#", "its log says what it waits for", "Its log says why",
        "neither frozen nor overloaded", "see its log", "see the log of", "the broker's log names",
        "The log and /health/ready of that broker", "the log names", "The log of broker",
        "see its advertised.listeners", "with `ottla log dump`",
    ]),
    ("The operator waits anyway.", &[
        "keep this node running until", "Wait for its end", "Wait, run the command again",
    ]),
    ("It forbids something that the operator does not do.", &[
        "do not delete it", "Leave the directories with a file named outdated",
        "produce only values that you know to be current",
    ]),
    ("Its condition does not hold: each node keeps its address, and its threads run.", &[
        "if it runs, correct its address", "restart the node if that lasts",
    ]),
    ("It gives up records that the bucket has. The store works again, so a seed that needs it fails.", &[
        "To elect without those records",
    ]),
    ("The operator has no further machine, and has chosen those replicas on purpose.", &[
        "Add a broker in", "Choose new ones with", "leave that to the cluster",
        "Their replicas were assigned explicitly",
    ]),
    ("It would only delete what the cluster keeps for safety.", &[
        "of the bucket's last owner", "Put that value into their files", "let them delete by their own",
        "objects that nothing explains", "They may have the only copy",
    ]),
    ("A broker was removed, and the internal topics do without its replica.", &[
        "exists and has", "lists all such values", "correct the configuration", "`ottla topic replicate __",
    ]),
    ("The scenario has made the interval seconds long.", &["check whether the disk is slow or overloaded"]),
];

/// The remedies for what no fault has done when the operator obeys. Printing one is a wrong diagnosis.
#[rustfmt::skip]
pub const MISLEADING: &[(&str, &[&str])] = &[
    ("the addresses, ids and credentials are right", &[
        "add an ACL for that", "add that listener", "check log.dirs", "check that each node has a node.id",
        "check the certificates", "check this node's credentials", "Correct advertised.listeners",
        "correct advertised.listeners", "correct it in the list of controllers", "correct the address in",
        "correct the list of controllers", "make this host resolve that name", "needs the permission ClusterAction",
        "renew it", "Stop the node that this one replaces", "to super.users on all nodes",
    ]),
    ("the nodes have the same release, their roles and usable configs", &[
        "alter or delete them", "Correct the configuration that is wrong", "Give it the broker role again",
        "If it differs on purpose", "needs cleanup.policy=compact", "Remove its own value",
        "remove those records by retention", "Set it as on the other nodes", "upgrade that node",
        "upgrade the older of the two nodes",
    ]),
    ("no limit is reached", &[
        "give this one more memory", "limit on open files", "make the application reuse", "Raise or delete the throttle",
        "raise or remove the throttle", "stop the aborts", "the disk quota for", "with more memory",
    ]),
    ("the simulated store has no versions and no files of credentials", &[
        "expires noncurrent versions", "keeps its earlier credentials", "never had versioning",
    ]),
    ("some copy has each record of a topic whose tiering is switched off", &["No copy of the older records"]),
    ("no valid batch is forged", &["move the wrong replica"]),
    ("the network is whole", &["Repair the network"]),
    ("no write or sync has failed", &["repair or replace it"]),
    ("the cluster has its bucket", &[
        "`ottla tier claim`", "Choose the records to keep", "no lifecycle rule deletes objects", "ottla.tier.url",
        "run `ottla cluster restore`", "restored with --read-only",
    ]),
    ("no topic is being restored", &["has ended its restore"]),
    ("each object that the store has lost is still on a disk", &["Continue with all that is intact", "Put them back"]),
];

/// What health says after `broker ID: `.
pub const BROKER_STATES: [&str; 2] = ["new", "removing"];

/// The clauses that advise nothing.
#[rustfmt::skip]
pub const STATEMENTS: &[&str] = &[
    // These describe the nodes.
    "cannot be reached", "have failed for", "it could not ask the controllers", "its notices cannot be read",
    "no controller can be elected", "no controller has accepted this broker", "No controller is active",
    "no majority agrees", "no majority of the nodes' clocks agrees", "no other node has reached this one",
    "the broker is fenced", "the broker is stopping", "the broker's session has timed out",
    "the clock of this machine is", "the cluster time needs the clocks", "the controller quorum has no leader",
    "the node is starting", "the node waits for its cluster", "this controller has just started",
    "too few nodes have confirmed the time", "the cluster says that a broker is there", "not responding: ",
    "running without their metadata log", "this node has no metadata yet", "A new cluster needs all nodes",
    "the metadata may have gone back", "this controller does not vote yet",
    // These describe the disks.
    "a read does not return", "a write does not return", "commits take much longer",
    "files that a start needs were removed", "has work and makes no progress", "have stopped fetching",
    "its replicas rejoin the ISR if it stays good", "keeps outdated logs in set-aside", "MiB are free",
    "the journal is full", "the scrubber has not verified", "they go on when it does",
    "the controller sees the disk of",
    // These describe elections, replicas and coordinators.
    "A running replica that has every acknowledged record", "Aborting it gives up",
    "cannot be elected while it may lack", "give up the records that only they have", "has made no progress for over",
    "have not been able to end", "If no leader is elected within seconds", "is open beyond transaction.max.timeout.ms",
    "is stalled for over", "It becomes electable", "No coordinator will end", "not in sync yet",
    "partitions of this broker have no leader", "The election waits for the replicas", "The search for hanging",
    "This aborts the first", "Put newer disks back", "give up the records that it lacks",
    "waits for the bucket", "while its log directory is offline",
    // These describe damage and its repair.
    "A follower is copied again once", "a range of records is damaged", "and no other replica is known to have them",
    "are strays", "cannot be compacted, so it grows", "cannot be copied again", "cannot be read from offset",
    "has records that no in-sync replica can read", "is a stray, kept and not served", "is damaged from offset",
    "is damaged, and not repaired yet", "It is being repaired", "it loads once they are repaired or given up",
    "It may have lost its last records", "Its repair waits", "No replica has these records",
    "ranges of records are damaged", "stays until a replica has confirmed its records", "the cleaner tries again",
    "the metadata log in", "The replica is copied again once", "the schema registry cannot follow its topic",
    "this one is repaired from it", "No copy of these records fits this replica",
    // These describe uploads that wait for the registry's topic, whose own problem has a remedy.
    "Uploads wait until the bucket has all schemas", "The records of a nearly full disk", "topic '_schemas'",
    "no records move to the bucket",
    // These describe moves.
    "Balancing begins in", "blocked (", "has not reported its disks", "have not reported yet that they reach",
    "Healing begins in", "is down or stopping, and may return soon", "is fenced, in a network split",
    "It gets another target", "It gets no replicas or leaderships", "Its log directories are cordoned or unhealthy",
    "left (", "Moving replicas away has freed no space", "No other broker has a good disk",
    "ottla.replica.stall.timeout.ms is 0", "so it is only cut off from the controller",
    "so only partitions below min ISR get a new replica", "The broker copies them again itself",
    "The broker is fenced, but still sends heartbeats", "The controller has just been elected",
    "the move is tried again later", "They are still in the ISR", "They move in", "Healing is off",
    "moves between log directories wait for the disk", "No other broker can take them",
    "Healing needs a leader to copy them from", "is being removed", "is cut off from the controller, and keeps",
    // These describe the bucket, whose errors have ended.
    "A newer leader has claimed", "A transaction of producer", "After a restart of all nodes, the controller waits",
    "are damaged on this disk", "cannot be read from the bucket", "cannot be read, because",
    "has a damaged head in the bucket", "lacks objects in the bucket", "Other partitions are being uploaded first",
    "partitions have such a problem", "Retention has deleted it there", "s for an upload", "simulated store",
    "so the work will be repeated", "The backups of the metadata fail", "The bucket cannot be listed",
    "The bucket has no token from after", "The controller cannot", "the object store fail",
    "The object store is throttling", "The objects are deleted when", "The objects of the deleted topic",
    "The objects stay until the topic is tiered again",
    "The records are uploaded when their segment closes", "the table ", "The time of the store is unknown",
    "The test of the object store's conditional writes did not finish",
    "This broker has not read the owner", "This broker may not write to the bucket",
    "This node could not confirm in time", "This node has not read the owner", "within ottla.tier.lag.max.ms",
    "The log cannot be read", "its marker waits for the followers", "Tiering begins only once",
    "cannot finish switching tiered storage off", "The older records", "The objects stay for broker",
    "That needs each replica to run or to have moved",
];
