//! What `cargo xtask test`, `ci` and `long` run. This file has only tables; `step_runner.rs` runs them, and
//! `tests-clients/harness/tiers.py` has the tier of each client suite.
use crate::job::JobShell;
use crate::{licences, python_steps, shipped_features, tidy};

#[derive(Clone, Copy, PartialEq)]
pub enum Tier {
    /// The README's test command. It needs only Rust, a C compiler and Python.
    Test,
    /// What `.ci/run` runs after `Test`, with the same build.
    Ci,
    /// All slower tests. They use the optimised builds, and run in parts.
    Long,
}

impl Tier {
    pub fn name(self) -> &'static str {
        match self {
            Tier::Test => "test",
            Tier::Ci => "ci",
            Tier::Long => "long",
        }
    }

    pub fn steps(self) -> Vec<&'static Step> {
        match self {
            Tier::Test => TEST.iter().collect(),
            Tier::Ci => CI.iter().collect(),
            Tier::Long => LONG.iter().map(|part| &part.1).collect(),
        }
    }
}

/// A name, a description, and what the step does. The parts of a divided step are named `FAMILY/PART`.
pub struct Step(pub &'static str, pub &'static str, pub &'static [Action]);

impl Step {
    pub fn family(&self) -> &'static str {
        self.0.split_once('/').map_or(self.0, |(family, _)| family)
    }

    pub fn is_named(&self, name: &str) -> bool {
        self.0 == name || self.family() == name
    }
}

/// A step of `long`, after its budget: the minutes that it may take on two cores, without builds.
pub struct Part(pub u64, pub Step);

impl Part {
    pub fn minutes(&self) -> u64 {
        self.0
    }

    pub fn name(&self) -> &'static str {
        self.1.0
    }
}

/// Selects the suites of the part of `long` with these prefixes from `all`, which has tiers and names. A suite is in the
/// first part that has a prefix of its name, unless a part has the whole name.
pub fn suites_of_part<'a>(prefixes: &[&str], all: &'a [(String, String)]) -> Vec<&'a str> {
    let actions = || LONG.iter().flat_map(|part| part.1.2);
    let is_named = |name: &str| actions().any(|action| matches!(action, NamedClients(names) if names.contains(&name)));
    let part_of = |name: &str| {
        actions().find_map(|action| match action {
            SomeClients(part) if part.iter().any(|prefix| name.starts_with(prefix)) => Some(*part),
            _ => None,
        })
    };

    let of_long = all.iter().filter(|(tier, _)| tier == "long").map(|(_, name)| name.as_str());
    of_long.filter(|name| !is_named(name) && part_of(name) == Some(prefixes)).collect()
}

