//! `ottla tier purge` deletes the objects of a deleted topic, or what an existing one has discarded, without the delete
//! delay. It waits until they are gone.
use clap::Args;
use client::Session;
use client::admin::deleted_topics::{self, DeletedTopic};
use client::admin::discards::{self, Discards, RestoredConfigs};
use client::admin::topic_status;
use env::Env;
use serde_json::json;

use crate::command_error::Failure;
use crate::operation::{self, PlanArgs, Waiter};
use crate::standard_streams::Console;
use crate::table_output::{Output, Table, counted};
use crate::topic::{DISCARD_COLUMNS, TopicPlan, discard_rows};

const VERSIONS: &str = "A bucket with versioning or soft delete keeps old versions until its own rules remove them.";

#[derive(Args, Debug)]
pub struct Purge {
    /// Topic whose deleted records are erased
    topic: String,

    /// The id of a stray topic, or of one of several deleted topics with this name
    #[arg(long, allow_hyphen_values = true)]
    id: Option<String>,

    /// Also delete the objects of an existing topic that nothing explains, which may be the only copy of some records
    #[arg(long, conflicts_with = "id")]
    unexplained: bool,

    #[command(flatten)]
    plan: PlanArgs,
}

impl Purge {
    pub(super) async fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.plan.connect.session(env, console)?;
        super::require_consent(&self.plan, console)?;
        if self.id.is_none()
            && let Some(found) = discards::of_existing(&session, &self.topic).await?
        {
            return Box::pin(self.purge_existing(&found, &session, env, console)).await;
        }
        match deleted_topics::find(&session, &self.topic, self.id.as_deref()).await? {
            Some(deleted) => Box::pin(self.purge_deleted(&deleted, &session, env, console)).await,
            None => Err(deleted_topics::not_found(&self.topic).into()),
        }
    }

    async fn purge_existing(
        &self,
        found: &Discards,
        session: &Session,
        env: &Env,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let (topic, output) = (&self.topic, self.plan.output);
        found.require_all(session, topic).await?;

        let action = format!("purge the records that have left {topic}");
        let mut warnings = vec!["Nothing can bring them back.".to_owned(), VERSIONS.to_owned()];
        if self.unexplained {
            warnings.push("The objects that nothing explains go too; `ottla tier verify` lists them.".to_owned());
        }
        if RestoredConfigs::plan(session, topic, None, &[]).await.is_ok_and(|configs| configs.is_backed_up()) {
            warnings.push(
                "A deleted key's values stay until compaction removes them; max.compaction.lag.ms forces that."
                    .to_owned(),
            );
        }
        let id = topic_status::one(session, topic).await?.id.to_string();
        warnings.extend(deleted_topics::left_by_purge(session, topic, &id).await?);

        let rows = discard_rows(&found.totals(), output, env);
        if matches!(output, Output::Json) {
            console.print(&json!({"action": action, "discards": rows, "warnings": warnings}).to_string())?;
        } else {
            Table::of(DISCARD_COLUMNS, rows).with_sizes().print(output, console)?;
            warnings.iter().try_for_each(|warning| console.print(&format!("warning: {warning}")))?;
        }
        if !self.plan.consents(&action, env, console).await? {
            return Ok(());
        }

        if let left @ 1.. = discards::purge(session, topic, self.unexplained).await? {
            console.warn_once(format!(
                "Nothing explains {} of it, which only --unexplained deletes.",
                counted(left, "object")
            ));
        }
        console.say(&format!("purged what had left {topic}"));
        Ok(())
    }

    async fn purge_deleted(
        &self,
        deleted: &DeletedTopic,
        session: &Session,
        env: &Env,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let operation = deleted_topics::purge_operation(deleted);
        let action = format!("purge the deleted topic {}", deleted.topic);
        let loss = "Its records, configs and group offsets will be deleted now, and nothing can bring them back.";
        let mut warnings = vec![loss.to_owned(), VERSIONS.to_owned()];
        warnings.extend(deleted_topics::left_by_purge(session, &deleted.topic, &deleted.id).await?);
        let mut plan = TopicPlan { action, deleted, operation: &operation, warnings };
        if !plan.approve(&self.plan, session, env, console).await? {
            return Ok(());
        }
        operation::start(session, &operation, env).await?;

        let advice = "the purge goes on in the cluster; the same command waits for it again";
        let mut waiter = Waiter::new(advice.to_owned(), session, env, console);
        waiter.until_done(None, console, || deleted_topics::purge_progress(session, &deleted.id)).await?;
        console.say(&format!("purged {}", deleted.topic));
        Ok(())
    }
}
