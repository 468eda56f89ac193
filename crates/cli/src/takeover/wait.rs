//! `ottla takeover wait` returns when a node may be stopped. Scripts rely on its exit code: only 0 permits the stop.
use std::time::Duration;

use clap::Args;
use client::admin::takeover::wait::{self, Ready};
use env::Env;
use serde_json::json;

use crate::command_error::{Exit, Failure};
use crate::connection_args::ConnectionArgs;
use crate::operation::Waiter;
use crate::standard_streams::Console;
use crate::table_output::{Output, time_span, to_json};

/// `--timeout` limits the whole wait here, so a request has the timeout that other commands have by default.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Args, Debug)]
#[command(mut_arg("timeout", |timeout| timeout.default_value("1h").help("Give up after this time, with exit code 11")))]
pub struct Wait {
    /// Id of the node to stop, which runs Ottla if it is to be given back [default: the next node that runs Kafka]
    #[arg(long, value_name = "ID")]
    node: Option<i32>,

    /// Also elect the preferred leaders, so that the node that was replaced last leads its partitions again
    #[arg(long)]
    elect: bool,

    /// Output format: text, or the final status as JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl Wait {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        const ADVICE: &str = "stop no node; `ottla takeover status` shows what is missing";
        let session = self.connect.session(&env, console)?;
        let (timeout, mut waiter) = (session.timeout(), Waiter::new(ADVICE.to_owned(), &session, &env, console));
        let (session, wait) = (session.with_timeout_max(REQUEST_TIMEOUT), wait::Wait::new(self.node, self.elect));
        tokio::select! { biased;
            waited = waiter.until_done(None, console, || wait.observe(&session)) => waited?,
            () = env.clock.sleep_until(env.clock.now() + timeout) => {
                let failure = Failure::new(format!("the cluster was not ready within {}", time_span(timeout)));
                return Err(Failure { exit: Exit::NotNow, ..failure.remedy(ADVICE) });
            }
        }
        let Ready { node, status } = wait.into_outcome().expect("a wait that is done has an outcome");
        status.notes.iter().for_each(|note| console.say(&format!("note: {note}")));
        match (self.output, node, status.next_command) {
            (Output::Json, ..) => {
                let mut json = to_json(&status);
                json["node"] = json!(node);
                console.print(&json.to_string())
            }
            (_, Some(node), _) => console.print(&format!("node {node} may be stopped now")),
            (_, None, Some(command)) => {
                console.print(&format!("all nodes run Ottla and are in sync; `{command}` ends the takeover"))
            }
            (_, None, None) => console.print("all nodes run Ottla and are in sync"),
        }
    }
}
