//! `ottla topic add-partitions` adds partitions to topics. They cannot be removed again, so the change is shown first.
use clap::{ArgGroup, Args};
use client::admin::topics;
use env::Env;

use crate::command_error::Failure;
use crate::connection_args::ConnectionArgs;
use crate::standard_streams::Console;
use crate::table_output::{Output, Table};

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("count").args(["num", "total"]).required(true))]
pub struct AddPartitions {
    /// Topics to change
    #[arg(required = true, add = crate::completions::topics())]
    topics: Vec<String>,

    /// How many partitions to add
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    num: Option<i32>,

    /// New total number of partitions
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(1..))]
    total: Option<i32>,

    /// Only check the change and show it
    #[arg(short = 'd', long)]
    dry_run: bool,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

impl AddPartitions {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let new_count = |old: i32| self.total.unwrap_or(old.saturating_add(self.num.unwrap_or(0)));
        let (plan, mut failures) = topics::plan_partitions(&session, &self.topics, new_count).await?;
        Table::of(&["TOPIC", "OLD", "NEW"], &plan).print(self.output, console)?;
        console.flush()?;
        if plan.is_empty() {
            return console.end(failures);
        }
        let mut grown = Vec::new();
        for (name, result) in topics::create_partitions(&session, &plan, self.dry_run).await? {
            match result {
                Ok(()) if self.dry_run => console.say(&format!("the change to {name} is valid")),
                Ok(()) => {
                    console.say(&format!("changed {name}; keys may go to other partitions from now on"));
                    grown.extend(plan.iter().find(|it| it.topic == name).map(|it| (name, it.new)));
                }
                Err(error) => failures.push(error),
            }
        }
        topics::await_created(&session, &grown).await?;
        console.end(failures)
    }
}
