//! `ottla topic alter` changes configurations of topics, and shows the change first.
use clap::{ArgGroup, Args};
use client::admin::configs::{Change, Resource, ResourceKind};
use env::Env;

use crate::command_error::Failure;
use crate::config::ChangeOptions;
use crate::standard_streams::Console;

#[derive(Args, Debug)]
#[command(group = ArgGroup::new("changes").args(["set", "delete"]).required(true).multiple(true))]
pub struct Alter {
    /// Topics to change
    #[arg(required = true, add = crate::completions::topics())]
    topics: Vec<String>,

    /// A configuration to set; may be repeated
    #[arg(short, long, visible_alias = "config", value_name = "KEY=VALUE", value_parser = crate::config::pair)]
    set: Vec<(String, String)>,

    /// A configuration to reset to its default; may be repeated
    #[arg(long, value_name = "KEY")]
    delete: Vec<String>,

    #[command(flatten)]
    options: ChangeOptions,
}

impl Alter {
    pub async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let set = self.set.into_iter().map(|(key, value)| Change { key, value: Some(value) });
        let delete = self.delete.into_iter().map(|key| Change { key, value: None });
        let resources = self.topics.into_iter().map(|name| Resource { kind: ResourceKind::Topic, name });
        self.options.change(resources, set.chain(delete).collect(), env, console).await
    }
}
