//! `ottla top` shows brokers, topics, groups and clients by rate and lag: live on a terminal, and otherwise as samples.
mod live_view;
mod sample;
mod screen;

use std::time::Duration;

use clap::{Args, ValueEnum};
use client::Session;
use env::Env;

use self::sample::Sample;
use crate::command_error::Failure;
use crate::connection_args::{ConnectionArgs, duration};
use crate::standard_streams::Console;
use crate::table_output::to_json;

#[derive(Args, Debug)]
#[command(after_help = "Rates are means of the last 10 seconds, and count what clients write and read. Brokers and \
    clients need Describe on the cluster. The brokers must run Ottla.\n\n\
    Keys: a, b, t, g and c choose all tables or one, Tab the next view, and q quits.")]
pub struct Top {
    /// Show only one table
    #[arg(short, long, value_enum, default_value_t)]
    view: View,

    /// Time between samples; brokers measure every 2s
    #[arg(short, long, value_name = "TIME", default_value = "2s", value_parser = interval)]
    interval: Duration,

    /// Print this many samples and exit, instead of the live view
    #[arg(short = 'n', long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,

    /// Most topics, groups and clients in a printed sample; the live view shows as many as fit
    #[arg(short, long, value_name = "N", default_value_t = 20)]
    limit: usize,

    /// Output format: tables, or one line of JSON for each sample
    #[arg(short, long, value_enum, default_value_t)]
    output: Format,

    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, ValueEnum)]
enum View {
    #[default]
    All,
    Brokers,
    Topics,
    Groups,
    Clients,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, ValueEnum)]
enum Format {
    #[default]
    Table,
    Json,
}

impl View {
    fn shows(self, table: View) -> bool {
        self == View::All || self == table
    }
}

fn interval(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_millis(500)..=Duration::from_secs(24 * 60 * 60);
    Some(duration(text)?).filter(|it| allowed.contains(it)).ok_or(format!("`{text}` is not between 500ms and 1d"))
}

impl Top {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        // Only the first sample may fail the command. Later failures are shown, since the cluster may come back.
        let first = Box::pin(Sample::take(&session, &env)).await?;
        let interrupted = console.interrupted();
        let shown = async {
            match console.output_is_terminal && self.count.is_none() && self.output == Format::Table {
                true => Box::pin(live_view::run(&self, &session, &env, first, console)).await,
                false => Box::pin(self.print(&session, &env, first, console)).await,
            }
        };
        tokio::select! { biased;
            () = interrupted => Ok(()),
            ended = shown => ended,
        }
    }

    async fn print(
        &self,
        session: &Session,
        env: &Env,
        mut sample: Sample,
        console: &mut Console,
    ) -> Result<(), Failure> {
        for printed in 1.. {
            let lines = match self.output {
                Format::Json => vec![to_json(sample.only(self.view, self.limit)).to_string()],
                Format::Table => screen::printed(&sample, self.view, self.limit),
            };
            lines.iter().try_for_each(|line| console.print(line))?;
            console.flush()?;
            if self.count == Some(printed) {
                break;
            }
            if self.output == Format::Table {
                console.print("")?;
            }
            sample = Sample::take_after(self.interval, session, env).await;
        }
        Ok(())
    }
}
