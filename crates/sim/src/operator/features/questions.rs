//! Runs the commands of remedies at a terminal. One that gives up records must say so and ask, and must change nothing
//! if the operator declines.
use std::time::Duration;

use super::Run;
use super::record_census::RecordCensus;
use super::remedies::Remedy;
use crate::operator::{Failure, cli_commands};

pub const QUESTIONS: &str = "reached: a remedy asks before it gives up records";
pub const UNASKED: &str = "records are given up without a question";
const PROMPT: &str = "[y/N]";
/// The operator interrupts a command after this time.
const COMMAND_MAX: Duration = Duration::from_secs(120);
/// The options that give up records, each with what its command prints if it has nothing to do.
const LOSSY_OPTIONS: [(&str, &str); 2] =
    [("--give-up", "no damaged records are known"), ("--unclean", "every partition has a leader")];

impl Run {
    /// Runs a command and replies yes. The command may fail, since its problem may have passed.
    pub(super) async fn confirm(&mut self, line: &str) -> Result<(), Failure> {
        let result = self.run_at_terminal("remedy", line, "yes\n").await;
        let (Ok(output) | Err(output)) = &result;
        let operator = &self.scenario.operator;
        operator.event_log.count(QUESTIONS, asks_about_loss(output).into());

        let is_lossy = LOSSY_OPTIONS.iter().any(|(option, idle)| line.contains(option) && !output.contains(idle));
        if result.is_ok() && is_lossy && !asks_about_loss(output) {
            return Err(operator.failure(UNASKED, &format!("{line}\n{output}")));
        }
        Ok(())
    }

    /// Runs the command of a remedy that gives up records, and replies no. Health must then go on naming that remedy.
    pub(super) async fn decline(&mut self, line: &str, remedy: &Remedy, census: &RecordCensus) -> Result<(), Failure> {
        let result = self.run_at_terminal("declined", line, "no\n").await;
        if !result.as_ref().is_err_and(|output| asks_about_loss(output)) {
            return Err(self.scenario.operator.failure(UNASKED, &format!("{line}\n{result:?}")));
        }

        self.scenario.operator.pause(5_000..15_000).await;
        let after = format!("the operator has declined `{line}`");
        census.check(&self.scenario, &after)?;
        self.until_advised(&format!("{remedy:?}, after {after}"), |it| it == remedy).await.map(drop)
    }

    async fn run_at_terminal(&mut self, event: &str, line: &str, reply: &'static str) -> Result<String, String> {
        let operator = &self.scenario.operator;
        let result = tokio::select! { biased;
            result = cli_commands::run_at_terminal(&operator.world, &operator.hosts, line, reply) => result,
            () = operator.world.sleep(COMMAND_MAX) => Err("the operator has interrupted the command".to_owned()),
        };

        let (Ok(output) | Err(output)) = &result;
        let name = line.split(' ').take(3).collect::<Vec<_>>().join(" ");
        operator.note(format!("{event}: {name}"), format!("{line}\n{output}"));
        result
    }
}

fn asks_about_loss(output: &str) -> bool {
    output.lines().filter_map(|line| line.split_once(PROMPT)).any(|(question, _)| question.contains("give up"))
}
