//! `ottla partition move` reassigns partitions to brokers that the operator chooses, cancels reassignments, and hands
//! pinned partitions back to the balancer.
use std::collections::BTreeSet;
use std::path::PathBuf;

use clap::{ArgGroup, Args};
use client::Session;
use client::admin::{balancing, operation_progress, partition_moves, topics};
use env::Env;
use private_api::admin_messages::{Assignment, Operation, Preview};
use record::TopicPartition;

use super::reassignment_file;
use crate::command_error::Failure;
use crate::operation::{self, Plan, PlanArgs, ProgressBar, Waiter};
use crate::standard_streams::Console;
use crate::table_output::{counted, listed};

const FILE_BYTES_MAX: u64 = 64 << 20;

#[derive(Args, Debug)]
#[command(
    group = ArgGroup::new("which").args(["topics", "all", "file"]).required(true),
    group = ArgGroup::new("how").args(["to", "file", "cancel", "unpin"]).required(true).multiple(true),
)]
pub struct Move {
    /// Topics whose partitions move
    #[arg(add = crate::completions::topics())]
    topics: Vec<String>,

    /// All topics, with --from or --cancel
    #[arg(long)]
    all: bool,

    /// Only this partition of the topics; may be repeated
    #[arg(short, long = "partition", value_name = "NUMBER", conflicts_with_all = ["all", "file"])]
    partitions: Vec<i32>,

    /// New replicas, such as 1,2,3, with the preferred leader first; with --from, the one broker that takes over
    #[arg(long, value_name = "IDS", value_delimiter = ',', conflicts_with_all = ["file", "cancel", "unpin"])]
    to: Vec<i32>,

    /// Move only the replicas that are on this broker
    #[arg(long, value_name = "ID", requires = "to", conflicts_with_all = ["file", "cancel", "unpin"], add = crate::completions::brokers())]
    from: Option<i32>,

    /// JSON file with partitions and their new replicas, as for kafka-reassign-partitions.sh; - is stdin
    #[arg(short, long, value_name = "FILE")]
    file: Option<PathBuf>,

    /// Move in spite of warnings, such as fewer replicas or racks than before
    #[arg(long, conflicts_with_all = ["cancel", "unpin"])]
    force: bool,

    /// Start the moves and return; the same command waits for them
    #[arg(long, conflicts_with_all = ["cancel", "unpin"])]
    no_wait: bool,

    /// Cancel the reassignments of the partitions, whoever has started them
    #[arg(long)]
    cancel: bool,

    /// Let the balancer move the partitions of one topic again; those placed by hand move only to heal or to drain
    #[arg(long, conflicts_with_all = ["all", "file", "cancel"])]
    unpin: bool,

    #[command(flatten)]
    plan: PlanArgs,
}

impl Move {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.plan.connect.session(&env, console)?;
        if self.cancel {
            return self.cancel(&session, &env, console).await;
        }
        if self.unpin {
            return self.unpin(&session, &env, console).await;
        }
        let (assignments, warning) = self.assignments(&session, &env, console).await?;
        let verdict = match assignments.is_empty() {
            true => Ok(Preview::default()),
            false => operation::settled(&env, || partition_moves::preview(&session, &assignments, self.force)).await?,
        };
        let partitions = counted(assignments.len() as u64, "partition");
        let mut plan = Plan::new(format!("move {partitions}"), verdict);
        plan.preview.warnings.extend(warning);
        if !assignments.is_empty() && balancing::status_if_supported(&session).await?.is_some() {
            let step = "The partitions are pinned, and move only to heal or to drain until `--unpin`.";
            plan.steps.push(step.to_owned());
        }
        let question = (plan.preview.move_count > 0).then(|| format!("move {partitions}?"));
        if !self.plan.approve(&plan, question.as_deref(), &env, console).await? || assignments.is_empty() {
            return Ok(());
        }
        let start = || partition_moves::start(&session, &assignments, self.force, &plan.preview);
        operation::settled(&env, start).await??;

