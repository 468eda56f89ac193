//! `ottla cluster balance` evens out replicas, leaderships and disk use, and repairs the spread over racks.
use clap::Args;
use client::admin::balancing;
use client::admin::operation_progress::{self, BALANCE_REASONS};
use env::Env;
use private_api::admin_messages::{Operation, Preview, Status};

use crate::command_error::{Exit, Failure};
use crate::operation::{self, Plan, PlanArgs, ProgressBar, Waiter};
use crate::standard_streams::Console;
use crate::table_output::size;

const BALANCED: &str = "the cluster is balanced";
const NOTHING_HELPS: &str = "no further move is possible now that improves the balance";

#[derive(Args, Debug)]
pub struct Balance {
    /// Start the job and return; the same command waits for it
    #[arg(long, conflicts_with = "cancel")]
    no_wait: bool,

    /// Stop the job and its moves; replicas that have moved stay where they are
    #[arg(long)]
    cancel: bool,

    #[command(flatten)]
    plan: PlanArgs,
}

impl Balance {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.plan.connect.session(&env, console)?;
        if self.cancel {
            let action = "cancel the balancing job".to_owned();
            if self.plan.run_at_once(&Operation::CancelBalance, action, &session, &env, console).await? {
                console.say("no balancing job runs now");
            }
            return Ok(());
        }

        let status = balancing::status(&session).await?;
        let is_under_way = status.is_balancing;
        let preview = || balancing::preview(&session, &Operation::Balance { bytes_max: None });
        let verdict = if is_under_way { Ok(rest_of_job(status)) } else { operation::settled(&env, preview).await? };
        let mut plan = Plan::new("balance the cluster".to_owned(), verdict);
        let Preview { move_count, bytes, .. } = plan.preview;
        let bytes_max = balancing::bytes_allowed(&plan.preview);
        let is_blocked = !plan.preview.blocked.is_empty();
        let starts = !is_under_way && move_count > 0;
        if starts && bytes > 0 {
            plan.steps.push(format!("The job ends when the cluster is balanced, or has copied {}.", size(bytes_max)));
        }
        if !self.plan.approve(&plan, starts.then_some("balance the cluster?"), &env, console).await? {
            return Ok(());
        }
        if starts {
            operation::start(&session, &Operation::Balance { bytes_max: Some(bytes_max) }, &env).await?;
        } else if is_under_way {
            console.say("a balancing job has been started before; no second one is started");
        } else {
            let is_held_back = is_blocked || !plan.preview.warnings.is_empty();
            console.say(if is_held_back { NOTHING_HELPS } else { BALANCED });
            return Ok(());
        }

        let advice = Waiter::resume_or_cancel("the balancing job", "ottla cluster balance");
        if self.no_wait {
            console.say(&advice);
            return Ok(());
        }
        let (mut waiter, bar) =
            (Waiter::new(advice, &session, &env, console), ProgressBar::new("move", move_count, bytes));
        let ended = waiter.until_done(Some(bar), console, || operation_progress::of_balance(&session)).await;
        ended.map_err(|failure| match failure.exit {
            Exit::Unfinished => failure.remedy("`ottla cluster balance` shows what is left, and starts another job"),
            _ => failure,
        })?;
        console.say(if is_blocked { NOTHING_HELPS } else { BALANCED });
        Ok(())
    }
}

/// Describes what is left of the running job. Only the moves that are under way are listed.
fn rest_of_job(status: Status) -> Preview {
    let (move_count, bytes) = operation_progress::remaining(&status, &BALANCE_REASONS);
    let moves = status.moving.into_iter().map(|it| it.planned).filter(|it| BALANCE_REASONS.contains(&it.reason));
    let blocked = status.blocked.into_iter().filter(|it| BALANCE_REASONS.contains(&it.reason));
    Preview { moves: moves.collect(), move_count, bytes, blocked: blocked.collect(), ..Default::default() }
}
