//! `ottla topic repair` shows the damaged records of a topic and the state of their repair, and gives up those that no
//! replica has.
use std::collections::{BTreeMap, BTreeSet};

use clap::Args;
use client::ErrorKind;
use client::admin::node_health::FaultyReplicaRange;
use client::admin::topic_repair::{GiveUpOutcome, TopicDamage, TopicRepair};
use client::admin::{discards, transactions_in_doubt};
use env::Env;
use env::collections::Collect;
use metadata::TRANSACTION_STATE_TOPIC;
use private_api::health::RepairState;
use private_api::repair::{TransactionInDoubt, TransactionPlace};

use crate::command_error::{Exit, Failure};
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, counted, printable};

#[derive(Args, Debug)]
pub struct Repair {
    /// Topic to show
    #[arg(add = crate::completions::topics())]
    topic: String,

    /// Only these partitions, separated by commas
    #[arg(short, long, value_delimiter = ',')]
    partition: Vec<i32>,

    /// Give up the records that no replica and no bucket has, so that consumers go on; asks for confirmation
    #[arg(long)]
    give_up: bool,

    /// Let a leader take a copy that may bring deleted keys back, and give up records whose copies do not fit at all
    #[arg(long, requires = "give_up")]
    force: bool,

    /// Confirm that no standby has the records, if the brokers have the file of a cluster link
    #[arg(long, requires = "give_up")]
    no_standby: bool,

    /// Commit these transactions in doubt, which an earlier --give-up has listed; separated by commas
    #[arg(long, requires = "give_up", value_delimiter = ',', value_name = "PARTITION:OFFSET")]
    commit: Vec<TransactionPlace>,

    /// Abort these transactions in doubt
    #[arg(long, requires = "give_up", value_delimiter = ',', value_name = "PARTITION:OFFSET")]
    abort: Vec<TransactionPlace>,

    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

struct GiveUp<'a> {
    env: Env,
    repair: TopicRepair<'a>,
    /// It has at least one range.
    damage: TopicDamage,
    is_confirmed: bool,
}

const REFUSED: &str = "nothing was given up";

impl Repair {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let outcomes = self.outcomes()?;
        let session = self.connect.session(&env, console)?;
        let (topic, partitions) = (self.topic, self.partition);
        let repair = TopicRepair {
            session: &session,
            topic,
            partitions,
            is_forced: self.force,
            has_no_standby: self.no_standby,
            outcomes,
        };
        let damage = if self.give_up { repair.describe_settled().await? } else { repair.describe().await? };
        Table::of(&["TOPIC", "PARTITION", "BROKER", "START", "END", "REPAIR", "DETAIL"], &damage.ranges)
            .print(self.output, console)?;
        console.flush()?;
        for broker in &damage.unknown_brokers {
            console.say(&format!("warning: broker {broker} has not said whether its replicas are damaged"));
        }

        let Some(first) = damage.ranges.first() else {
            console.say("no damaged records are known");
            return Ok(());
        };
        if !self.give_up {
            return Err(Failure { exit: Exit::Unhealthy, ..Failure::new(first.to_string()) });
        }
        GiveUp { env, repair, damage, is_confirmed: self.yes }.run(console).await
    }

    fn outcomes(&self) -> Result<BTreeMap<TransactionPlace, bool>, Failure> {
        if let Some(place) = self.commit.iter().find(|place| self.abort.contains(place)) {
            return Err(Failure::usage(format!("transaction {place} is named by both --commit and --abort")));
        }

        let mut outcomes = BTreeMap::new();
        outcomes.extend(self.commit.iter().map(|place| (*place, true)));
        outcomes.extend(self.abort.iter().map(|place| (*place, false)));
        Ok(outcomes)
    }
}

