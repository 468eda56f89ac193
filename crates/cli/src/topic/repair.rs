//! `ottla topic repair` shows the damaged records of a topic and the state of their repair, and gives up those that no
//! replica has.
use clap::Args;
use client::admin::node_health::FaultyReplicaRange;
use client::admin::topic_repair::{GiveUpOutcome, TopicRepair};
use env::Env;
use metadata::TRANSACTION_STATE_TOPIC;

use crate::command_error::{Exit, Failure};
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, counted};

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

    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

const REFUSED: &str = "nothing was given up";

impl Repair {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let repair =
            TopicRepair { session: &session, topic: self.topic, partitions: self.partition, is_forced: self.force };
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
        let lost = repair.lost(&damage);
        if lost.is_empty() {
            return Err(refusal(first));
        }

        let offsets = announce(&lost, self.force, console);
        if !self.yes && !console.input_is_terminal {
            return Err(Failure::usage(REFUSED).remedy("without a terminal, --yes confirms the loss"));
        }
        console.confirm(&env, self.yes, &format!("give up {offsets} permanently?"), REFUSED).await?;
        match repair.give_up(&lost).await? {
            GiveUpOutcome::Done => {
                let verb = if self.force { "copied or gave up" } else { "gave up" };
                console.say(&format!("{verb} {offsets}"));
                Ok(())
            }
            GiveUpOutcome::Refused(range) => Err(refusal(&range)),
            GiveUpOutcome::Unfinished(range) => Err(Failure::unfinished(format!("the time is up. {range}"))
                .remedy("a segment that is being written is finished; run the command again with a longer --timeout")),
        }
    }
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
    console.say(
        "warning: a transaction whose marker was lost in a damaged journal gets the outcome of its producer's next marker, \
         which may be the wrong one. Without another it stays open, and `ottla transaction list --hanging` names it",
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
