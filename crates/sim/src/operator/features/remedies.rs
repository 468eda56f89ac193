//! An operator who does at once whatever the output of `ottla cluster health` says, and replies yes to every question.
//! After each step the census must find every record that it found after the fault.
use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use env::Disk as _;

use super::Run;
use super::record_census::RecordCensus;
use crate::operator::incident_fault_selection::StopMethod;
use crate::operator::{Failure, cli_commands};

pub const QUESTIONS: &str = "reached: a remedy asks before it acts";
const REPAIR_MAX: Duration = Duration::from_secs(180);
/// The commands that read a stopped broker's files or print help.
const READING: [&str; 2] = ["ottla log ", " --help"];

#[derive(Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Remedy {
    Command(String),
    /// The broker is started again with a file of this name in its log directories.
    CreateFile {
        broker: i32,
        name: &'static str,
    },
    LowerRetention,
    EnlargeDisk {
        broker: i32,
    },
    RemoveSetAside {
        broker: i32,
    },
}

impl Run {
    /// Goes on until health passes, and each replica has each record of the census.
    pub(super) async fn obey_health(&mut self, census: &RecordCensus) -> Result<(), Failure> {
        // No remedy helps against the random errors of the store.
        self.scenario.bucket.store.heal();

        let world = self.scenario.operator.world.clone();
        let mut deadline = world.now() + REPAIR_MAX;
        let mut obeyed = BTreeSet::new();
        loop {
            census.check(&self.scenario, "the brokers' own repairs")?;
            let health = cli_commands::run(&world, &self.scenario.operator.hosts, "ottla cluster health").await;
            let (Ok(output) | Err(output)) = &health;
            tracing::info!("HEALTH: {output}");

            for remedy in Remedy::all_in(output) {
                // A restart in each round would let no copy finish.
                if matches!(remedy, Remedy::CreateFile { .. }) && obeyed.contains(&remedy) {
                    continue;
                }
                Box::pin(self.obey(&remedy)).await?;
                census.check(&self.scenario, &format!("the remedy {remedy:?}"))?;
                if obeyed.insert(remedy) {
                    deadline = world.now() + REPAIR_MAX;
                }
            }

            let (kind, why) = match health.map(|_| census.check_replicas(&self.scenario)) {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(why)) => ("health passes while a replica lacks records", why),
                Err(output) => ("the remedies of health do not help", output),
            };
            if world.now() >= deadline {
                return Err(self.scenario.operator.failure(kind, &why));
            }
            self.scenario.operator.pause(1_000..4_000).await;
        }
    }

    async fn obey(&mut self, remedy: &Remedy) -> Result<(), Failure> {
        let operator = &self.scenario.operator;
        let log_dirs = operator.hosts.shape.log_dirs();
        match *remedy {
            Remedy::Command(ref line) => self.run_printed_command(line).await,
            Remedy::CreateFile { broker, name } => {
                operator.note(format!("remedy: {name}"), format!("node {broker}"));
                operator.stop(broker, StopMethod::Sigterm).await;
                for log_dir in log_dirs {
                    // On a full disk the operator cannot create the file.
                    drop(env::disk::replace_file(&self.disk(broker), &Path::new(log_dir).join(name), b""));
                }
                self.start_stopped_brokers().await?;
            }
            Remedy::LowerRetention => self.lower_retention().await?,
            Remedy::EnlargeDisk { broker } => {
                operator.note("remedy: enlarge the disk", format!("node {broker}"));
                operator.hosts.repair_disk(broker);
            }
            Remedy::RemoveSetAside { broker } => {
                operator.note("remedy: remove what is set aside", format!("node {broker}"));
                let disk = self.disk(broker);
                for path in log_dirs.iter().map(|log_dir| Path::new(log_dir).join("set-aside")) {
                    for entry in disk.read_dir(&path).unwrap_or_default() {
                        env::disk::remove_dir_all(&disk, &path.join(entry.name)).expect("it was listed");
                    }
                }
            }
        }
        Ok(())
    }

    /// The command may fail, since its problem may have passed.
    async fn run_printed_command(&mut self, line: &str) {
        let operator = &self.scenario.operator;
        let result = cli_commands::run_at_terminal(&operator.world, &operator.hosts, line).await;
        let (Ok(output) | Err(output)) = &result;

        let name = line.split(' ').take(3).collect::<Vec<_>>().join(" ");
        operator.note(format!("remedy: {name}"), format!("{line}\n{output}"));
        operator.event_log.count(QUESTIONS, output.matches("[y/N]").count() as u64);
    }
}

impl Remedy {
    /// A command is in backticks or on a line of its own. Other advice is about the node with which its line begins.
    pub fn all_in(health: &str) -> BTreeSet<Self> {
        let mut remedies = BTreeSet::new();
        for line in health.lines() {
            let spans = line.split('`').skip(1).step_by(2).chain([line.trim()]);
            let commands = spans.filter(|it| it.starts_with("ottla ") && !READING.iter().any(|part| it.contains(part)));
            remedies.extend(commands.map(|command| Self::Command(command.to_owned())));

            let about = line.strip_prefix("Node ").or(line.strip_prefix("On broker "));
            let Some(broker) = about.and_then(|rest| rest.split([':', ',']).next()?.parse().ok()) else { continue };
            let phrases = [
                ("accept-loss", Self::CreateFile { broker, name: "accept-loss" }),
                ("drop-strays", Self::CreateFile { broker, name: "drop-strays" }),
                ("enlarge it", Self::EnlargeDisk { broker }),
                ("lower the retention", Self::LowerRetention),
                ("remove their directory", Self::RemoveSetAside { broker }),
            ];
            remedies.extend(phrases.into_iter().filter(|(phrase, _)| line.contains(phrase)).map(|(_, remedy)| remedy));
        }
        remedies
    }
}
