//! `ottla topic restore` in the hands of an operator, who repeats it after each failure and interruption, and adds an option only
//! if the command asks for that.
use std::time::Duration;

use crate::operator::tiering::user::User;
use crate::operator::{Failure, POLL_INTERVAL, cli_commands};

const RESTORE_MAX: Duration = Duration::from_secs(300);

pub struct RestoreCommand {
    pub user: User,
    pub line: String,
    /// The topic that the command creates, unless it restores records in place.
    pub new_topic: Option<&'static str>,
    pub interruptions: u64,
    /// After a claim, a compacted log may be in a conflict that does not end by itself.
    pub expects_conflict: bool,
    /// Whether the command has warned that it leaves out the records that a conflict has discarded.
    pub has_conflict_warning: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Outcome {
    Restored,
    /// The command has found nothing, perhaps because an interrupted one has ended the restore.
    NothingToRestore,
    /// The log does not continue the discarded records.
    OtherHistory,
    /// The log has removed tombstones after a gap.
    NeedsNewName,
    /// The command asks for `ottla tier resolve`.
    Conflict,
}

impl RestoreCommand {
    pub fn is_forced(&self) -> bool {
        self.line.ends_with("--force")
    }

    pub async fn run(&mut self) -> Result<Outcome, Failure> {
        let world = self.user.world.clone();
        let deadline = world.now() + RESTORE_MAX;
        let mut output = String::new();
        while world.now() < deadline {
            let limit = match self.interruptions {
                0 => deadline - world.now(),
                _ => Duration::from_millis(1 << self.user.chance.in_range(4..13)),
            };
            self.interruptions = self.interruptions.saturating_sub(1);
            let result = self.run_once(limit).await;
            let (Ok(printed) | Err(printed)) = &result;
            self.has_conflict_warning |= printed.contains("discarded in a conflict return only");
            let Err(printed) = result else {
                return Ok(if self.line.contains("--cancel") { Outcome::NeedsNewName } else { Outcome::Restored });
            };
            output = printed;

            if output.contains("with --cancel, and then") {
                self.line = self.line.replace("--force", "--cancel");
                continue;
            } else if output.contains("add --force --as") || output.contains("no restore of") {
                return Ok(Outcome::NeedsNewName);
            } else if self.expects_conflict && output.contains("in conflict with the bucket") {
                return Ok(Outcome::Conflict);
            } else if output.contains("add --force") {
                self.user.event_log.count("reached: a restore needs --force", 1);
                self.line += " --force";
                continue;
            }
            if let Some((_, advice)) = output.split_once("without its records. Use `") {
                self.line = format!("{} {}", self.line, advice.split('`').next().unwrap_or_default());
            }

            world.sleep(POLL_INTERVAL).await;
            if self.new_topic.is_some_and(|name| self.user.hosts.image().topics.by_name(name).is_some()) {
                return Ok(Outcome::Restored);
            } else if output.contains("have lost a conflict") {
                return Ok(if self.expects_conflict { Outcome::Conflict } else { Outcome::OtherHistory });
            } else if output.contains("no records that could return") {
                return Ok(Outcome::NothingToRestore);
            } else if output.contains("cannot be joined") {
                return Ok(Outcome::OtherHistory);
            }
        }

        let (Ok(status) | Err(status)) = cli_commands::run(&world, &self.user.hosts, "ottla tier status").await;
        let details = format!("{}\n{output}\n{status}\n{}", self.line, self.user.hosts.describe());
        Err(Failure::new("a restore does not end", details))
    }

    async fn run_once(&self, limit: Duration) -> Result<String, String> {
        let User { world, hosts, event_log, .. } = &self.user;
        if hosts.bootstrap_servers().is_empty() {
            return Err("No broker runs.".to_owned());
        }

        event_log.note(world, "command: topic restore", &self.line);
        let result = tokio::select! { biased;
            result = cli_commands::run(world, hosts, &self.line) => result,
            () = world.sleep(limit) => Err("It was killed.".to_owned()),
        };
        let (Ok(output) | Err(output)) = &result;
        event_log.note(world, if result.is_ok() { "a restore ends" } else { "a restore fails or is killed" }, output);
        result
    }
}
