//! What `cargo xtask test`, `ci` and `long` run. This file has only tables; `step_runner.rs` runs them, and
//! `tests-clients/harness/tiers.py` has the tier of each client suite.
use std::path::Path;

use crate::{licences, python_steps, tidy};

#[derive(Clone, Copy, PartialEq)]
pub enum Tier {
    /// The README's test command. It needs only Rust, a C compiler and Python, and takes 15 minutes on two cores.
    Test,
    /// What `.ci/run` runs after `Test`, with the same build. Both together take at most 40 minutes.
    Ci,
    /// All slower tests. They use the optimised builds, and each step is a part of at most 30 minutes on two cores.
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

    pub fn steps(self) -> &'static [Step] {
        match self {
            Tier::Test => TEST,
            Tier::Ci => CI,
            Tier::Long => LONG,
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

/// A set of client suites that `long` divides into parts.
#[derive(Clone, Copy, PartialEq)]
pub enum Suites {
    /// The suites of the tier `long`.
    Long,
    /// All suites of `operations/`, in their long variants.
    FullOperations,
}

impl Suites {
    /// Selects the suites of the part with these prefixes from `all`, which has tiers and names. A suite is in the first
    /// part that has a prefix of its name.
    pub fn of_part<'a>(self, prefixes: &[&str], all: &'a [(String, String)]) -> Vec<&'a str> {
        let part_of = |name: &str| {
            LONG.iter().flat_map(|step| step.2).find_map(|action| match action {
                SomeClients(suites, part) if *suites == self && part.iter().any(|it| name.starts_with(it)) => {
                    Some(*part)
                }
                _ => None,
            })
        };
        let is_member = |(tier, name): &&(String, String)| match self {
            Suites::Long => tier == "long",
            Suites::FullOperations => name.starts_with("operations-"),
        };
        all.iter()
            .filter(is_member)
            .map(|(_, name)| name.as_str())
            .filter(|name| part_of(name) == Some(prefixes))
            .collect()
    }
}

