//! `ottla broker drain` moves all replicas off brokers. `ottla broker remove` does the same, and then takes the brokers
//! out of the metadata quorum and of the cluster.
use clap::Args;
use client::Session;
use client::admin::operation_progress::{self, Progress};
use client::admin::{balancing, broker_removal};
use env::Env;
use env::collections::ColdSort;
use private_api::admin_messages::{BrokerStatus, Operation};

use crate::command_error::Failure;
use crate::operation::{self, Plan, PlanArgs, ProgressBar, Waiter};
use crate::standard_streams::Console;
use crate::table_output::listed;

#[derive(Args, Debug)]
pub struct Drain {
    /// Ids of the brokers
    #[arg(required = true, value_name = "ID", value_delimiter = ',', add = crate::completions::brokers())]
    ids: Vec<i32>,

    /// Start even if some replicas have nowhere to go yet; they stay until they have
    #[arg(long, conflicts_with = "cancel")]
    force: bool,

    /// Do what needs no waiting, and return; the same command goes on from there
    #[arg(long, conflicts_with = "cancel")]
    no_wait: bool,

    /// Stop the moves, and let the brokers have replicas again; replicas that have moved stay where they are
    #[arg(long)]
    cancel: bool,

    #[command(flatten)]
    plan: PlanArgs,
}

impl Drain {
    pub async fn run(mut self, remove: bool, env: Env, console: &mut Console) -> Result<(), Failure> {
        self.ids.cold_sort();
        self.ids.dedup();
        let session = self.plan.connect.session(&env, console)?;
        let status = balancing::status(&session).await?;
        operation_progress::check_drainable(&session, &status, &self.ids).await?;
        let brokers: Vec<&BrokerStatus> = status.brokers.iter().filter(|it| self.ids.contains(&it.id)).collect();
        let (verb, noun) = if remove { ("remove", "removal") } else { ("drain", "drain") };
        let (names, what) = (self.names(), format!("the {noun} of {}", self.names()));
        if self.cancel {
            let operation = Operation::CancelDrain { brokers: self.ids.clone() };
            if self.plan.run_at_once(&operation, format!("cancel {what}"), &session, &env, console).await? {
                console.say(&format!("{names} may get replicas; `ottla cluster balance` evens the brokers out"));
            }
            return Ok(());
        }

        let is_under_way = brokers.len() == self.ids.len()
            && brokers.iter().all(|broker| broker.is_removing || broker.is_draining && !remove);
        let operation = Operation::Drain { brokers: self.ids.clone(), remove, force: self.force };
        let mut verdict = operation::settled(&env, || balancing::preview(&session, &operation)).await?;
        if let Ok(preview) = &mut verdict {
            balancing::add_moves_under_way(preview, &status, |it| {
                self.ids.iter().any(|id| it.old_replicas.contains(id) && !it.new_replicas.contains(id))
            });
        }
        let mut plan = Plan::new(format!("{verb} {names}"), verdict);
        let voters = broker_removal::leaving_voters(&status, &self.ids);
        if remove {
            self.plan_removal(&session, &brokers, &voters, is_under_way, &mut plan).await?;
        }
        let question = (!is_under_way).then(|| format!("{verb} {names}?"));
        if !self.plan.approve(&plan, question.as_deref(), &env, console).await? {
            return Ok(());
        }
        if is_under_way {
            console.say(&format!("{what} has been started before"));
        }
        // Repeating the operation also resumes the partitions whose moves somebody has cancelled.
        operation::start(&session, &operation, &env).await?;

        let advice = Waiter::resume_or_cancel(&what, &format!("ottla broker {verb} {}", listed(&self.ids)));
        if self.no_wait {
            return self.do_what_needs_no_waiting(remove, &advice, &session, console).await;
        }
        let mut waiter = Waiter::new(advice, &session, &env, console);
        let bar = ProgressBar::new("replica", brokers.iter().map(|broker| broker.replicas).sum(), plan.preview.bytes);
        waiter.until_done(Some(bar), console, || operation_progress::of_drain(&session, &self.ids)).await?;
        console.say(&format!("drained {names}"));
        if remove {
            if !voters.is_empty() {
                waiter.until_done(None, console, || broker_removal::leave_quorum(&session, &self.ids)).await?;
                console.say(&format!("took {} out of the metadata quorum", names_of(&voters)));
            }
            waiter.until_done(None, console, || broker_removal::unregistration(&session, &self.ids)).await?;
            console.say(&format!("removed {names}"));
        }
        Ok(())
    }

    /// Adds the steps that follow the drain to the plan, and what they risk.
    async fn plan_removal(
        &self,
        session: &Session,
        brokers: &[&BrokerStatus],
        voters: &[i32],
        is_under_way: bool,
        plan: &mut Plan,
    ) -> Result<(), Failure> {
        match broker_removal::plan_quorum_change(session, voters).await? {
            Ok(change) if change.leaving.is_empty() => {}
            Ok(change) => {
                let (leaving, remaining) = (listed(&change.leaving), listed(&change.remaining));
                plan.steps
                    .push(format!("Node {leaving} leaves the metadata quorum, whose voters will be {remaining}."));
                plan.preview.warnings.extend(change.warning);
            }
            Err(refusal) if is_under_way && refusal.is_retriable => plan.preview.warnings.extend(refusal.reasons),
            Err(refusal) => plan.refusal = Some(refusal),
        }
        let staying = brokers.iter().filter(|it| it.is_controller_only);
        plan.steps.extend(staying.map(|it| format!("Node {} is only a controller now, and stays a voter.", it.id)));
        let running: Vec<i32> = brokers.iter().filter(|it| it.fenced_for_ms.is_none()).map(|it| it.id).collect();
        if !running.is_empty() {
            plan.steps.push(format!("You stop the process of broker {} when this command says so.", listed(&running)));
        }
        plan.steps.push(format!("The controller unregisters {}.", self.names()));
        Ok(())
    }

    async fn do_what_needs_no_waiting(
        &self,
        remove: bool,
        advice: &str,
        session: &Session,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let mut progress = operation_progress::of_drain(session, &self.ids).await?;
        if remove && progress == Progress::Done {
            progress = broker_removal::leave_quorum(session, &self.ids).await?;
        }
        if remove && progress == Progress::Done {
            progress = broker_removal::unregistration(session, &self.ids).await?;
        }
        match progress {
            Progress::Done => console.say(&format!("{} {}", if remove { "removed" } else { "drained" }, self.names())),
            Progress::Running { obstacles, .. } => {
                obstacles.iter().for_each(|obstacle| console.say(obstacle));
                console.say(advice);
            }
            Progress::Unfinished(why) => return Err(Failure::unfinished(why)),
        }
        Ok(())
    }

    fn names(&self) -> String {
        names_of(&self.ids)
    }
}

fn names_of(ids: &[i32]) -> String {
    format!("{} {}", if ids.len() == 1 { "broker" } else { "brokers" }, listed(ids))
}
