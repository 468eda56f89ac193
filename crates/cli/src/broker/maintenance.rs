//! `ottla broker maintenance` takes the cluster's one lease to stop a broker, and waits until the broker's leaderships
//! have moved. Scripts rely on its exit code: 0 means that the broker may be stopped.
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use clap::Args;
use client::admin::balancing::{self, Refusal};
use client::admin::maintenance;
use client::admin::operation_progress::Progress;
use env::Env;
use private_api::admin_messages::Operation;

use crate::command_error::Failure;
use crate::operation::{Plan, PlanArgs, ProgressBar, Waiter};
use crate::standard_streams::Console;
use crate::table_output::counted;

#[derive(Args, Debug)]
pub struct Maintenance {
    /// Id of the broker, or of a node that is only a controller
    #[arg(add = crate::completions::brokers())]
    id: i32,

    /// Wait until the broker may be stopped, instead of saying no with exit code 11
    #[arg(short, long, conflicts_with_all = ["end", "dry_run"])]
    wait: bool,

    /// Accept an outage of partitions, or of a quorum, with too few replicas to survive any restart
    #[arg(long, conflicts_with = "end")]
    force: bool,

    /// Give the lease back; it ends by itself when the broker has restarted and is in all its ISRs again
    #[arg(long, visible_alias = "cancel")]
    end: bool,

    #[command(flatten)]
    plan: PlanArgs,
}

impl Maintenance {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let (session, broker, force) = (self.plan.connect.session(&env, console)?, self.id, self.force);
        maintenance::check_node_exists(&session, broker).await?;
        if self.end {
            let (operation, action) =
                (Operation::EndMaintenance { broker }, format!("end the maintenance of broker {broker}"));
            if self.plan.run_at_once(&operation, action, &session, &env, console).await? {
                console.say(&format!("broker {broker} is not in maintenance"));
            }
            return Ok(());
        }

        let operation = Operation::BeginMaintenance { broker, force };
        let question = format!("begin the maintenance of broker {broker}?");
        let advice = format!(
            "do not stop broker {broker}; the same command goes on, and `ottla broker maintenance {broker} --end` gives \
             the lease back if it was granted"
        );
        let (first_verdict, final_verdict, mut waiter) =
            (balancing::preview(&session, &operation).await?, OnceLock::new(), None);
        if self.wait && matches!(first_verdict, Err(Refusal { is_retriable: true, .. })) {
            // Nobody watches the terminal for the end of a long wait, so the question comes before it.
            let question = format!("wait until it is safe, and then {question}");
            console.confirm(&env, self.plan.yes, &question, "nothing was changed").await?;
            let observe = || async {
                match maintenance::preview(&session, broker, force).await? {
                    Err(Refusal { reasons, is_retriable: true }) => Ok(Progress::waiting(reasons)),
                    // A refusal that will not pass ends the wait too, and is printed in place of the plan.
                    verdict => {
                        final_verdict.get_or_init(|| verdict);
                        Ok(Progress::Done)
                    }
                }
            };
            waiter
                .insert(Waiter::new(advice.clone(), &session, &env, console))
                .until_done(None, console, observe)
                .await?;
        }
        let status = balancing::status(&session).await?;
        let leaders = status.brokers.iter().find(|it| it.id == broker).map_or(0, |it| it.leaders);
        let mut plan =
            Plan::new(format!("maintenance of broker {broker}"), final_verdict.into_inner().unwrap_or(first_verdict));
        plan.summary = format!("{} to hand over, nothing to copy", counted(leaders, "leadership"));
        if !self.plan.approve(&plan, waiter.is_none().then_some(&question), &env, console).await? {
            return Ok(());
        }

        let mut waiter = waiter.unwrap_or_else(|| Waiter::new(advice, &session, &env, console));
        // The controller hands the leaderships over when it grants the lease. If that takes longer, another broker may
        // fail meanwhile, so the controller judges again.
        let needs_verdict = AtomicBool::new(true);
        while needs_verdict.swap(false, Ordering::Relaxed) {
            if self.wait {
                waiter.until_done(None, console, || maintenance::take_lease(&session, broker, force)).await?;
            } else {
                balancing::run(&session, &operation).await??;
            }
            let observe = || async {
                let progress = maintenance::handover(&session, broker, force).await;
                needs_verdict.fetch_or(progress != Ok(Progress::Done), Ordering::Relaxed);
                progress
            };
            waiter.until_done(Some(ProgressBar::new("leadership", leaders, 0)), console, observe).await?;
        }
        console.say(&format!("broker {broker} may be stopped now; its maintenance ends when it is back and in sync"));
        Ok(())
    }
}
