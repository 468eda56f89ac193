//! `ottla tier claim` shows what the bucket's other owner has, asks, and takes the bucket.
use clap::Args;
use client::admin::tier_ownership;
use env::Env;

use crate::command_error::Failure;
use crate::operation::{Plan, PlanArgs, settled};
use crate::standard_streams::Console;

#[derive(Args, Debug)]
pub struct Claim {
    #[command(flatten)]
    plan: PlanArgs,
}

impl Claim {
    pub(super) async fn run(self, env: &Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.plan.connect.session(env, console)?;
        super::require_consent(&self.plan, console)?;
        let verdict = settled(env, || tier_ownership::preview_claim(&session)).await?;
        let mut plan = Plan::new("claim the bucket".to_owned(), verdict);
        "this cluster's topics and configs then decide which remote records are kept".clone_into(&mut plan.summary);
        if !self.plan.approve(&plan, Some("claim the bucket?"), env, console).await? {
            return Ok(());
        }
        let warnings = settled(env, || tier_ownership::claim(&session)).await??.warnings;
        if !warnings.is_empty() {
            return Err(Failure::unfinished(warnings.join(" ")));
        }
        console
            .say("this cluster owns the bucket; `ottla tier status --problems` lists partitions that conflict with it");
        Ok(())
    }
}
