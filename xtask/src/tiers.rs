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
    /// All slower tests. They use the optimised builds.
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

/// A name, a description, and what the step does.
pub struct Step(pub &'static str, pub &'static str, pub &'static [Action]);

pub enum Action {
    Check(fn(&Path) -> Result<String, String>),
    Cargo(&'static str),
    /// Builds the tests, the broker and the simulator. Every action that needs them builds them too.
    Build,
    RustTests(Group),
    /// Runs once more the Rust tests whose names contain one of the words, with a variable that makes them longer.
    LongerRustTests(&'static [&'static str], (&'static str, &'static str)),
    /// Arguments of `sim`. `{seeds}`, `{clusters}`, `{from}` and `{progress}` stand for the options of `long`.
    Simulate(&'static str),
    /// Arguments of `sim` that plant a bug. At least one seed must fail.
    FindBug(&'static str),
    /// Arguments of `tests-clients/run.py`.
    Clients(&'static str),
    /// Compares the instructions of the hot paths with the agreed figures.
    Instructions,
    /// Compares the instructions of a replicated produce beside few and beside many idle partitions.
    IdleInstructions,
}

use Action::{
    Build, Cargo, Check, Clients, FindBug, IdleInstructions, Instructions, LongerRustTests, RustTests, Simulate,
};

#[rustfmt::skip]
const TEST: &[Step] = &[
    Step("format", "rustfmt changes nothing", &[Cargo("fmt --all --check")]),
    Step("tidy", "layers, banned names, and every test is in a tier", &[Check(tidy::run), Check(python_steps::check_tiers)]),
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
    Step("system", "Rust tests that need strace or mount namespaces, and a cluster that pauses at random", &[RustTests(Group::System)]),
    Step("portable", "the fallbacks of `env` for macOS pass its tests", &[
        // Other features make this a build of its own, so it is not optimised at all.
        Cargo("test --profile ci --config profile.ci.package.'*'.opt-level=0 --config profile.ci.package.env.opt-level=0 -p env --features portable --tests"),
    ]),
    Step("oracle", "Apache Kafka gives the same results", &[
        RustTests(Group::Oracle),
        Clients("--broker kafka --only ottla-commands"),
    ]),
    Step("bugs", "the tests find every planted bug", &[RustTests(Group::PlantedBugs)]),
    Step("cluster-bugs", "the simulation of clusters finds the quickest planted bugs of replication", &[
        FindBug("clusters --count 40 --failovers --bug FetchBeforeSync"),
        FindBug("clusters --count 40 --failovers --bug IgnoreFollowerWithoutFetch"),
        FindBug("clusters --count 40 --failovers --bug IgnoreLeaderSync"),
        FindBug("clusters --count 40 --failovers --bug IgnoreLeavingFollower"),
        FindBug("clusters --count 40 --failovers --bug IgnoreMinIsr"),
        FindBug("clusters --count 40 --failovers --bug SkipDivergenceCheck"),
        FindBug("clusters --count 40 --failovers --bug TruncateToHighWatermark"),
        FindBug("clusters --count 4 --failovers --idle-partitions --strikes 0 --bug LoseIdleWakeup"),
        FindBug("clusters --count 4 --failovers --idle-partitions --strikes 0 --bug LosePartitionAtSync"),
        FindBug("clusters --count 4 --failovers --idle-partitions --strikes 0 --bug TrustSilentSession"),
    ]),
    Step("simulation", "more brokers and clusters", &[
        Simulate("seeds --from 5 --count 6"),
        Simulate("clusters --from 3 --count 2 --share-groups --streams-groups"),
        Simulate("clusters --count 2 --transactions"),
        Simulate("clusters --count 2 --failovers"),
        Simulate("clusters --from 3 --count 2 --failovers --idle-partitions --strikes 5"),
        Simulate("clusters --count 1 --brokers 20 --strikes 8"),
        Simulate("operators --from 100 --count 40"),
        // In these two seeds, the controllers come back with older metadata than the brokers have.
        Simulate("operators --from 431 --count 1"),
        Simulate("operators --from 618 --count 1"),
    ]),
    Step("balancing", "clusters that grow, shrink and heal, and the quickest planted bugs of that", &[
        Simulate("balancing --count 1"),
        Simulate("operators --count 4 --moves"),
        // In this seed, the quorum is recovered while replicas move.
        Simulate("operators --from 217 --count 1 --moves"),
        FindBug("balancing --count 4 --scenario followers-die --bug CompleteBelowMinIsr"),
        FindBug("balancing --count 4 --scenario wrong-clock --bug HealByWallClock"),
        FindBug("balancing --count 4 --scenario one-way-split --bug HealInSplit"),
        FindBug("balancing --count 4 --scenario unequal-disks --bug IgnoreIncomingBytes"),
        FindBug("balancing --count 4 --scenario rolling-restarts --bug KeepLeaseInMemory"),
        FindBug("balancing --count 4 --scenario controller-dies --bug OwnershipInLaterBatch"),
        FindBug("balancing --count 4 --scenario late-return --bug ReassignWithoutLeader"),
        FindBug("balancing --count 4 --scenario cancelled-drain --bug RemoveBeforeAdd"),
    ]),
    Step("idle-partitions", "a replicated produce takes no more instructions beside 10,000 idle partitions", &[IdleInstructions]),
    Step("clients", "each client family, Kafka's recorded responses, operations", &[Clients("--broker ottla --tier ci")]),
];

#[rustfmt::skip]
const LONG: &[Step] = &[
    Step("seeds", "new seeds of one broker", &[Simulate("seeds --from {from} --count {seeds} {progress}")]),
    Step("clusters", "new seeds of clusters", &[
        Simulate("clusters --from {from} --count {clusters}"),
        Simulate("clusters --from {from} --count {clusters} --share-groups --streams-groups"),
        Simulate("clusters --from {from} --count {clusters} --transactions"),
        Simulate("clusters --from {from} --count {clusters} --failovers"),
        Simulate("clusters --from {from} --count {clusters} --failovers --idle-partitions"),
        Simulate("clusters --from {from} --count 6 --brokers 100 --strikes 16"),
    ]),
    Step("operators", "new seeds of clusters with an operator", &[
        Simulate("operators --from {from} --count {seeds}"),
        Simulate("operators --from {from} --count {clusters} --moves"),
    ]),
    Step("balancing", "new seeds of clusters that grow, shrink and heal", &[Simulate("balancing --from {from} --count 40")]),
    Step("balancing-bugs", "these scenarios find every planted bug of healing, balancing and catch-up", &[
        FindBug("balancing --count 20 --scenario steady-producers --bug BaselineDuringCatchUp"),
        FindBug("balancing --count 20 --scenario followers-die --bug CompleteBelowMinIsr"),
        FindBug("balancing --count 20 --scenario huge-partition --bug CountCatchUpAsLoad"),
        FindBug("balancing --count 20 --scenario stray-logs --bug DropStrayAtOnce"),
        FindBug("balancing --count 20 --scenario wrong-clock --bug HealByWallClock"),
        FindBug("balancing --count 20 --scenario rack-down --bug HealInRackOutage"),
        FindBug("balancing --count 20 --scenario one-way-split --bug HealInSplit"),
        FindBug("balancing --count 20 --scenario unequal-disks --bug IgnoreIncomingBytes"),
        FindBug("balancing --count 20 --scenario rolling-restarts --bug KeepLeaseInMemory"),
        FindBug("balancing --count 20 --scenario disk-stalls --bug MonitorWaitsForDisk"),
        FindBug("balancing --count 20 --scenario huge-partition --bug NoCatchUpFloor"),
        FindBug("balancing --count 20 --scenario balance-command --bug NoHysteresis"),
        FindBug("balancing --count 20 --scenario controller-dies --bug OwnershipInLaterBatch"),
        FindBug("balancing --count 20 --scenario late-return --bug ReassignWithoutLeader"),
        FindBug("balancing --count 20 --scenario lost-quorum --bug RecoveryTrustsOldIsr"),
        FindBug("balancing --count 20 --scenario lost-quorum --bug RecoveryWithoutGaps"),
        FindBug("balancing --count 20 --scenario cancelled-drain --bug RemoveBeforeAdd"),
        FindBug("balancing --count 20 --scenario all-disks-stall --bug ResignWithoutEvidence"),
        FindBug("balancing --count 20 --scenario unequal-disks --bug SpaceByBroker"),
        FindBug("balancing --count 20 --scenario throttle --bug ThrottleCountingFollower"),
    ]),
    Step("bugs", "the simulation of one broker finds every planted bug", &[Simulate("bugs --count 20")]),
    Step("group-bugs", "the simulation of clusters finds every planted bug of groups", &[
        FindBug("clusters --count 40 --share-groups --group-bug AcknowledgedUnwritten"),
        FindBug("clusters --count 40 --share-groups --group-bug AcquiredIsFree"),
        FindBug("clusters --count 40 --share-groups --group-bug HolesArePassed"),
        FindBug("clusters --count 40 --share-groups --group-bug ReleaseForgetsDelivery"),
        FindBug("clusters --count 40 --streams-groups --group-bug TargetFreesTasks"),
    ]),
    // The other bugs of `sim clusters --bug` need rare timing, and no seed is known to find them.
    Step("cluster-bugs", "the simulation of clusters finds the planted bugs of replication", &[
        FindBug("clusters --count 200 --failovers --bug FetchBeforeSync"),
        FindBug("clusters --count 200 --failovers --bug IgnoreFollowerWithoutFetch"),
        FindBug("clusters --count 200 --failovers --bug IgnoreJoiningFollower"),
        FindBug("clusters --count 200 --failovers --bug IgnoreLeaderSync"),
        FindBug("clusters --count 200 --failovers --bug IgnoreLeavingFollower"),
        FindBug("clusters --count 200 --failovers --bug IgnoreMinIsr"),
        FindBug("clusters --count 200 --failovers --bug KeepEmptyEpochs"),
        FindBug("clusters --count 200 --failovers --bug KeepLeadershipOverRestart"),
        FindBug("clusters --count 200 --failovers --bug KeepPendingIsr"),
        FindBug("clusters --count 200 --failovers --bug OmitLastFetchedEpoch"),
        FindBug("clusters --count 200 --bug ServeFollowerLogEnd"),
        FindBug("clusters --count 200 --failovers --bug SkipDivergenceCheck"),
        FindBug("clusters --count 200 --failovers --bug TruncateToHighWatermark"),
    ]),
    Step("fuzz", "half a minute for each parser of files, SASL and TLS", &[
        LongerRustTests(&[" fuzz::"], ("OTTLA_FUZZ_SECONDS", "30")),
    ]),
    Step("races", "a real cluster that pauses at random locks, for ten minutes", &[
        LongerRustTests(&["ottla races::a_cluster"], ("OTTLA_RACE_SECONDS", "600")),
    ]),
    Step("instructions", "a request costs no more than bench/instructions.toml says", &[Instructions]),
    Step("clients", "the remaining suites, against the release binary", &[Clients("--broker ottla --tier long")]),
    Step("operations", "the long variants of the operations", &[Clients("--broker ottla --only operations --full")]),
];

/// Each Rust test is in one group, and one step runs each group.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Group {
    Unit,
    System,
    Oracle,
    PlantedBugs,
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
        for tier in [Tier::Test, Tier::Ci, Tier::Long] {
            let wanted = format!("--broker ottla --tier {}", tier.name());
            let runs = actions().filter(|action| matches!(action, Clients(arguments) if *arguments == wanted));
            assert_eq!(runs.count(), 1, "{wanted}");
        }
    }
}