impl GiveUp<'_> {
    /// Has one replica of each partition give up its ranges. If replicas differ, and one has too few offsets for its
    /// markers, the next one is tried.
    async fn run(&self, console: &mut Console) -> Result<(), Failure> {
        let Self { repair, damage, .. } = self;
        let mut passed_over = BTreeSet::new();
        let mut lost = repair.lost(damage, &passed_over);
        if lost.is_empty() {
            return Err(self.with_force_hint(refusal(&damage.ranges[0])));
        }

        while let Some(in_doubt) = self.confirm_and_wait(&lost, console).await? {
            let stopped = in_doubt.iter().map(|it| it.place.partition).collect_set();
            let tried = lost.iter().map(|it| (it.range.partition, it.broker));
            passed_over.extend(tried.filter(|(partition, _)| stopped.contains(partition)));
            lost = repair.lost(damage, &passed_over);

            let has_other_replica = |partition: &i32| {
                damage.has_outcome_conflict(*partition) && lost.iter().any(|it| it.range.partition == *partition)
            };
            let lacks_offsets = in_doubt.iter().all(|it| it.stated_commit.is_some());
            if !lacks_offsets || !stopped.iter().all(has_other_replica) {
                let failure = doubt_failure(&in_doubt);
                show_doubts(repair, in_doubt, console).await;
                return Err(if lacks_offsets { self.with_force_hint(failure) } else { failure });
            }
            console.say("that replica has too few lost offsets for its markers, so another one is tried");
        }
        Ok(())
    }

    /// Returns the transactions in doubt, if they have stopped a broker.
    async fn confirm_and_wait(
        &self,
        lost: &[FaultyReplicaRange],
        console: &mut Console,
    ) -> Result<Option<Vec<TransactionInDoubt>>, Failure> {
        let Self { env, repair, damage, is_confirmed } = self;
        Box::pin(self.check_discards(lost, console)).await?;
        let offsets = announce(lost, repair.is_forced, console);
        show_doubts(repair, with_stated_outcomes(repair, damage, console), console).await;
        if !is_confirmed && !console.input_is_terminal {
            return Err(Failure::usage(REFUSED).remedy("without a terminal, --yes confirms the loss"));
        }
        console.confirm(env, *is_confirmed, &format!("give up {offsets} permanently?"), REFUSED).await?;

        match repair.give_up(lost).await? {
            GiveUpOutcome::Done => {
                let verb = if repair.is_forced { "copied or gave up" } else { "gave up" };
                console.say(&format!("{verb} {offsets}"));
                Ok(None)
            }
            GiveUpOutcome::InDoubt(in_doubt) => Ok(Some(in_doubt)),
            GiveUpOutcome::Refused(range) => Err(refusal(&range)),
            GiveUpOutcome::Unfinished(range) => {
                let needs_copy = |it: &FaultyReplicaRange| {
                    it.range.partition == range.range.partition && it.range.repair == Some(RepairState::NeedsCopy)
                };
                let remedy = if !repair.is_forced && damage.ranges.iter().any(needs_copy) {
                    "a segment that also has a needs-copy range is written only with --force; docs/repair.md says what to \
                     save first. Otherwise run the command again with a longer --timeout"
                } else {
                    "a segment that is being written is finished; run the command again with a longer --timeout"
                };
                Err(self.with_force_hint(Failure::unfinished(format!("the time is up. {range}")).remedy(remedy)))
            }
        }
    }

    /// A broker takes no records from the bucket's discards, which may be of another history. So the operator must decide.
    async fn check_discards(&self, lost: &[FaultyReplicaRange], console: &mut Console) -> Result<(), Failure> {
        let TopicRepair { session, topic, is_forced, .. } = &self.repair;
        let found = match discards::describe(session, Some(topic), None).await {
            // The cluster has no bucket.
            Err(error) if error.kind == ErrorKind::InvalidArgument => return Ok(()),
            found => found.unwrap_or_default(),
        };

        for FaultyReplicaRange { range, .. } in lost {
            let name = format!("{topic}-{}", range.partition);
            let known = found.partitions.iter().find(|it| it.partition == range.partition && it.obstacle.is_none());
            let Some(known) = known else {
                console.warn_once(format!("It is unknown whether the bucket has discarded records of {name}."));
                continue;
            };

            let end = range.end.unwrap_or(i64::MAX);
            if !is_forced && known.discarded_offsets.iter().any(|it| it.start < end && range.start < it.end) {
                let what = format!(
                    "{REFUSED}, since the bucket has discarded records of {name} within the lost range at offset {}",
                    range.start
                );
                let remedy = format!(
                    "save them with `ottla topic restore {topic} --discarded-only --as NAME`, if necessary with --since, and \
                     then add `--partition {} --force`, which also gives up that partition's needs-copy ranges",
                    range.partition
                );
                return Err(Failure { exit: Exit::NotNow, ..Failure::new(what) }.remedy(remedy));
            }
        }
        Ok(())
    }

    /// Names the way out if no replica can go on without giving up records that another one has.
    fn with_force_hint(&self, failure: Failure) -> Failure {
        match self.damage.partition_with_refused_records().filter(|_| !self.repair.is_forced) {
            Some(partition) => failure.remedy(format!(
                "a replica refuses the records of another. If repeating the command changes nothing, add `--partition \
                 {partition} --force`, which lets it give those up. The other replica then keeps its log as a stray"
            )),
            None => failure,
        }
    }
}

