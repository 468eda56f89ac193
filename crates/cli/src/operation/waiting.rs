//! Waits for an operation that the controller carries out. The wait outlasts restarts of any node, says why nothing goes
//! on, and ends at Ctrl-C without cancelling the operation.
use std::time::Duration;

use client::admin::operation_progress::Progress;
use client::{Error, ErrorKind, Session};
use env::{Backoff, BoxFuture, Env, Instant};

use super::ProgressBar;
use crate::command_error::Failure;
use crate::standard_streams::Console;
use crate::table_output::time_span;

/// The time between two observations is short at first, so that short operations end soon.
const INTERVAL: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// The wait fails when the cluster has not responded for this long, or for `--timeout` if that is longer.
const OUTAGE_MAX: Duration = Duration::from_secs(600);
/// Obstacles in which only figures have changed are repeated this often at most.
const REPEAT_INTERVAL: Duration = Duration::from_secs(60);

pub struct Waiter {
    env: Env,
    interrupted: BoxFuture<()>,
    outage_max: Duration,
    /// What the operator can do if the wait ends before the operation does.
    pub advice: String,
    /// The obstacles that were written last, and when.
    said: Option<(Vec<String>, Instant)>,
}

impl Waiter {
    /// Creates the waiter of a command, which handles Ctrl-C from now on.
    pub fn new(advice: String, session: &Session, env: &Env, console: &mut Console) -> Waiter {
        let outage_max = OUTAGE_MAX.max(session.timeout());
        Waiter { env: env.clone(), interrupted: console.interrupted(), outage_max, advice, said: None }
    }

    /// Returns the advice for an operation that `command` with `--cancel` stops.
    pub fn resume_or_cancel(what: &str, command: &str) -> String {
        format!("{what} goes on in the cluster; the same command waits for it again, and `{command} --cancel` stops it")
    }

    /// Repeats `observe` until the operation has ended.
    pub async fn until_done<F: Future<Output = Result<Progress, Error>>>(
        &mut self,
        mut bar: Option<ProgressBar>,
        console: &mut Console,
        observe: impl Fn() -> F,
    ) -> Result<(), Failure> {
        let clock = self.env.clock.clone();
        let (mut interval, mut responded_at, mut next_at) = (INTERVAL.first(), clock.now(), clock.now());
        let mut seemed_unfinished = false;
        let failure = loop {
            let observation = Box::pin(async {
                clock.sleep_until(next_at).await;
                observe().await
            });
            let observed = tokio::select! { biased;
                () = &mut self.interrupted => break Failure::interrupted().remedy(&self.advice),
                observed = observation => observed,
            };
            let now = clock.now();
            next_at = now + interval;
            interval = INTERVAL.after(interval);
            let is_unfinished = matches!(observed, Ok(Progress::Unfinished(_)));
            match observed {
                Ok(Progress::Done) => {
                    console.end_progress();
                    return Ok(());
                }
                Ok(Progress::Unfinished(why)) if seemed_unfinished => {
                    break Failure::unfinished(why);
                }
                // A node that has just lost touch with the quorum may respond with old state, so it takes two in a row.
                Ok(Progress::Unfinished(_)) => {}
                Ok(Progress::Running { left, bytes_left, obstacles }) => {
                    responded_at = now;
                    self.say_obstacles(obstacles, now, console);
                    bar.iter_mut().for_each(|bar| bar.show(now, left, bytes_left, console));
                }
                Err(error) if error.kind == ErrorKind::Unreachable && now.since(responded_at) < self.outage_max => {
                    // The connection to a broker that restarts fails once, which is not worth a message.
                    if now.since(responded_at) > 3 * INTERVAL.max() {
                        let limit = time_span(self.outage_max);
                        let obstacle = format!("The cluster does not respond, and is retried for {limit}: {error}");
                        self.say_obstacles(vec![obstacle], now, console);
                    }
                }
                Err(error) => {
                    let failure = Failure::from(error);
                    let remedies = failure.remedy.iter().chain([&self.advice]).cloned().collect::<Vec<_>>();
                    break failure.remedy(remedies.join("\n  "));
                }
            }
            seemed_unfinished = is_unfinished;
        };
        console.end_progress();
        Err(failure)
    }

    fn say_obstacles(&mut self, obstacles: Vec<String>, now: Instant, console: &mut Console) {
        let words = |text: &String| text.replace(|letter: char| letter.is_ascii_digit(), "");
        let is_new = |obstacle: &&String| {
            self.said.as_ref().is_none_or(|(said, at)| match now.since(*at) < REPEAT_INTERVAL {
                true => !said.iter().any(|said| words(said) == words(obstacle)),
                false => !said.contains(obstacle),
            })
        };
        let new: Vec<&String> = obstacles.iter().filter(is_new).collect();
        if !new.is_empty() {
            console.end_progress();
            new.iter().for_each(|obstacle| console.say(&format!("waiting: {obstacle}")));
            self.said = Some((obstacles, now));
        }
    }
}