pub enum Action {
    Check(fn(&Path) -> Result<String, String>),
    Cargo(&'static str),
    /// Builds the tests, the broker and the simulator. Every action that needs them builds them too.
    Build,
    BuildBroker,
    BuildSimulator,
    RustTests(Group),
    /// Runs once more the Rust tests whose names contain the word, with variables that make them longer or give them new
    /// seeds. `{from}` stands for the first seed of the run, and `{eighth}` for a number from 1 to 8 that depends on it.
    LongerRustTests(&'static str, &'static [(&'static str, &'static str)]),
    /// Arguments of `sim`. `{seeds}`, `{clusters}`, `{from}` and `{progress}` stand for the options of `long`.
    Simulate(&'static str),
    /// Arguments of `sim` that plant a bug. Some seed must fail with the bug, and pass without it.
    FindBug(&'static str),
    /// Repeats this tier's lines of `xtask/failed-seeds.txt`.
    FailedSeeds,
    /// Arguments of `tests-clients/run.py`.
    Clients(&'static str),
    /// The client suites whose names begin with one of these prefixes, unless an earlier part has them.
    SomeClients(Suites, &'static [&'static str]),
    /// Compares the instructions of the hot paths with the agreed figures.
    Instructions,
    /// Compares the instructions of a replicated produce beside few and beside many idle partitions.
    IdleInstructions,
}

use Action::{
    Build, BuildBroker, BuildSimulator, Cargo, Check, Clients, FailedSeeds, FindBug, IdleInstructions, Instructions,
    LongerRustTests, RustTests, Simulate, SomeClients,
};

#[rustfmt::skip]
const TEST: &[Step] = &[
    Step("format", "rustfmt changes nothing", &[Cargo("fmt --all --check")]),
    Step("tidy", "layers, banned names, links, and every test is in a tier", &[Check(tidy::run), Check(python_steps::check_tiers)]),
    Step("build", "the tests, the broker and the simulator", &[Build]),
    Step("unit", "Rust tests that need no other program", &[RustTests(Group::Unit)]),
    Step("simulation", "brokers and clusters that are killed and lose power", &[
        Simulate("seeds --count 4"),
        Simulate("clusters --count 2 --share-groups --streams-groups"),
        Simulate("operators --count 8"),
    ]),
    Step("clients", "librdkafka against one broker and against three", &[Clients("--broker ottla --tier test")]),
];

#[rustfmt::skip]
const CI: &[Step] = &[
    Step("licences", "all licences are permissive", &[Check(licences::run)]),
    Step("python", "ruff and mypy find nothing", &[Check(python_steps::lint)]),
    Step("javascript", "tsc and oxlint find nothing", &[Check(python_steps::lint_javascript)]),
    Step("clippy", "clippy finds nothing", &[Cargo("clippy --profile ci --workspace --all-targets -- -D warnings")]),
    Step("exhaustive", "the Rust tests that take longest: crashes, corruption and replays", &[RustTests(Group::Exhaustive)]),
    Step("system", "Rust tests that need strace or mount namespaces, and a cluster that pauses at random", &[RustTests(Group::System)]),
    Step("portable", "the fallbacks of `env` for macOS pass its tests", &[
        // Other features make this a build of its own, so it is not optimised at all.
        Cargo("test --profile ci --config profile.ci.package.'*'.opt-level=0 --config profile.ci.package.env.opt-level=0 -p env --features portable --tests"),
    ]),
    Step("oracle", "Apache Kafka gives the same results", &[
        RustTests(Group::Oracle),
        Clients("--broker kafka --only ottla-commands"),
    ]),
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
        Simulate("seeds --from 5 --count 2"),
        Simulate("clusters --count 2 --transactions"),
        Simulate("clusters --count 2 --failovers"),
        Simulate("clusters --from 3 --count 2 --failovers --idle-partitions --strikes 5"),
        Simulate("clusters --count 1 --brokers 20 --strikes 8"),
        Simulate("operators --from 100 --count 16"),
        FailedSeeds,
    ]),
    Step("balancing", "clusters that grow, shrink and heal, and the quickest planted bugs of that", &[
        Simulate("balancing --count 1"),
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
        Simulate("operators --count 4 --registry"),
        FindBug("clusters --count 4 --failovers --registry --strikes 0 --shape plain --bug AnswerBeforeCommit"),
        FindBug("clusters --count 4 --failovers --registry --strikes 6 --shape plain --bug DecideBeforeCaughtUp"),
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
    Step("tables", "Iceberg tables through a crash and a restore, and the quickest planted bugs of their writer", &[
        Simulate("tiering --tables --count 2 --incidents 1"),
        FindBug("tiering --tables --count 4 --incidents 1 --only store-errors --shape plain --bug PositionsOverwritten"),
        FindBug("tiering --tables --count 4 --incidents 1 --only restore --shape plain --bug SkipLeaderEpochCheck"),
    ]),
    Step("idle-partitions", "a replicated produce takes no more instructions beside 10,000 idle partitions", &[IdleInstructions]),
    Step("clients", "each client family, Kafka's recorded responses, operations", &[Clients("--broker ottla --tier ci")]),
];

#[rustfmt::skip]
const LONG: &[Step] = &[
    Step("build/simulator", "the optimised simulator", &[BuildSimulator]),
    Step("build/broker", "the release binary", &[BuildBroker]),
    Step("build/tests", "the Rust tests", &[Build]),
    Step("failed-seeds", "the seeds that have failed before", &[FailedSeeds]),
    Step("seeds", "new seeds of one broker", &[Simulate("seeds --from {from} --count {seeds} {progress}")]),
    Step("clusters/records", "new seeds of clusters", &[Simulate("clusters --from {from} --count {clusters}")]),
    Step("clusters/groups", "the same with share groups and streams groups", &[
        Simulate("clusters --from {from} --count {clusters} --share-groups --streams-groups"),
    ]),
    Step("clusters/transactions", "the same with transactions", &[Simulate("clusters --from {from} --count {clusters} --transactions")]),
    Step("clusters/failovers", "the same with many changes of leaders and ISRs", &[
        Simulate("clusters --from {from} --count {clusters} --failovers"),
        Simulate("clusters --from {from} --count {clusters} --failovers --idle-partitions"),
    ]),
    Step("clusters/large", "the same with 100 brokers", &[Simulate("clusters --from {from} --count 6 --brokers 100 --strikes 16")]),
    Step("operators/incidents", "new seeds of clusters with an operator", &[Simulate("operators --from {from} --count {seeds}")]),
    Step("operators/moves", "the same while replicas move", &[Simulate("operators --from {from} --count {clusters} --moves")]),
    Step("operator-bugs", "scripted incidents find the planted bugs of elections and the cluster time that need a rare sequence", &[
        FindBug("operators --count 4 --incident crowded-machine --shape plain --bug ClockVotePerNode"),
        FindBug("operators --count 4 --incident durability-switch --shape plain --bug ForgetEarlierDurability"),
        FindBug("operators --count 4 --incident clocks-in-turn --shape plain --bug JumpOnStaleClocks"),
        FindBug("operators --count 4 --incident old-copy --shape plain --bug OldCopyBeatsUncleanElection"),
    ]),
    Step("registry/clusters", "new seeds of clusters with clients of the schema registry", &[
        Simulate("clusters --from {from} --count {clusters} --registry"),
        Simulate("clusters --from {from} --count {clusters} --registry --failovers"),
    ]),
    Step("registry/operators", "the same with an operator", &[
        Simulate("operators --from {from} --count {seeds} --registry"),
        Simulate("operators --from {from} --count {clusters} --registry --moves"),
        Simulate("operators --from {from} --count 40 --incident lost-registrations"),
        Simulate("operators --from {from} --count 40 --incident lost-reservations"),
        FindBug("operators --count 4 --incident lost-registrations --shape plain --bug IgnoreReservedIds"),
    ]),
    Step("tiering/seeds", "new seeds of clusters with tiered storage", &[Simulate("tiering --from {from} --count {clusters}")]),
    // A test of `controller` finds `SpaceOfNewReplica`.
    Step("tiering/upload-bugs", "they find the planted bugs of uploads and remote reads", &[
        FindBug("tiering --count 20 --incidents 1 --only store-outage --shape plain --bug AbortedByMarker"),
        FindBug("tiering --count 20 --incidents 1 --only lost-responses --shape plain --bug DeleteAfterUnknownOutcome"),
        FindBug("tiering --count 40 --incidents 2 --only store-errors --shape plain --bug EntryBeforeObject"),
        FindBug("tiering --count 20 --incidents 1 --only zombie --shape plain --bug HeadWithoutCondition"),
        FindBug("tiering --count 20 --incidents 1 --only store-outage --shape plain --bug NoFullUploadAfterOutage"),
        FindBug("tiering --count 20 --incidents 1 --only replaced-disk --shape plain --bug StartWithoutProducers"),
        FindBug("tiering --count 20 --incidents 1 --only store-outage --shape plain --bug StoreErrorAsOutOfRange"),
        FindBug("tiering --count 30 --incidents 1 --only zombie --shape plain --bug SweepIgnoresEpochs"),
        FindBug("tiering --count 20 --incidents 1 --only crash --shape plain --bug SweepIgnoresPages"),
        FindBug("tiering --count 20 --incidents 1 --only store-outage --shape plain --bug UploadToHighWatermark"),
    ]),
    Step("tiering/restore-bugs", "the same for the planted bugs of ownership, rollbacks and restores", &[
        FindBug("tiering --count 30 --incidents 1 --only conflict --shape plain --bug DeleteLocalWithoutFit"),
        FindBug("tiering --count 30 --incidents 1 --only conflict --shape plain --bug FitByEpochsAlone"),
        FindBug("tiering --count 30 --incidents 1 --only restore --shape plain --bug KeepOffsetsOverRestore"),
        FindBug("tiering --count 30 --incidents 1 --only restore --shape plain --bug NoMarkerAfterReset"),
        FindBug("tiering --count 20 --incidents 1 --only copied-cluster --shape plain --bug NoOwnershipWait"),
        FindBug("tiering --count 20 --incidents 1 --only copied-cluster --shape plain --bug PermitFromOldToken"),
        FindBug("tiering --count 60 --incidents 1 --only restore,store-errors --shape plain --bug ReportWithoutClaim"),
        FindBug("tiering --count 20 --incidents 1 --only restore --shape plain --bug ReportWithoutHead"),
    ]),
    Step("tables/upkeep", "a table stays small through 10,000 commits", &[RustTests(Group::TableUpkeep)]),
    Step("tables/seeds", "new seeds of clusters with Iceberg tables", &[Simulate("tiering --tables --from {from} --count 200 --incidents 1")]),
    Step("tables/bugs", "they find the planted bugs of the table writer", &[
        FindBug("tiering --tables --count 30 --incidents 2 --only store-errors --shape plain --bug DeleteFilesAfterTimeout"),
        FindBug("tiering --tables --count 20 --incidents 5 --only store-errors --without store-errors --shape plain --bug ExpiryDeletesSharedFile"),
        FindBug("tiering --tables --count 20 --incidents 1 --only store-errors --shape plain --bug PositionsInSecondCommit"),
        FindBug("tiering --tables --count 20 --incidents 1 --only store-errors --shape plain --bug PositionsOverwritten"),
        FindBug("tiering --tables --count 30 --incidents 1 --only zombie --shape plain --bug RetryWithoutComparingPositions"),
        FindBug("tiering --tables --count 20 --incidents 1 --only restore --shape plain --bug SkipLeaderEpochCheck"),
        FindBug("tiering --tables --count 20 --incidents 1 --only registry-outage --shape plain --bug UnavailableRegistryIsUnknownId"),
    ]),
    Step("balancing", "new seeds of clusters that grow, shrink and heal", &[Simulate("balancing --from {from} --count 40")]),
    Step("balancing-bugs", "these scenarios find every planted bug of healing, balancing and catch-up", &[
        FindBug("balancing --count 20 --scenario steady-producers --shape plain --bug BaselineDuringCatchUp"),
        FindBug("balancing --count 20 --scenario followers-die --shape plain --bug CompleteBelowMinIsr"),
        FindBug("balancing --count 20 --scenario huge-partition --shape plain --bug CountCatchUpAsLoad"),
        FindBug("balancing --count 20 --scenario stray-logs --shape plain --bug DropStrayAtOnce"),
        FindBug("balancing --count 20 --scenario wrong-clock --shape plain --bug HealByWallClock"),
        FindBug("balancing --count 20 --scenario rack-down --shape plain --bug HealInRackOutage"),
        FindBug("balancing --count 20 --scenario one-way-split --shape plain --bug HealInSplit"),
        FindBug("balancing --count 20 --scenario unequal-disks --shape plain --bug IgnoreIncomingBytes"),
        FindBug("balancing --count 20 --scenario rolling-restarts --shape plain --bug KeepLeaseInMemory"),
        FindBug("balancing --count 20 --scenario disk-stalls --shape plain --bug MonitorWaitsForDisk"),
        FindBug("balancing --count 20 --scenario huge-partition --shape plain --bug NoCatchUpFloor"),
        FindBug("balancing --count 20 --scenario balance-command --shape plain --bug NoHysteresis"),
        FindBug("balancing --count 20 --scenario controller-dies --shape plain --bug OwnershipInLaterBatch"),
        FindBug("balancing --count 20 --scenario late-return --shape plain --bug ReassignWithoutLeader"),
        FindBug("balancing --count 20 --scenario lost-quorum --shape plain --bug RecoveryTrustsOldIsr"),
        FindBug("balancing --count 20 --scenario lost-quorum --shape plain --bug RecoveryWithoutGaps"),
        FindBug("balancing --count 20 --scenario cancelled-drain --shape plain --bug RemoveBeforeAdd"),
        FindBug("balancing --count 20 --scenario all-disks-stall --shape plain --bug ResignWithoutEvidence"),
        FindBug("balancing --count 20 --scenario unequal-disks --shape plain --bug SpaceByBroker"),
        FindBug("balancing --count 20 --scenario throttle --shape plain --bug ThrottleCountingFollower"),
    ]),
    Step("test-bugs", "the Rust tests find their planted bugs", &[RustTests(Group::PlantedBugs)]),
    Step("bugs", "the simulation of one broker finds every planted bug", &[Simulate("bugs --count 20")]),
    Step("group-bugs", "the simulation of clusters finds every planted bug of groups", &[
        FindBug("clusters --count 40 --share-groups --shape plain --group-bug AcknowledgedUnwritten"),
        FindBug("clusters --count 40 --share-groups --shape plain --group-bug AcquiredIsFree"),
        FindBug("clusters --count 40 --share-groups --shape plain --group-bug HolesArePassed"),
        FindBug("clusters --count 40 --share-groups --shape plain --group-bug ReleaseForgetsDelivery"),
        FindBug("clusters --count 40 --streams-groups --shape plain --group-bug TargetFreesTasks"),
    ]),
    // The other bugs of `sim clusters --bug` need rare timing, and no seed is known to find them. Each has a direct
    // test in `replication` or `controller`, and a `planted_bug` test that shows that it fails with the bug.
    Step("cluster-bugs/leaders", "the simulation of clusters finds the planted bugs of leaders", &[
        FindBug("clusters --count 200 --failovers --shape plain --bug IgnoreFollowerWithoutFetch"),
        FindBug("clusters --count 200 --failovers --shape plain --bug IgnoreJoiningFollower"),
        FindBug("clusters --count 200 --failovers --shape plain --bug IgnoreLeaderSync"),
        FindBug("clusters --count 200 --failovers --shape plain --bug IgnoreLeavingFollower"),
        FindBug("clusters --count 200 --failovers --shape plain --bug IgnoreMinIsr"),
        FindBug("clusters --count 200 --failovers --shape plain --bug KeepLeadershipOverRestart"),
        FindBug("clusters --count 200 --failovers --shape plain --bug KeepPendingIsr"),
        FindBug("clusters --count 200 --failovers --shape plain --bug TrustRestoredDisk"),
    ]),
    Step("cluster-bugs/followers", "the same for the planted bugs of followers", &[
        FindBug("clusters --count 200 --failovers --shape plain --bug FetchBeforeSync"),
        FindBug("clusters --count 200 --failovers --shape plain --bug KeepEmptyEpochs"),
        FindBug("clusters --count 200 --failovers --shape plain --bug OmitLastFetchedEpoch"),
        FindBug("clusters --count 200 --shape plain --bug ServeFollowerLogEnd"),
        FindBug("clusters --count 200 --failovers --shape plain --bug SkipDivergenceCheck"),
    ]),
    Step("churn", "the live heap of three nodes while clients, groups and topics come and go", &[RustTests(Group::Churn)]),
    Step("fuzz", "half a minute for each parser of files, SASL and TLS", &[
        LongerRustTests(" fuzz::", &[("OTTLA_FUZZ_SECONDS", "30"), ("OTTLA_FUZZ_SEED", "{from}")]),
        LongerRustTests("::fuzz::", &[("OTTLA_FUZZ_SECONDS", "30"), ("OTTLA_FUZZ_SEED", "{from}")]),
    ]),
    Step("races", "a real cluster that pauses at random locks, for ten minutes", &[
        LongerRustTests("ottla races::a_cluster", &[("OTTLA_RACE_SECONDS", "600")]),
    ]),
    Step("quorum", "more seeds of the metadata quorum", &[
        LongerRustTests("quorum kraft::state_machine::tests::", &[("OTTLA_QUORUM_SEEDS", "2000"), ("OTTLA_SEED", "{from}")]),
        LongerRustTests("quorum kraft::random_faults::", &[("OTTLA_QUORUM_SEEDS", "400"), ("OTTLA_SEED", "{from}")]),
    ]),
    Step("oracle", "more histories of the controller beside Kafka's", &[
        LongerRustTests("controller tests::random_scenarios::kafka_decides", &[("OTTLA_ORACLE_SEEDS", "400")]),
    ]),
    Step("corruption", "a new sample of flipped bits and truncated files, and an eighth of all of them", &[
        LongerRustTests("storage corruption::", &[("OTTLA_DAMAGE_SEED", "{from}")]),
        LongerRustTests("storage corruption::", &[("OTTLA_DAMAGE", "{eighth}/8"), ("OTTLA_DAMAGE_SEED", "{from}")]),
    ]),
    Step("crashes/storage", "more and new crashes of the log engine", &[
        LongerRustTests("storage crash_enumeration::", &[("OTTLA_ENUMERATION", "4"), ("OTTLA_SEED", "{from}")]),
        LongerRustTests("storage compacted_transactions::", &[("OTTLA_ENUMERATION", "10")]),
    ]),
    Step("crashes/takeover", "more and new crashes of an adoption and a give-back", &[
        LongerRustTests("takeover conversion::crash_enumeration::", &[("OTTLA_ENUMERATION", "10"), ("OTTLA_SEED", "{from}")]),
    ]),
    Step("threads", "more rounds of the log engine on real threads", &[LongerRustTests("storage concurrency::", &[("OTTLA_THREADS", "100")])]),
    Step("instructions", "a request costs no more than bench/instructions.toml says", &[Instructions]),
    Step("clients/librdkafka", "librdkafka's own tests, against the release binary", &[SomeClients(Suites::Long, &["librdkafka-own"])]),
    Step("clients/own-tests", "the own tests of other clients", &[SomeClients(Suites::Long, &["kafka-python-own", "rdkafka-own", "rskafka-own"])]),
    Step("clients/frameworks", "Connect, Streams, Flink, Spark and schema registries", &[
        SomeClients(Suites::Long, &["connect-", "streams-", "flink", "spark", "schema-registry", "karapace"]),
    ]),
    Step("clients/flights", "real data through four clients", &[SomeClients(Suites::Long, &["flights"])]),
    Step("clients/load", "memory and speed under load", &[SomeClients(Suites::Long, &["churn", "events", "growth", "hostile"])]),
    Step("clients/handover", "handovers to and from Kafka, and new feature levels", &[SomeClients(Suites::Long, &["handover", "new-levels"])]),
    Step("clients/upgrade-671052f8", "the upgrade from 671052f8", &[SomeClients(Suites::Long, &["operations-upgrade_671052f8"])]),
    Step("clients/upgrade", "the upgrade from c9a428c", &[SomeClients(Suites::Long, &["operations-upgrade"])]),
    Step("clients/containers", "the chart and the Debian package without their runtimes", &[SomeClients(Suites::Long, &["containers-", "packages-debian"])]),
    Step("runtimes/docker", "the image under a Docker engine, with Compose and Testcontainers", &[
        SomeClients(Suites::Long, &["runtimes-docker", "runtimes-testcontainers"]),
    ]),
    Step("runtimes/kubernetes", "the chart on a kubelet", &[SomeClients(Suites::Long, &["runtimes-kubernetes"])]),
    Step("runtimes/systemd", "the Debian package under systemd", &[SomeClients(Suites::Long, &["runtimes-systemd"])]),
    Step("runtimes/arm64", "the portable binary for arm64 under qemu", &[SomeClients(Suites::Long, &["packages-arm64"])]),
    Step("clients/portable", "the portable binary", &[SomeClients(Suites::Long, &["packages-portable"])]),
    Step("clients/cargo", "`cargo install`", &[SomeClients(Suites::Long, &["packages-cargo"])]),
    Step("clients/takeover-releases", "takeovers from Kafka 4.0, 4.1 and 4.4", &[SomeClients(Suites::Long, &["takeover-4."])]),
    Step("clients/takeover-faults", "takeovers with security, and with killed controllers", &[
        SomeClients(Suites::Long, &["takeover-secured", "takeover-killed"]),
    ]),
    Step("clients/kerberos", "Kerberos with a real KDC, and a takeover with it", &[
        SomeClients(Suites::Long, &["operations-kerberos", "takeover-kerberos", "takeover-kerberos-4.4"]),
    ]),
    Step("clients/takeover-variants", "takeovers with empty directories, their end, and Kafka alone", &[
        SomeClients(Suites::Long, &["takeover-empty", "takeover-finish", "takeover-baseline"]),
    ]),
    Step("clients/takeover-aged-3.9", "a takeover of a cluster from ZooKeeper", &[SomeClients(Suites::Long, &["takeover-aged-3.9"])]),
    Step("clients/takeover-aged-4.4", "the same after its upgrade to Kafka 4.4", &[SomeClients(Suites::Long, &["takeover-aged-4.4"])]),
    Step("clients/takeover-others", "the other suites of takeovers", &[SomeClients(Suites::Long, &["takeover-"])]),
    Step("clients/others", "all other suites of this tier", &[SomeClients(Suites::Long, &[""])]),
    Step("operations/http", "the long variants of the HTTP API's suites", &[SomeClients(Suites::FullOperations, &["operations-http"])]),
    Step("operations/others", "the long variants of the other operations", &[SomeClients(Suites::FullOperations, &[""])]),
];

/// Each Rust test is in one group, and one step runs each group.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Group {
    Unit,
    Exhaustive,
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
    ("controller tests::random_scenarios::kafka_decides", Group::Oracle),
    ("_oracle::", Group::Oracle),
    ("quorum kafka::", Group::Oracle),
    ("storage dump_log_segments::", Group::Oracle),
    ("storage kafka_", Group::Oracle),
    ("planted_bug", Group::PlantedBugs),
    ("storage crash_enumeration::every_sequence_", Group::Exhaustive),
    ("storage corruption::any_flipped_bit", Group::Exhaustive),
    ("protocol malformed_input::memory_is_bounded", Group::Exhaustive),
    ("the_same_trace", Group::Exhaustive),
    ("node memory_under_churn::", Group::Churn),
    ("after_ten_thousand_commits", Group::TableUpkeep),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exactly_one_step_runs_each_group_and_each_tier_of_suites() {
        let actions = || [TEST, CI, LONG].into_iter().flatten().flat_map(|step| step.2);
        for group in GROUPS.iter().map(|(_, group)| *group).chain([Group::Unit]) {
            let runs = actions().filter(|action| matches!(action, RustTests(run) if *run == group));
            assert_eq!(runs.count(), 1, "{group:?}");
        }
        for tier in [Tier::Test, Tier::Ci] {
            let wanted = format!("--broker ottla --tier {}", tier.name());
            let runs = actions().filter(|action| matches!(action, Clients(arguments) if *arguments == wanted));
            assert_eq!(runs.count(), 1, "{wanted}");
        }
    }

    #[test]
    fn each_long_suite_is_in_exactly_one_part_and_no_part_is_empty() {
        let mut all = python_steps::suites(&crate::root()).unwrap();
        all.push(("long".to_owned(), "a-new-suite".to_owned()));
        let mut run = Vec::new();
        for action in LONG.iter().flat_map(|step| step.2) {
            let SomeClients(suites, prefixes) = action else { continue };
            let part = suites.of_part(prefixes, &all);
            assert!(!part.is_empty(), "{prefixes:?}");
            run.extend(part.into_iter().filter(|_| *suites == Suites::Long));
        }
        let mut listed: Vec<&str> = all.iter().filter(|(tier, _)| tier == "long").map(|(_, name)| &name[..]).collect();
        run.sort_unstable();
        listed.sort_unstable();
        assert_eq!(run, listed);
    }
}
