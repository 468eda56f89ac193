//! Prints the plan of an operation: what moves where, how many bytes, and what is at risk.
use std::collections::BTreeMap;

use client::admin::balancing::{Refusal, Verdict};
use private_api::admin_messages::{Preview, Remaining};
use private_api::moves::{Blocked, Move, Reason};
use serde::Serialize;
use serde_json::json;

use crate::command_error::Failure;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, counted, size, to_json};

/// The table shows this many moves. JSON has all that the controller has listed.
const SHOWN_MAX: usize = 10;

pub struct Plan {
    /// What the command does, as in "drain broker 3".
    action: String,
    /// What follows the action in the first line.
    pub summary: String,
    pub preview: Preview,
    /// What happens besides the moves, in sentences.
    pub steps: Vec<String>,
    pub refusal: Option<Refusal>,
    /// Whether the moves are those that stop, so that no broker gains or loses anything.
    is_cancellation: bool,
}

/// What the listed moves mean for one broker. Leaders are preferred leaders.
#[derive(Default, Serialize)]
struct BrokerChange {
    id: i32,
    replicas_in: u64,
    replicas_out: u64,
    bytes_in: u64,
    bytes_out: u64,
    leaders_in: u64,
    leaders_out: u64,
}

impl Plan {
    pub fn new(action: String, verdict: Verdict) -> Plan {
        let (preview, refusal) = match verdict {
            Ok(preview) => (preview, None),
            Err(refusal) => (Preview::default(), Some(refusal)),
        };
        let summary = match preview.move_count {
            0 => "nothing moves".to_owned(),
            count => format!("{}, {} to copy", counted(count, "move"), size(preview.bytes)),
        };
        Plan { action, summary, preview, steps: Vec::new(), refusal, is_cancellation: false }
    }

    /// Builds a plan whose moves are those that stop.
    pub fn of_cancellation(action: String, verdict: Verdict) -> Plan {
        let mut plan = Plan { is_cancellation: true, ..Plan::new(action, verdict) };
        plan.summary = match plan.preview.move_count {
            0 => "no move starts or stops".to_owned(),
            count => format!("{} to stop; each partition keeps its old replicas", counted(count, "move")),
        };
        plan
    }

    /// Prints the plan, and fails if it is refused.
    pub fn print(&self, output: Output, console: &mut Console) -> Result<(), Failure> {
        let Preview { moves, move_count, bytes, blocked, warnings, .. } = &self.preview;
        let printed = match output {
            Output::Json => {
                let refusals = self.refusal.as_ref().map_or(&[][..], |refusal| &refusal.reasons);
                let json = json!({
                    "action": self.action, "moves": moves, "move_count": move_count, "bytes": bytes,
                    "brokers": broker_changes(moves), "steps": self.steps, "blocked": blocked, "warnings": warnings,
                    "refusals": refusals,
                });
                console.print(&json.to_string())
            }
            Output::Table if self.refusal.is_some() => Ok(()),
            Output::Table => self.print_tables(console),
        };
        let printed = printed.and_then(|()| console.flush());
        if let Some(refusal) = &self.refusal {
            return Err(refusal.clone().into());
        }
        // A closed pipe is no error elsewhere, but here the exit code 0 would say that the operation is done.
        printed.map_err(|failure| Failure::new(format!("{}, so nothing was changed", failure.what)))
    }

    /// Sums the plan up on stderr, for a command that lists its moves on stdout itself.
    pub fn say(&self, console: &mut Console) {
        console.say(&format!("{}: {}", self.action, self.summary));
        for BrokerChange { id, replicas_in, replicas_out, bytes_in, .. } in broker_changes(&self.preview.moves) {
            if replicas_in > 0 {
                console.say(&format!("broker {id} gets {}, {}", counted(replicas_in, "replica"), size(bytes_in)));
            }
            if replicas_out > 0 {
                console.say(&format!("broker {id} deletes {}", counted(replicas_out, "replica")));
            }
        }
        self.preview.warnings.iter().for_each(|warning| console.say(&format!("warning: {warning}")));
    }

    fn print_tables(&self, console: &mut Console) -> Result<(), Failure> {
        let Preview { moves, move_count, blocked, warnings, .. } = &self.preview;
        console.print(&format!("{}: {}", self.action, self.summary))?;
        if !moves.is_empty() && !self.is_cancellation {
            console.print("")?;
            let columns =
                &["BROKER=id", "REPLICAS_IN", "REPLICAS_OUT", "BYTES_IN", "BYTES_OUT", "LEADERS_IN", "LEADERS_OUT"];
            Table::of(columns, broker_changes(moves)).with_sizes().print(Output::Table, console)?;
            if (moves.len() as u64) < *move_count {
                console.print(&format!("These are the sums of the first {} moves.", moves.len()))?;
            }
        }
        if !moves.is_empty() {
            console.print("")?;
            let columns = &["TOPIC", "PARTITION", "OLD=old_replicas", "NEW=new_replicas", "BYTES", "REASON"];
            Table::of(columns, moves.iter().take(SHOWN_MAX)).with_sizes().print(Output::Table, console)?;
            if let hidden @ 1.. = move_count.saturating_sub(moves.len().min(SHOWN_MAX) as u64) {
                console.print(&format!("… and {hidden} more; see -o json"))?;
            }
        }
        let steps = self.steps.iter().map(|step| format!("then: {step}"));
        let blocked = blocked.iter().map(|blocked| format!("blocked: {}", blocked.message));
        let notes: Vec<String> =
            steps.chain(blocked).chain(warnings.iter().map(|it| format!("warning: {it}"))).collect();
        if !notes.is_empty() {
            console.print(&format!("\n{}", notes.join("\n")))?;
        }
        Ok(())
    }
}

fn broker_changes(moves: &[Move]) -> Vec<BrokerChange> {
    let mut changes = BTreeMap::new();
    let mut change = |id: i32, update: &dyn Fn(&mut BrokerChange)| {
        update(changes.entry(id).or_insert_with(|| BrokerChange { id, ..Default::default() }));
    };
    for Move { old_replicas: old, new_replicas: new, bytes, .. } in moves {
        let adding = || new.iter().filter(|id| !old.contains(id));
        let replica_bytes = bytes / adding().count().max(1) as u64;
        for id in adding() {
            change(*id, &|it| (it.replicas_in, it.bytes_in) = (it.replicas_in + 1, it.bytes_in + replica_bytes));
        }
        for id in old.iter().filter(|id| !new.contains(id)) {
            change(*id, &|it| (it.replicas_out, it.bytes_out) = (it.replicas_out + 1, it.bytes_out + replica_bytes));
        }
        if let Some((from, to)) = old.first().zip(new.first()).filter(|(from, to)| from != to) {
            change(*from, &|it| it.leaders_out += 1);
            change(*to, &|it| it.leaders_in += 1);
        }
    }
    changes.into_values().collect()
}

/// Returns a line for each reason for which moves are left, and for each obstacle.
pub fn remaining_and_blocked(remaining: &[Remaining], blocked: &[Blocked]) -> Vec<String> {
    let name = |reason: Reason| to_json(reason).as_str().unwrap_or_default().to_owned();
    let left = |it: &Remaining| {
        format!("left ({}): {}, {} to copy", name(it.reason), counted(it.moves, "move"), size(it.bytes))
    };
    let blocked = blocked.iter().map(|it| format!("blocked ({}): {}", name(it.reason), it.message));
    remaining.iter().map(left).chain(blocked).collect()
}