        let advice = Waiter::resume_or_cancel("the reassignment", &self.selection());
        if self.no_wait {
            console.say(&advice);
            return Ok(());
        }
        let bar = ProgressBar::new("move", plan.preview.move_count, plan.preview.bytes);
        let observe = || operation_progress::of_moves(&session, &assignments);
        Waiter::new(advice, &session, &env, console).until_done(Some(bar), console, observe).await?;
        console.say(&match plan.preview.move_count {
            0 => "all partitions have these replicas".to_owned(),
            count => format!("moved {}", counted(count, "partition")),
        });
        Ok(())
    }

    /// Returns the new replicas of each partition, and a warning about partitions that are left out.
    async fn assignments(
        &self,
        session: &Session,
        env: &Env,
        console: &mut Console,
    ) -> Result<(Vec<Assignment>, Option<String>), Failure> {
        if let Some(assignments) = self.read_file(env, console).await? {
            return Ok((assignments, None));
        }
        match (self.from, &self.to[..]) {
            (Some(from), &[to]) if from != to => {
                let (assignments, staying) =
                    partition_moves::replace_broker(session, &self.topics, &self.partitions, (from, to)).await?;
                let partitions = counted(staying, "partition");
                let warning = format!("Broker {from} keeps its replica of {partitions} that broker {to} has already.");
                Ok((assignments, (staying > 0).then_some(warning)))
            }
            (Some(_), _) => Err(Failure::usage("with --from, --to names one other broker")
                .remedy("`ottla broker drain` spreads a broker's replicas over all others")),
            (None, _) if self.all => Err(Failure::usage("--all needs --from or --cancel")),
            (None, replicas) => {
                let partitions = topics::select_partitions(session, &self.topics, &self.partitions).await?;
                let assignment = |id: TopicPartition| Assignment {
                    topic: id.topic.to_string(),
                    partition: id.partition,
                    replicas: replicas.to_vec(),
                };
                Ok((partitions.into_iter().map(assignment).collect(), None))
            }
        }
    }

    async fn read_file(&self, env: &Env, console: &mut Console) -> Result<Option<Vec<Assignment>>, Failure> {
        let Some(path) = &self.file else { return Ok(None) };
        let (name, text) = if path.as_os_str() == "-" {
            if console.input_is_terminal && !self.plan.yes && !self.plan.dry_run {
                return Err(Failure::usage(
                    "the file comes from stdin, so there can be no confirmation prompt; add -y or -d",
                ));
            }
            ("stdin".to_owned(), console.all_input(env, FILE_BYTES_MAX as usize).await?)
        } else {
            let name = path.display().to_string();
            let bytes = env::disk::read_file(&*env.disk, path, FILE_BYTES_MAX);
            let text =
                crate::text_encoding::decode(&bytes.map_err(|error| Failure::new(format!("{name}: {error}")))?, &name)?;
            (name, text)
        };
        reassignment_file::parse(&text, &name).map(Some)
    }

    async fn cancel(&self, session: &Session, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let wanted: Option<BTreeSet<TopicPartition>> = match self.read_file(env, console).await? {
            Some(assignments) => Some(assignments.iter().map(partition_moves::id_of).collect()),
            None if self.all => None,
            None => {
                Some(topics::select_partitions(session, &self.topics, &self.partitions).await?.into_iter().collect())
            }
        };
        let moving = partition_moves::preview_cancel(session, wanted.as_ref()).await?;
        let moves: Vec<_> = moving.into_iter().map(|it| it.planned).collect();
        let ids: Vec<_> = moves.iter().map(|it| TopicPartition::new(it.topic.as_str(), it.partition)).collect();
        let (move_count, bytes) = (moves.len() as u64, moves.iter().map(|it| it.bytes).sum());
        let preview = Preview { moves, move_count, bytes, ..Default::default() };
        let plan = Plan::of_cancellation("cancel reassignments".to_owned(), Ok(preview));
        let question = (move_count > 0).then(|| format!("cancel {}?", counted(move_count, "move")));
        if !self.plan.approve(&plan, question.as_deref(), env, console).await? || ids.is_empty() {
            return Ok(());
        }
        let failures = partition_moves::cancel(session, &ids).await?;
        console.say(&format!("cancelled {}", counted(move_count.saturating_sub(failures.len() as u64), "move")));
        console.end(failures)
    }

    async fn unpin(&self, session: &Session, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let [topic] = &self.topics[..] else { return Err(Failure::usage("--unpin takes one topic")) };
        topics::select_partitions(session, &self.topics, &self.partitions).await?;
        let what = match &self.partitions[..] {
            [] => format!("the partitions of {topic}"),
            indexes => format!("partition {} of {topic}", listed(indexes)),
        };
        let operation = Operation::Unpin { topic: topic.clone(), partitions: self.partitions.clone() };
        if self.plan.run_at_once(&operation, format!("unpin {what}"), session, env, console).await? {
            console.say(&format!("the balancer may move {what}"));
        }
        Ok(())
    }

    /// Returns the command line up to the selection of partitions.
    fn selection(&self) -> String {
        let mut words = vec!["ottla partition move".to_owned()];
        words.extend(self.topics.iter().cloned());
        words.extend(self.all.then(|| "--all".to_owned()));
        words.extend(self.partitions.iter().map(|index| format!("-p {index}")));
        words.extend(self.file.iter().map(|path| format!("--file {}", path.display())));
        words.join(" ")
    }
}