pub enum Action {
    Check(fn(&mut JobShell) -> Result<String, String>),
    Cargo(&'static str),
    /// Builds the tests, the broker and the simulator. Every action that needs them builds them too.
    Build,
    RustTests(Group),
    /// Runs once more the Rust tests whose names contain the word, with variables that make them longer or give them new
    /// seeds. `{from}` stands for the first seed of the run, and `{eighth}` for a number from 1 to 8 that depends on it.
    LongerRustTests(&'static str, &'static [(&'static str, &'static str)]),
    /// Arguments of `sim`.
    Simulate(&'static str),
    /// Runs new seeds for this many seconds, with these arguments of `sim`.
    NewSeeds(u64, &'static str),
    /// Arguments of `sim` that plant a bug. Some seed must fail with the bug, and pass without it.
    FindBug(&'static str),
    /// Repeats this tier's lines of `xtask/failed-seeds.txt`.
    FailedSeeds,
    /// The client suites of this tier, each as a job of its own.
    Clients,
    /// Runs this client suite against Apache Kafka.
    ClientsOfKafka(&'static str),
    /// The client suites whose names begin with one of these prefixes, unless an earlier part has them.
    SomeClients(&'static [&'static str]),
    /// These client suites, each as a job of its own. They must pass on busy cores.
    NamedClients(&'static [&'static str]),
    /// Runs these client suites in their long variants, and with clusters of random shapes.
    FullClients(&'static [&'static str]),
    /// A program that counts the broker's instructions, and its option for the binary.
    CountInstructions(&'static str),
}

use Action::{
    Build, Cargo, Check, Clients, ClientsOfKafka, CountInstructions, FailedSeeds, FindBug, FullClients,
    LongerRustTests, NamedClients, NewSeeds, RustTests, Simulate, SomeClients,
};

#[rustfmt::skip]
const TEST: &[Step] = &[
    Step("format", "rustfmt changes nothing", &[Cargo("fmt --all --check")]),
    Step("tidy", "layers, banned names, links, and every test is in a tier", &[Check(|shell| tidy::run(&shell.root)), Check(|shell| python_steps::check_tiers(&shell.root))]),
    Step("build", "the tests, the broker and the simulator", &[Build]),
    Step("unit", "Rust tests that need no other program", &[RustTests(Group::Unit)]),
    Step("simulation", "brokers and clusters that are killed and lose power", &[
        Simulate("seeds --count 1"),
        Simulate("clusters --count 1 --share-groups --streams-groups"),
        Simulate("operators --count 4"),
    ]),
    Step("clients", "librdkafka against one broker and against three", &[Clients]),
];

#[rustfmt::skip]
const CI: &[Step] = &[
    Step("licences", "all licences are permissive", &[Check(|shell| licences::run(&shell.root))]),
    Step("python", "ruff and mypy find nothing", &[Check(python_steps::lint)]),
    Step("javascript", "tsc and oxlint find nothing", &[Check(python_steps::lint_javascript)]),
    Step("clippy", "clippy finds nothing", &[Cargo("clippy --profile ci --workspace --all-targets -- -D warnings")]),
    // With `--workspace`, Cargo merges the features of `sim` into every crate: planted bugs, and other types of locks.
    Step("shipped", "the binary compiles with the features that ship, which include none for tests", &[
        Cargo("check --profile ci --package ottla"),
        Check(shipped_features::check),
    ]),
    Step("exhaustive", "every short sequence of crashes, and flipped bits in all files", &[RustTests(Group::Exhaustive)]),
    Step("system", "Rust tests that need strace or mount namespaces, a cluster that pauses at random, and one with all features", &[RustTests(Group::System)]),
    Step("portable", "the fallbacks of `env` for macOS pass its tests", &[
        // Other features make this a build of its own, so it is not optimised at all.
        Cargo("test --profile ci --config profile.ci.package.'*'.opt-level=0 --config profile.ci.package.env.opt-level=0 -p env --features portable --tests"),
    ]),
    Step("oracle", "Apache Kafka gives the same results", &[RustTests(Group::Oracle)]),
    Step("cluster-bugs", "the simulation of clusters finds the quickest planted bugs of replication", &[
        FindBug("clusters --count 40 --failovers --shape plain --bug FetchBeforeSync"),
        FindBug("clusters --count 40 --failovers --shape plain --bug IgnoreFollowerWithoutFetch"),
        FindBug("clusters --count 40 --failovers --shape plain --bug IgnoreLeaderSync"),
        FindBug("clusters --count 40 --failovers --shape plain --bug IgnoreLeavingFollower"),
        FindBug("clusters --count 40 --failovers --shape plain --bug IgnoreMinIsr"),
        FindBug("clusters --count 40 --failovers --shape plain --bug SkipDivergenceCheck"),
        FindBug("clusters --count 4 --failovers --idle-partitions --strikes 0 --shape plain --bug LoseIdleWakeup"),
        FindBug("clusters --count 4 --failovers --idle-partitions --strikes 0 --shape plain --bug LosePartitionAtSync"),
        FindBug("clusters --count 4 --failovers --idle-partitions --strikes 0 --shape plain --bug TrustSilentSession"),
    ]),
    Step("operator-bugs", "the simulation with an operator finds planted bugs of elections and the cluster time", &[
        FindBug("operators --from 100 --count 20 --shape combined --bug ClearElrInOutage"),
        FindBug("operators --from 100 --count 20 --shape colocated --bug ClockMajorityOfResponders"),
    ]),
    Step("simulation", "more brokers and clusters", &[
        Simulate("clusters --count 1 --transactions"),
        Simulate("clusters --count 2 --failovers"),
        Simulate("clusters --from 3 --count 2 --failovers --idle-partitions --strikes 5"),
        Simulate("operators --from 100 --count 6"),
        FailedSeeds,
    ]),
    Step("balancing", "clusters that grow, shrink and heal, and the quickest planted bugs of that", &[
        Simulate("operators --count 4 --moves"),
        FindBug("balancing --count 4 --scenario followers-die --shape plain --bug CompleteBelowMinIsr"),
        FindBug("balancing --count 4 --scenario wrong-clock --shape plain --bug HealByWallClock"),
        FindBug("balancing --count 4 --scenario one-way-split --shape plain --bug HealInSplit"),
        FindBug("balancing --count 4 --scenario unequal-disks --shape plain --bug IgnoreIncomingBytes"),
        FindBug("balancing --count 4 --scenario rolling-restarts --shape plain --bug KeepLeaseInMemory"),
        FindBug("balancing --count 4 --scenario controller-dies --shape plain --bug OwnershipInLaterBatch"),
        FindBug("balancing --count 4 --scenario late-return --shape plain --bug ReassignWithoutLeader"),
        FindBug("balancing --count 4 --scenario cancelled-drain --shape plain --bug RemoveBeforeAdd"),
    ]),
    Step("registry", "the schema registry during faults, and its quickest planted bugs", &[
        Simulate("clusters --count 2 --failovers --registry --strikes 8"),
        FindBug("clusters --count 4 --failovers --registry --strikes 0 --shape plain --bug AnswerBeforeCommit"),
        FindBug("operators --count 4 --incident lost-reservations --shape plain --bug ForgetHighestId"),
        FindBug("operators --count 4 --incident lost-registrations --shape plain --bug KeepStateAfterLoss"),
        FindBug("clusters --count 4 --failovers --registry --strikes 0 --shape plain --bug NotFoundWithoutBarrier"),
        FindBug("operators --count 4 --incident lost-registrations --shape plain --bug SkipIdReservation"),
    ]),
    Step("tiering", "tiered storage on a faulty store, a restore, and the quickest planted bugs", &[
        Simulate("tiering --count 4 --incidents 1"),
        FindBug("tiering --count 4 --incidents 1 --only restore --shape plain --bug ReportWithoutHead"),
        FindBug("tiering --count 8 --incidents 1 --only store-outage --shape plain --bug UploadToHighWatermark"),
    ]),
    Step("mistakes", "mistakes on topics are undone, and a lost region is restored", &[
        Simulate("mistakes --count 1 --incidents 1 --topic tiered --then lost-region"),
        Simulate("mistakes --count 2 --incidents 1 --then early-restore"),
    ]),
    Step("links", "two simulated clusters with a link fail over and reverse it", &[
        Simulate("links --count 1 --transitions 1 --only failover --features --calm --shape plain"),
    ]),
    Step("tables", "Iceberg tables through a crash and a restore, and the quickest planted bugs of their writer", &[
        Simulate("tiering --tables --count 2 --incidents 1"),
        FindBug("tiering --tables --count 4 --incidents 1 --only store-errors --shape plain --bug PositionsOverwritten"),
        FindBug("tiering --tables --count 4 --incidents 1 --only restore --shape plain --bug SkipLeaderEpochCheck"),
    ]),
    Step("features", "a simulated cluster with all features, and the faults of disks", &[
        Simulate("features --count 1 --all --timers short --faults crash --shape plain"),
        Simulate("features --count 1 --only idempotent-records --timers short --faults scattered-damage"),
        Simulate("features --from 6 --count 1 --only idempotent-records --timers short --faults damage-on-all-replicas"),
        Simulate("features --count 1 --only idempotent-records --timers short --faults full-disks"),
        Simulate("features --count 1 --only idempotent-records --timers short --faults removed-intact-replicas"),
        Simulate("features --count 1 --only idempotent-records --timers short --faults deleted-open-files"),
        Simulate("features --count 1 --only idempotent-records --timers short --faults damaged-journals"),
        Simulate("features --count 1 --only idempotent-records --timers short --faults bad-sectors,older-segment-files"),
        Simulate("features --count 1 --only idempotent-records --timers short --faults only-in-file-backup,lost-leader"),
        Simulate("features --count 1 --only idempotent-records --timers short --faults only-in-outdated-replica"),
        Simulate("features --count 1 --only idempotent-records --timers short --faults offline-target,lost-broker"),
        Simulate("features --count 1 --only idempotent-records --timers short --faults restored-retention"),
    ]),
    Step("clients", "each client family, Kafka's recorded responses, operations", &[Clients]),
];

#[rustfmt::skip]
pub const LONG: &[Part] = &[
    Part(2, Step("failed-seeds", "the seeds that have failed before", &[FailedSeeds])),
    Part(1, Step("fixed-seeds", "seeds that take minutes in the build of `ci`", &[
        Simulate("seeds --from 2 --count 5"),
        Simulate("clusters --from 2 --count 1 --transactions"),
        Simulate("clusters --from 2 --count 1 --share-groups --streams-groups"),
        Simulate("clusters --count 1 --brokers 20 --strikes 8"),
        Simulate("operators --from 5 --count 4"),
        Simulate("operators --count 4 --registry"),
        Simulate("features --count 1 --all --timers default --minutes 0 --faults partition --shape plain"),
        Simulate("operators --from 106 --count 10"),
        Simulate("balancing --count 1"),
        // Each of these faults fails its seed unless health offers its remedy, and that remedy helps.
        Simulate("features --count 1 --only idempotent-records --faults unreadable-follower,stuck-target-directory --shape combined,2-dirs"),
        Simulate("features --count 1 --only idempotent-records --faults stuck-follower,returned-rack,nearly-full-target"),
        Simulate("features --count 1 --only idempotent-records --faults lost-third-broker,lost-majority"),
    ])),
    Part(4, Step("features/short-timers", "new seeds that each draw a subset of all features", &[NewSeeds(240, "features --timers short")])),
    Part(5, Step("features/hours", "the same with default timers, for simulated hours", &[
        NewSeeds(300, "features --timers default --minutes-max 180"),
    ])),
    Part(6, Step("features/day", "the same for more than a simulated day", &[NewSeeds(360, "features --timers default --minutes 1560")])),
    Part(2, Step("seeds", "new seeds of one broker", &[NewSeeds(120, "seeds")])),
    Part(2, Step("clusters/records", "new seeds of clusters", &[NewSeeds(120, "clusters")])),
    Part(2, Step("clusters/groups", "the same with share groups and streams groups", &[
        NewSeeds(120, "clusters --share-groups --streams-groups"),
    ])),
    Part(2, Step("clusters/transactions", "the same with transactions", &[NewSeeds(120, "clusters --transactions")])),
    Part(2, Step("clusters/failovers", "the same with many changes of leaders and ISRs", &[
        NewSeeds(120, "clusters --failovers"),
        NewSeeds(120, "clusters --failovers --idle-partitions"),
    ])),
    Part(2, Step("clusters/large", "the same with 100 brokers", &[NewSeeds(120, "clusters --brokers 100 --strikes 16")])),
    Part(2, Step("operators/incidents", "new seeds of clusters with an operator", &[NewSeeds(120, "operators")])),
    Part(2, Step("operators/moves", "the same while replicas move", &[NewSeeds(120, "operators --moves")])),
    Part(1, Step("operator-bugs", "scripted incidents find the planted bugs of elections and the cluster time that need a rare sequence", &[
        FindBug("operators --count 4 --incident crowded-machine --shape plain --bug ClockVotePerNode"),
        FindBug("operators --count 4 --incident durability-switch --shape plain --bug ForgetEarlierDurability"),
        FindBug("operators --count 4 --incident clocks-in-turn --shape plain --bug JumpOnStaleClocks"),
        FindBug("operators --count 4 --incident old-copy --shape plain --bug OldCopyBeatsUncleanElection"),
    ])),
    Part(2, Step("registry/clusters", "new seeds of clusters with clients of the schema registry", &[
        NewSeeds(120, "clusters --registry"),
        NewSeeds(120, "clusters --registry --failovers"),
        FindBug("clusters --from 5 --count 20 --failovers --registry --strikes 6 --shape plain --bug DecideBeforeCaughtUp"),
    ])),
    Part(2, Step("registry/operators", "the same with an operator", &[
        NewSeeds(120, "operators --registry"),
        NewSeeds(120, "operators --registry --moves"),
        NewSeeds(30, "operators --incident lost-registrations"),
        NewSeeds(30, "operators --incident lost-reservations"),
        FindBug("operators --count 4 --incident lost-registrations --shape plain --bug IgnoreReservedIds"),
    ])),
    Part(2, Step("tiering/seeds", "new seeds of clusters with tiered storage", &[NewSeeds(120, "tiering")])),
    // A test of `controller` finds `SpaceOfNewReplica`, one of `tier` `SweepIgnoresEpochs`, and one of `node` `ReportWithoutClaim`.
    Part(1, Step("tiering/upload-bugs", "they find the other planted bugs of uploads and remote reads", &[
        FindBug("tiering --count 20 --incidents 1 --only store-outage --shape plain --bug AbortedByMarker"),
        FindBug("tiering --count 20 --incidents 1 --only lost-responses --shape plain --bug DeleteAfterUnknownOutcome"),
        FindBug("tiering --count 40 --incidents 2 --only store-errors --shape plain --bug EntryBeforeObject"),
        FindBug("tiering --count 20 --incidents 1 --only zombie --shape plain --bug HeadWithoutCondition"),
        FindBug("tiering --count 20 --incidents 1 --only store-outage --shape plain --bug NoFullUploadAfterOutage"),
        FindBug("tiering --count 20 --incidents 1 --only replaced-disk --shape plain --bug StartWithoutProducers"),
        FindBug("tiering --count 20 --incidents 1 --only store-outage --shape plain --bug StoreErrorAsOutOfRange"),
        FindBug("tiering --count 20 --incidents 1 --only crash --shape plain --bug SweepIgnoresPages"),
    ])),
    Part(1, Step("tiering/restore-bugs", "the same for the planted bugs of ownership, rollbacks and restores", &[
        FindBug("tiering --count 30 --incidents 1 --only conflict --shape plain --bug DeleteLocalWithoutFit"),
        FindBug("tiering --count 30 --incidents 1 --only conflict --shape plain --bug FitByEpochsAlone"),
        FindBug("tiering --count 30 --incidents 1 --only restore --shape plain --bug KeepOffsetsOverRestore"),
        FindBug("tiering --count 30 --incidents 1 --only restore --shape plain --bug NoMarkerAfterReset"),
        FindBug("tiering --count 30 --incidents 1 --only restore --shape plain --bug CommitCutTransaction"),
        FindBug("tiering --count 30 --incidents 1 --only restore --shape plain --bug FootersLackLateAborts"),
        FindBug("tiering --count 20 --incidents 1 --only copied-cluster --shape plain --bug NoOwnershipWait"),
        FindBug("tiering --count 20 --incidents 1 --only copied-cluster --shape plain --bug PermitFromOldToken"),
    ])),
    Part(3, Step("mistakes/seeds", "new seeds of mistakes on topics, and of restores from incomplete buckets", &[
        NewSeeds(180, "mistakes"),
        NewSeeds(60, "mistakes --then claim"),
    ])),
    Part(1, Step("mistakes/bugs", "they find the planted bugs of the delete delay and of restores", &[
        FindBug("mistakes --count 30 --incidents 1 --topic tiered --only trim --then early-restore --shape plain --bug CopyLacksAborts"),
        FindBug("mistakes --from 12 --count 60 --incidents 1 --topic compacted --only trim --then late-restore --shape plain --bug DiscardsExpireDuringRestore"),
        FindBug("mistakes --count 30 --incidents 1 --only trim --then no-restore --shape plain --bug DiscardsNeverExpire"),
        FindBug("mistakes --count 30 --incidents 1 --only trim --then early-restore --shape plain --bug FollowerKeepsHighStart"),
        FindBug("mistakes --count 30 --incidents 1 --then lost-region --shape plain --bug RestoreTakesNewFiles"),
        FindBug("mistakes --count 30 --incidents 1 --only trim --then late-restore --shape plain --bug RetentionSkipsDelay"),
        FindBug("mistakes --count 30 --incidents 1 --then lost-region --shape plain --bug SurveyTrustsHeads"),
    ])),
    Part(2, Step("links/seeds", "new seeds of two clusters with a link", &[NewSeeds(120, "links")])),
    Part(1, Step("links/bugs", "they find the planted bugs of links", &[
        FindBug("links --count 4 --transitions 0 --features --calm --shape plain --bug AcceptProduceOnMirror"),
        FindBug("links --count 20 --transitions 1 --only switchover --features --shape plain --bug AnswerWithLocalEpochs"),
        FindBug("links --count 20 --transitions 1 --only failover --features --calm --shape plain --bug CommitPointBeforeMirrors"),
        FindBug("links --count 20 --transitions 1 --only failover --features purging --calm --shape plain --bug FollowLogStartAtOnce"),
        FindBug("links --count 20 --transitions 1 --only failover --features --calm --shape plain --bug KeepCommitsBeyondRecoveryPoint"),
        FindBug("links --count 20 --transitions 1 --only failover --features tiering --calm --shape plain --bug KeepLostTailInBucket"),
        FindBug("links --count 20 --transitions 1 --only failover --features --calm --shape plain --bug KeepMirroredSequences"),
        FindBug("links --count 20 --transitions 1 --only failover --features --calm --shape plain --bug KeepMirroredTransactionsOpen"),
        FindBug("links --count 100 --transitions 1 --only failover --features --calm --shape plain --bug LimitByHighWatermark"),
        FindBug("links --count 60 --transitions 1 --only switchover --features --shape plain --bug PromoteInNextEpoch"),
        FindBug("links --count 20 --transitions 1 --only failover --features --calm --shape plain --bug ReadBeyondRecoveryPoint"),
        FindBug("links --count 4 --transitions 0 --features --calm --shape plain --bug ServeHeldGroups"),
        FindBug("links --count 20 --transitions 1 --only switchover --features --calm --shape plain --bug ShareProducerIdsWithSource"),
        FindBug("links --count 20 --transitions 1 --only restored-source --features --calm --shape plain --bug SkipContinuityCheck"),
        FindBug("links --count 200 --transitions 1 --only failover --features --calm --shape plain --bug TakePointWithoutHold"),
    ])),
    Part(2, Step("tables/upkeep", "a table stays small through 10,000 commits", &[RustTests(Group::TableUpkeep)])),
    Part(2, Step("tables/seeds", "new seeds of clusters with Iceberg tables", &[NewSeeds(120, "tiering --tables --incidents 1")])),
    Part(1, Step("tables/bugs", "they find the other planted bugs of the table writer", &[
        FindBug("tiering --tables --count 30 --incidents 2 --only store-errors --shape plain --bug DeleteFilesAfterTimeout"),
        FindBug("tiering --tables --count 20 --incidents 5 --only store-errors --without store-errors --shape plain --bug ExpiryDeletesSharedFile"),
        FindBug("tiering --tables --count 20 --incidents 1 --only store-errors --shape plain --bug PositionsInSecondCommit"),
        FindBug("tiering --tables --count 30 --incidents 1 --only zombie --shape plain --bug RetryWithoutComparingPositions"),
        FindBug("tiering --tables --count 20 --incidents 1 --only registry-outage --shape plain --bug UnavailableRegistryIsUnknownId"),
    ])),
    Part(2, Step("balancing", "new seeds of clusters that grow, shrink and heal", &[NewSeeds(120, "balancing")])),
    Part(1, Step("balancing-bugs", "these scenarios find the other planted bugs of healing, balancing and catch-up", &[
        FindBug("balancing --count 20 --scenario steady-producers --shape plain --bug BaselineDuringCatchUp"),
        FindBug("balancing --count 20 --scenario huge-partition --shape plain --bug CountCatchUpAsLoad"),
        FindBug("balancing --count 20 --scenario stray-logs --shape plain --bug DropStrayAtOnce"),
        FindBug("balancing --count 20 --scenario rack-down --shape plain --bug HealInRackOutage"),
        FindBug("balancing --count 20 --scenario disk-stalls --shape plain --bug MonitorWaitsForDisk"),
        FindBug("balancing --count 20 --scenario huge-partition --shape plain --bug NoCatchUpFloor"),
        FindBug("balancing --count 20 --scenario balance-command --shape plain --bug NoHysteresis"),
        FindBug("balancing --count 20 --scenario lost-quorum --shape plain --bug RecoveryTrustsOldIsr"),
        FindBug("balancing --count 20 --scenario lost-quorum --shape plain --bug RecoveryWithoutGaps"),
        FindBug("balancing --count 20 --scenario all-disks-stall --shape plain --bug ResignWithoutEvidence"),
        FindBug("balancing --count 20 --scenario unequal-disks --shape plain --bug SpaceByBroker"),
        FindBug("balancing --count 20 --scenario throttle --shape plain --bug ThrottleCountingFollower"),
    ])),
    Part(3, Step("test-bugs", "the Rust tests find their planted bugs", &[RustTests(Group::PlantedBugs)])),
    Part(4, Step("bugs", "the simulation of one broker finds every planted bug", &[Simulate("bugs --count 20")])),
    Part(1, Step("group-bugs", "the simulation of clusters finds every planted bug of groups", &[
        FindBug("clusters --count 40 --share-groups --shape plain --group-bug AcknowledgedUnwritten"),
        FindBug("clusters --count 40 --share-groups --shape plain --group-bug AcquiredIsFree"),
        FindBug("clusters --count 40 --share-groups --shape plain --group-bug HolesArePassed"),
        FindBug("clusters --count 40 --share-groups --shape plain --group-bug ReleaseForgetsDelivery"),
        FindBug("clusters --count 40 --streams-groups --shape plain --group-bug TargetFreesTasks"),
    ])),
    // The other bugs of `sim clusters --bug` need rare timing, and no seed is known to find them. Each has a direct
    // test in `replication` or `controller`, and a `planted_bug` test that shows that it fails with the bug.
    Part(1, Step("cluster-bugs/leaders", "the simulation of clusters finds the other planted bugs of leaders", &[
        FindBug("clusters --count 200 --failovers --shape plain --bug IgnoreJoiningFollower"),
        FindBug("clusters --count 200 --failovers --shape plain --bug KeepLeadershipOverRestart"),
        FindBug("clusters --count 200 --failovers --shape plain --bug KeepPendingIsr"),
        FindBug("clusters --from 369 --count 1000 --failovers --shape plain --bug TrustRestoredDisk"),
    ])),
    Part(1, Step("cluster-bugs/followers", "the same for the planted bugs of followers", &[
        FindBug("clusters --count 200 --failovers --shape plain --bug KeepEmptyEpochs"),
        FindBug("clusters --count 200 --failovers --shape plain --bug OmitLastFetchedEpoch"),
        FindBug("clusters --count 200 --shape plain --bug ServeFollowerLogEnd"),
    ])),
    Part(1, Step("churn", "the live heap of three nodes while clients, groups and topics come and go", &[RustTests(Group::Churn)])),
    Part(4, Step("fuzz", "half a minute for each parser of files, SASL and TLS", &[
        LongerRustTests(" fuzz::", &[("OTTLA_FUZZ_SECONDS", "30"), ("OTTLA_FUZZ_SEED", "{from}")]),
        LongerRustTests("::fuzz::", &[("OTTLA_FUZZ_SECONDS", "30"), ("OTTLA_FUZZ_SEED", "{from}")]),
    ])),
    Part(6, Step("races", "a real cluster that pauses at random locks, for five minutes", &[
        LongerRustTests("ottla races::a_cluster", &[("OTTLA_RACE_SECONDS", "300")]),
    ])),
    Part(21, Step("all-features", "a real cluster with everything on and no test setting, for twenty minutes", &[
        LongerRustTests("ottla all_features::a_cluster", &[("OTTLA_ALL_FEATURES_SECONDS", "1200")]),
    ])),
    Part(3, Step("quorum", "more seeds of the metadata quorum", &[
        LongerRustTests("quorum kraft::state_machine::tests::", &[("OTTLA_QUORUM_SEEDS", "2000"), ("OTTLA_SEED", "{from}")]),
        LongerRustTests("quorum kraft::random_faults::", &[("OTTLA_QUORUM_SEEDS", "400"), ("OTTLA_SEED", "{from}")]),
    ])),
    Part(1, Step("oracle", "more histories of the controller beside Kafka's, and our commands against Kafka", &[
        LongerRustTests("controller tests::random_scenarios::kafka_decides", &[("OTTLA_ORACLE_SEEDS", "400")]),
        ClientsOfKafka("ottla-commands"),
    ])),
    Part(4, Step("corruption", "a new sample of flipped bits and truncated files, and an eighth of all of them", &[
        LongerRustTests("storage corruption::", &[("OTTLA_DAMAGE_SEED", "{from}")]),
        LongerRustTests("storage corruption::", &[("OTTLA_DAMAGE", "{eighth}/8"), ("OTTLA_DAMAGE_SEED", "{from}")]),
    ])),
    Part(3, Step("restores", "more clusters in which segment files are restored while records are given up", &[
        LongerRustTests("cli simulated::restored_files::", &[("OTTLA_CLUSTERS", "12"), ("OTTLA_SEED", "{from}")]),
        LongerRustTests("storage repair::ranges_that_come_back::no_transaction", &[("OTTLA_SEED", "{from}")]),
    ])),
    Part(3, Step("crashes/storage", "more and new crashes of the log engine", &[
        LongerRustTests("storage crash_enumeration::", &[("OTTLA_ENUMERATION", "4"), ("OTTLA_SEED", "{from}")]),
        LongerRustTests("storage compacted_transactions::", &[("OTTLA_ENUMERATION", "10")]),
    ])),
    Part(1, Step("crashes/takeover", "more and new crashes of an adoption and a give-back", &[
        LongerRustTests("takeover conversion::crash_enumeration::", &[("OTTLA_ENUMERATION", "10"), ("OTTLA_SEED", "{from}")]),
    ])),
    Part(1, Step("threads", "more rounds of the log engine on real threads", &[LongerRustTests("storage concurrency::", &[("OTTLA_THREADS", "100")])])),
    Part(1, Step("instructions", "a request costs no more than bench/instructions.toml says, also beside 10,000 idle partitions", &[
        CountInstructions("bench/instructions.py --binary"),
        CountInstructions("bench/idle_instructions.py --ottla-binary"),
    ])),
    Part(2, Step("slow-tests", "Rust tests of determinism, of speed and of bounds that take half a minute each", &[RustTests(Group::Slow)])),
    Part(7, Step("clients/tools", "the console, Kafka's tools, the packages, the guides, and the slowest of the operations", &[
        NamedClients(&[
            "console", "containers-image", "kafka-tools", "operations-deploy", "operations-guides", "operations-memory",
            "operations-peers", "operations-scaling", "operations-throttles", "packages", "runtimes-compose", "share-groups",
            "tables-schemas", "takeover-refusals", "tiering-flights",
        ]),
    ])),
    Part(3, Step("clients/librdkafka", "librdkafka's own tests, against the release binary", &[SomeClients(&["librdkafka-own"])])),
    Part(5, Step("clients/own-tests", "the own tests of other clients", &[SomeClients(&["kafka-python-own", "rdkafka-own", "rskafka-own"])])),
    Part(5, Step("clients/frameworks", "Connect, Streams, Flink, Spark and schema registries", &[
        SomeClients(&["connect-", "streams-", "flink", "spark", "schema-registry", "karapace"]),
    ])),
    Part(5, Step("clients/flights", "real data through four clients", &[SomeClients(&["flights"])])),
    Part(5, Step("clients/load", "memory and speed under load", &[SomeClients(&["churn", "events", "growth", "hostile"])])),
    Part(2, Step("clients/full-disks", "full disks on ext4 and XFS", &[SomeClients(&["operations-full_disks"])])),
    Part(7, Step("clients/handover", "handovers to and from Kafka, and new feature levels", &[SomeClients(&["handover", "new-levels"])])),
    Part(2, Step("clients/upgrade-671052f8", "the upgrade from 671052f8", &[SomeClients(&["operations-upgrade_671052f8"])])),
    Part(2, Step("clients/upgrade-bed4e8c6", "the upgrade from bed4e8c6, with a bucket", &[SomeClients(&["operations-upgrade_bed4e8c6"])])),
    Part(2, Step("clients/upgrade", "the upgrade from c9a428c", &[SomeClients(&["operations-upgrade"])])),
    Part(8, Step("clients/containers", "the chart and the Debian package without their runtimes", &[SomeClients(&["containers-", "packages-debian"])])),
    Part(5, Step("runtimes/docker", "the image under a Docker engine, with Compose and Testcontainers", &[
        SomeClients(&["runtimes-docker", "runtimes-testcontainers"]),
    ])),
    Part(4, Step("runtimes/kubernetes", "the chart on a kubelet", &[SomeClients(&["runtimes-kubernetes"])])),
    Part(7, Step("runtimes/strimzi", "the image in pods like Strimzi's, with a takeover and the way back", &[SomeClients(&["runtimes-strimzi"])])),
    Part(3, Step("runtimes/systemd", "the Debian package under systemd", &[SomeClients(&["runtimes-systemd"])])),
    Part(12, Step("runtimes/arm64", "the portable binary for arm64 under qemu", &[SomeClients(&["packages-arm64"])])),
    Part(12, Step("clients/portable", "the portable binary", &[SomeClients(&["packages-portable"])])),
    Part(10, Step("clients/cargo", "`cargo install`", &[SomeClients(&["packages-cargo"])])),
    Part(3, Step("clients/takeover-3.9", "a takeover from Kafka 3.9 under load, and the way back", &[SomeClients(&["takeover-3.9"])])),
    Part(9, Step("clients/takeover-releases", "takeovers from Kafka 4.0, 4.1 and 4.4", &[SomeClients(&["takeover-4."])])),
    Part(10, Step("clients/takeover-faults", "takeovers with security, and with killed controllers", &[
        SomeClients(&["takeover-secured", "takeover-killed"]),
    ])),
    Part(4, Step("clients/kerberos", "Kerberos with a real KDC, and a takeover with it", &[
        SomeClients(&["operations-kerberos", "takeover-kerberos"]),
    ])),
    Part(9, Step("clients/takeover-variants", "takeovers with empty directories, and their end", &[
        SomeClients(&["takeover-empty", "takeover-finish"]),
    ])),
    Part(6, Step("clients/takeover-aged-3.9", "a takeover of a cluster from ZooKeeper", &[SomeClients(&["takeover-aged-3.9"])])),
    Part(6, Step("clients/takeover-aged-4.4", "the same after its upgrade to Kafka 4.4", &[SomeClients(&["takeover-aged-4.4"])])),
    Part(17, Step("clients/takeover-others", "the other suites of takeovers", &[SomeClients(&["takeover-"])])),
    Part(5, Step("clients/link-migration", "migrations by a cluster link from Kafka 4.4 and 2.8", &[
        SomeClients(&["link-migration"]),
    ])),
    Part(3, Step("clients/link-standby", "a standby's drill, failover and failback", &[SomeClients(&["link-standby"])])),
    Part(25, Step("clients/others", "all other suites of this tier", &[SomeClients(&[""])])),
    Part(10, Step("operations/http", "the long variants of the HTTP API's suites", &[
        FullClients(&["operations-http_guards", "operations-http_schema"]),
    ])),
    Part(3, Step("operations/shapes", "the operations that depend on a cluster's shape, in new shapes", &[
        FullClients(&[
            "operations-clocks", "operations-controllers", "operations-directories", "operations-disks", "operations-elections",
            "operations-health", "operations-peers", "operations-quorum", "operations-scaling", "operations-set_aside",
        ]),
    ])),
];

/// Each Rust test is in one group, and one step runs each group.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Group {
    Unit,
    Exhaustive,
    Slow,
    System,
    Oracle,
    PlantedBugs,
    Churn,
    TableUpkeep,
}

/// A test, named `CRATE MODULE::FUNCTION`, is in the group of the first of these words that its name contains, and otherwise
/// in `Unit`. A word that matches no test is an error.
pub const GROUPS: &[(&str, Group)] = &[
    ("ottla syscall_faults::", Group::System),
    ("ottla resource_limits::", Group::System),
    ("ottla races::a_cluster", Group::System),
    ("ottla all_features::a_cluster", Group::System),
    ("controller tests::random_scenarios::kafka_decides", Group::Oracle),
    ("_oracle::", Group::Oracle),
    ("quorum kafka::", Group::Oracle),
    ("storage dump_log_segments::", Group::Oracle),
    ("storage kafka_", Group::Oracle),
    ("planted_bug", Group::PlantedBugs),
    ("storage crash_enumeration::every_sequence_", Group::Exhaustive),
    ("storage corruption::any_flipped_bit", Group::Exhaustive),
    ("protocol malformed_input::memory_is_bounded", Group::Slow),
    ("storage corruption::any_truncated_file", Group::Exhaustive),
    ("storage crash_enumeration::sampled_sequences_", Group::Exhaustive),
    ("tier uploader::tests::faults::competing_leaders", Group::Exhaustive),
    ("controller tests::random_scenarios::whatever_happens", Group::Exhaustive),
    ("node network_configs::move_speed::", Group::Slow),
    ("sim a_seed_of_a_cluster_gives_the_same_trace", Group::Exhaustive),
    ("the_same_trace", Group::Slow),
    ("node memory_under_churn::", Group::Churn),
    ("after_ten_thousand_commits", Group::TableUpkeep),
];

/// The tests whose names begin with one of these run nodes or threads on the real clock, unless they are in a module
/// `simulated`. They run beside the computing tests, and with a higher priority.
pub const ON_THE_REAL_CLOCK: &[&str] = &["ottla ", "cli ", "env ", "cloud-store ", "oauth ", "quorum kafka::"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_one_step_runs_each_group_and_each_tier_of_suites() {
        let actions = || [Tier::Test, Tier::Ci, Tier::Long].into_iter().flat_map(Tier::steps).flat_map(|step| step.2);
        for group in GROUPS.iter().map(|(_, group)| *group).chain([Group::Unit]) {
            let runs = actions().filter(|action| matches!(action, RustTests(run) if *run == group));
            assert_eq!(runs.count(), 1, "{group:?}");
        }
        for tier in [Tier::Test, Tier::Ci] {
            let runs = tier.steps().into_iter().flat_map(|step| step.2).filter(|action| matches!(action, Clients));
            assert_eq!(runs.count(), 1, "{}", tier.name());
        }
    }

    #[test]
    fn the_budgets_of_long_fit_into_six_hours_with_its_builds() {
        const BUILD_MINUTES: u64 = 25;
        let minutes: u64 = LONG.iter().map(Part::minutes).sum();
        assert!(BUILD_MINUTES + minutes <= 6 * 60, "the parts take {minutes} minutes; merge or shorten some");
        assert!(LONG.iter().all(|part| (1..=30).contains(&part.minutes())));
    }

    #[test]
    fn each_long_suite_is_in_exactly_one_part_and_no_part_is_empty() {
        let mut all = python_steps::suites(&crate::root()).unwrap();
        all.push(("long".to_owned(), "a-new-suite".to_owned()));
        let mut run = Vec::new();
        for action in Tier::Long.steps().iter().flat_map(|step| step.2) {
            let (names, part) = match action {
                SomeClients(prefixes) => (prefixes, suites_of_part(prefixes, &all)),
                NamedClients(names) => (names, names.to_vec()),
                _ => continue,
            };
            assert!(!part.is_empty(), "{names:?}");
            run.extend(part);
        }
        let mut listed: Vec<&str> = all.iter().filter(|(tier, _)| tier == "long").map(|(_, name)| &name[..]).collect();
        run.sort_unstable();
        listed.sort_unstable();
        assert_eq!(run, listed);
    }
}