/// The transactions that the flags name. An earlier run may have settled some, and a broker forgets them when it restarts.
fn with_stated_outcomes(
    repair: &TopicRepair<'_>,
    damage: &TopicDamage,
    console: &mut Console,
) -> Vec<TransactionInDoubt> {
    let mut stated = Vec::new();
    for (place, commits) in &repair.outcomes {
        match damage.ranges.iter().flat_map(|it| &it.range.in_doubt).find(|it| it.place == *place) {
            Some(transaction) => stated.push(transaction.clone()),
            None => console.say(&format!(
                "warning: no broker lists transaction {place}, which is {} only if it turns out to be in doubt",
                if *commits { "committed" } else { "aborted" }
            )),
        }
    }
    stated
}

async fn show_doubts(repair: &TopicRepair<'_>, in_doubt: Vec<TransactionInDoubt>, console: &mut Console) {
    for doubt in transactions_in_doubt::describe(repair.session, &repair.topic, in_doubt).await {
        let effect = match repair.outcomes.get(&doubt.transaction.place) {
            Some(true) => " With --commit, read_committed consumers get these records.",
            Some(false) => {
                " With --abort, read_committed consumers never get these records, and compaction removes them."
            }
            None => "",
        };
        console.say(&printable(&format!("{doubt}{effect}")));
    }
}

fn doubt_failure(in_doubt: &[TransactionInDoubt]) -> Failure {
    let unstated = in_doubt.iter().filter(|it| it.stated_commit.is_none());
    let unstated: Vec<String> = unstated.map(|it| it.place).collect_set().iter().map(ToString::to_string).collect();
    let (cause, remedy) = if unstated.is_empty() {
        let remedy = "repeat the command once the partition's other ranges are repaired or lost. Change an outcome only if \
                      you know that it is wrong";
        ("the stated outcomes need more markers than were lost", remedy.to_owned())
    } else {
        let remedy = format!(
            "repeat the command, and add each of {} after --commit or --abort. docs/repair.md#transactions-in-doubt says \
             how to find an outcome",
            unstated.join(",")
        );
        ("their outcomes are in doubt", remedy)
    };
    let what = format!(
        "nothing is given up in the segments with these transactions, since {cause}. Other lost ranges may have been given up"
    );
    Failure::usage(what).remedy(remedy)
}

/// Says what will be lost, and returns how much that is.
fn announce(lost: &[FaultyReplicaRange], is_forced: bool, console: &mut Console) -> String {
    let mut total = 0;
    for FaultyReplicaRange { range, .. } in lost {
        let end = range.end.unwrap_or(range.start);
        total += end.abs_diff(range.start);
        let name = format!("{}-{}", range.topic, range.partition);
        let verb = if is_forced { "may lose" } else { "loses" };
        console.say(&format!("{name} {verb} the records from offset {} to {}", range.start, end - 1));
    }

    console.say(
        "warning: transactions may lose some of their records, and in a compacted topic older values and deleted keys \
         may come back. Your backups, set-aside/ and some stray logs were not searched",
    );
    if lost.iter().any(|it| it.range.topic == TRANSACTION_STATE_TOPIC) {
        console.say(
            "warning: the coordinator may forget open transactions, which then hold back read_committed consumers. \
             Look for them afterwards with `ottla transaction list --hanging`",
        );
    }
    if is_forced {
        console.say(
            "warning: the ranges marked needs-copy still exist elsewhere. A copy that is only compacted differently \
             is taken; save any other first with `ottla log dump`",
        );
    }
    counted(total, "offset")
}

fn refusal(range: &FaultyReplicaRange) -> Failure {
    let what = format!("records that may still be recovered are not given up. {range}");
    Failure { exit: Exit::NotNow, ..Failure::new(what) }
}
