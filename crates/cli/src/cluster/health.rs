//! `ottla cluster health` reports problems of brokers, controllers and replicas. Each kind of problem is one
//! [`Problem`] in the list that `run` makes.
mod disks;
mod elections;
mod majority;
mod set_aside;

use clap::Args;
use client::Topics;
use env::Env;
use serde_json::{Map, Value, json};

use self::majority::Controllers;
use super::{Broker, Quorum, brokers};
use crate::connect::Connect;
use crate::console::Console;
use crate::failure::{Exit, Failure};
use crate::table::{Output, Table};

#[derive(Args, Debug)]
pub struct Health {
    /// Print a table for people or JSON for programs
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: Connect,
}

/// Each kind of problem names at most this many brokers or partitions. Its count includes all.
const NAMED_MAX: usize = 5;

impl Health {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let cluster = session.client.metadata(Topics::All).await?;
        let brokers = brokers(&session).await?;
        let controllers = Controllers::check(&session, self.connect.session(&env, console)?, &brokers).await?;
        let partitions = || {
            cluster.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|partition| (format!("{}-{}", topic.name, partition.index), partition))
            })
        };
        let named = |is: &dyn Fn(&client::Partition) -> bool| -> Vec<String> {
            partitions().filter(|(_, partition)| is(partition)).map(|(name, _)| name).collect()
        };
        let is_away = |broker: &&Broker| broker.is_fenced || controllers.unreachable_brokers.contains(&broker.id);
        let is_led = |partition: &client::Partition| {
            partition.leader >= 0 && !controllers.unreachable_brokers.contains(&partition.leader)
        };
        let [unelectable, waiting] = elections::check(&session, &cluster).await;
        let problems = [
            controllers.missing_majority(),
            Problem::list("brokers_away", "brokers away", brokers.iter().filter(is_away).map(|broker| broker.id)),
            Problem::list("controllers_away", "controllers away", controllers.away()),
            disks::failing(&session).await?,
            Problem::list(
                "partitions_leaderless",
                "partitions without a leader",
                named(&|partition| !is_led(partition)),
            ),
            Problem::list(
                "partitions_out_of_sync",
                "partitions with a replica out of sync",
                named(&|partition| is_led(partition) && partition.isr.len() < partition.replicas.len()),
            ),
            set_aside::check(&session, brokers.iter().filter(|broker| !is_away(broker))).await,
            unelectable,
            waiting,
        ];
        let is_healthy = problems.iter().all(|problem| problem.count == 0);
        match self.output {
            Output::Json => console.print(&to_json(is_healthy, &problems).to_string())?,
            Output::Table if is_healthy => {
                let (members, all) = (members(&brokers, controllers.quorum.as_ref()), partitions().count());
                console.print(&format!("healthy: {members}, {all} partitions, all replicas in sync"))?;
            }
            Output::Table => print(&problems, console)?,
        }
        console.flush()?;
        match is_healthy {
            true => Ok(()),
            // The output has named the problems.
            false => Err(Failure { exit: Exit::Unhealthy, silent: true, ..Failure::new("the cluster is not healthy") }),
        }
    }
}

fn members(brokers: &[Broker], quorum: Option<&Quorum>) -> String {
    let controllers = quorum.map(|quorum| format!(", {} controllers", quorum.voters.len())).unwrap_or_default();
    format!("{} brokers{controllers}", brokers.len())
}

/// One kind of problem. JSON always has its key, and the table has a row for it if `count` is not 0.
struct Problem {
    key: &'static str,
    json: Value,
    count: usize,
    title: &'static str,
    which: String,
    /// What the operator can do. It is printed below the table.
    remedy: Option<String>,
}

impl Problem {
    /// A problem of the listed brokers or partitions.
    fn list<T: Into<Value> + ToString>(
        key: &'static str,
        title: &'static str,
        items: impl IntoIterator<Item = T>,
    ) -> Problem {
        let items: Vec<T> = items.into_iter().collect();
        let more = if items.len() > NAMED_MAX { " …" } else { "" };
        let which = items.iter().take(NAMED_MAX).map(T::to_string).collect::<Vec<_>>().join(" ") + more;
        Problem { key, count: items.len(), json: items.into(), title, which, remedy: None }
    }
}

fn print(problems: &[Problem], console: &mut Console) -> Result<(), Failure> {
    let found = || problems.iter().filter(|problem| problem.count > 0);
    let mut table = Table::new(&["COUNT", "PROBLEM", "WHICH"]);
    found().for_each(|problem| table.row(vec![json!(problem.count), json!(problem.title), json!(problem.which)]));
    table.print(Output::Table, console)?;
    found().filter_map(|problem| problem.remedy.as_ref()).try_for_each(|remedy| console.print(&format!("\n{remedy}")))
}

fn to_json(is_healthy: bool, problems: &[Problem]) -> Value {
    let mut object = Map::from_iter([("healthy".to_owned(), json!(is_healthy))]);
    object.extend(problems.iter().map(|problem| (problem.key.to_owned(), problem.json.clone())));
    Value::Object(object)
}
