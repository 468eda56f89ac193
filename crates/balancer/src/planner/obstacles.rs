//! Why replicas cannot move, counted by goal and broker, and put into sentences with a remedy.

use std::collections::BTreeMap;

use super::draft::Draft;
use crate::plan::{Blocked, Cause, Reason};

/// From `TooFewBrokers` on, a later obstacle means that a broker came closer to taking the replica.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Obstacle {
    NoLeader,
    Cancelled,
    Pinned,
    /// Balancing leaves a partition alone until all its replicas are in sync.
    UnderReplicated,
    /// A directory is too full, and holds no replica that could leave.
    OtherFiles,
    TooFewBrokers,
    TooFewRacks,
    FailedTargets,
    ReplicaLimit,
    NoSpace,
    /// The replica fits in a later round, so this is not reported.
    DirectoryBusy,
}

#[derive(Default)]
pub struct Obstacles {
    partitions: BTreeMap<(Reason, usize, Obstacle), u64>,
    /// For each broker, how many of its lost replicas are rebuilt at the cost of a rack.
    racks_given_up: BTreeMap<usize, u64>,
}

impl Obstacles {
    pub fn add(&mut self, reason: Reason, broker: usize, obstacle: Obstacle, partitions: u64) {
        *self.partitions.entry((reason, broker, obstacle)).or_default() += partitions;
    }

    pub fn give_up_rack(&mut self, broker: usize) {
        *self.racks_given_up.entry(broker).or_default() += 1;
    }

    pub fn blocked(&self, draft: &Draft) -> Vec<Blocked> {
        let mut entries: Vec<Blocked> = Vec::new();
        for (&(reason, broker, obstacle), &partitions) in &self.partitions {
            let Some((cause, explanation)) = explain(draft, reason, broker, obstacle) else { continue };
            let broker = draft.brokers[broker].id;
            let message = format!("{}: {explanation}", what_fails(reason, broker, partitions));
            match entries
                .iter_mut()
                .rev()
                .take_while(|entry| (entry.reason, entry.broker) == (reason, Some(broker)))
                .find(|entry| entry.cause == cause)
            {
                Some(entry) => {
                    entry.partitions += partitions;
                    entry.message = format!("{} {message}", entry.message);
                }
                None => entries.push(Blocked { reason, broker: Some(broker), cause, partitions, message }),
            }
        }
        entries
    }

    pub fn warnings(&self, draft: &Draft) -> Vec<String> {
        let warning = |(&broker, &count): (&usize, &u64)| {
            format!(
                "Healing broker {} leaves {} in fewer racks, because no broker in {} can take the replicas. Start \
                 or add a broker there; `ottla cluster health` then says what is left to do.",
                draft.brokers[broker].id,
                counted(count, "partition"),
                wanted_rack(draft, broker),
            )
        };
        let cut_short = "The search for moves has reached its limit, so the cluster may stay uneven. Run `ottla \
                         cluster balance` again once these moves have ended.";
        self.racks_given_up.iter().map(warning).chain(draft.is_out_of_steps().then(|| cut_short.into())).collect()
    }
}

pub fn counted(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

fn wanted_rack(draft: &Draft, broker: usize) -> String {
    draft.brokers[broker].rack.map_or("a further rack".into(), |(_, name)| format!("rack {name} or in a further rack"))
}

fn what_fails(reason: Reason, broker: i32, partitions: u64) -> String {
    let replicas = counted(partitions, "replica");
    match reason {
        Reason::Heal => format!("{replicas} of broker {broker} cannot be rebuilt"),
        Reason::Drain | Reason::Requested => format!("{replicas} cannot leave broker {broker}"),
        Reason::RelieveDisk if partitions == 0 => format!("A log directory of broker {broker} stays too full"),
        Reason::RelieveDisk => format!("{replicas} cannot leave a full log directory of broker {broker}"),
        Reason::RepairRacks => format!("{replicas} of broker {broker} cannot move to a further rack"),
        Reason::Balance | Reason::BalanceLeaders => {
            format!("The load of broker {broker} stays uneven, since {replicas} cannot move")
        }
    }
}

fn explain(draft: &Draft, reason: Reason, broker: usize, obstacle: Obstacle) -> Option<(Cause, String)> {
    let (cause, text) = match obstacle {
        Obstacle::DirectoryBusy => return None,
        Obstacle::NoLeader => (
            Cause::NoLeader,
            "a partition without a leader cannot be copied. Start a broker that has its data; `ottla cluster health` \
             names the other ways to a leader."
                .into(),
        ),
        Obstacle::Cancelled => (
            Cause::Cancelled,
            "a partition is left alone for an hour after its move was cancelled. Wait, run the command again, or \
             use `ottla broker remove` for a dead broker."
                .into(),
        ),
        Obstacle::Pinned => (
            Cause::Pinned,
            "replicas that were assigned explicitly move only to heal or to drain. Move or unpin them with `ottla \
             partition move`."
                .into(),
        ),
        Obstacle::UnderReplicated => (
            Cause::Waiting,
            "an under-replicated partition moves only once it has a full ISR again. `ottla cluster health` names the \
             replicas that are missing."
                .into(),
        ),
        Obstacle::OtherFiles => {
            (Cause::NoSpace, "other files than its replicas fill the disk. Delete them, or enlarge the disk.".into())
        }
        Obstacle::TooFewBrokers => (
            Cause::NoTarget,
            format!(
                "only {} can get replicas, which is too few. Add a broker, bring one back that is down or cordoned, \
                 or lower the replication factor.",
                counted(draft.targets_by_load.len() as u64, "broker"),
            ),
        ),
        Obstacle::TooFewRacks => (
            Cause::NoTarget,
            format!(
                "each possible target would leave the partition in too few racks. Add a broker in {}, or choose a \
                 target with `ottla partition move`.",
                wanted_rack(draft, broker),
            ),
        ),
        Obstacle::FailedTargets => (
            Cause::NoTarget,
            "a move to each possible target has failed recently. Check the logs of those brokers; the move is tried \
             again later."
                .into(),
        ),
        Obstacle::ReplicaLimit => (
            Cause::NoSpace,
            "each possible target has as many replicas as it can hold. Add a broker, delete topics, or restart a \
             broker with more memory or a higher ottla.replicas.max."
                .into(),
        ),
        Obstacle::NoSpace => (
            Cause::NoSpace,
            format!(
                "the log directory of each possible target would be more than {} % full. Add a broker or a disk, \
                 delete data, or raise ottla.balance.disk.percent.max.",
                draft.percent_max(reason),
            ),
        ),
    };
    Some((cause, text))
}
