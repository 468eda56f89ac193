//! Finds the topics and groups that a source leaves out of its listings, because the link may not describe them. They would
//! be left behind unnoticed.
use client::Topics;
use metadata::links::Selection;
use private_api::links::{LinkSettings, SourceReading};
use protocol::ErrorCode;
use protocol::describe_groups_request::DescribeGroupsRequest;

use super::{REQUEST_TIMEOUT, Source};
use crate::context::some_of;

/// Only a pattern or an ACL that is meant for all names covers this one.
const PROBE_NAME: &str = "0-ottla-link-probe";

impl Source {
    /// The error is a sentence for the operator.
    pub async fn check_no_hidden_name(&self, settings: &LinkSettings, reading: &SourceReading) -> Result<(), String> {
        let failed = |reason| format!("The source cannot be asked about names that it has not listed: {reason}.");
        let Some(sizes) = self.topic_sizes().await.map_err(failed)? else {
            return match self.find_unlistable(settings, &reading.cluster_id).await.map_err(failed)? {
                None => Ok(()),
                Some(kind) => Err(format!(
                    "The link is to copy all {kind}, and the source lists only those that it may describe. Give it Describe \
                     on the cluster or on all {kind} there, or name them with --{kind}."
                )),
            };
        };

        let selection = Selection::of(&settings.topics);
        let unlisted = sizes.into_keys().filter(|name| selection.has_topic(name) && !reading.topics.contains_key(name));
        match self.hidden_among(unlisted.collect(), &reading.cluster_id).await.map_err(failed)? {
            hidden if hidden.is_empty() => Ok(()),
            hidden => Err(format!(
                "The source hides {} from the link. Give it Read and DescribeConfigs there, or use --exclude-topics.",
                some_of(hidden)
            )),
        }
    }

    /// Returns the kind of resource of which the link selects all, and may not describe all.
    async fn find_unlistable(&self, settings: &LinkSettings, cluster_id: &str) -> Result<Option<&'static str>, String> {
        let probe = vec![PROBE_NAME.to_owned()];
        if Selection::of(&settings.topics).matches(PROBE_NAME)
            && !self.hidden_among(probe.clone(), cluster_id).await?.is_empty()
        {
            return Ok(Some("topics"));
        }
        if !Selection::of(&settings.groups).matches(PROBE_NAME) {
            return Ok(None);
        }

        // Any broker checks the permission, before it says that it is not the coordinator.
        let request = DescribeGroupsRequest { groups: probe, ..Default::default() };
        let connection = self.client().await?.any().await.map_err(|error| self.describe(&error))?;
        let described = connection.call_within(&request, 0..=5, REQUEST_TIMEOUT).await;
        let groups = described.map_err(|error| self.describe(&error))?.groups;
        Ok(groups.iter().any(|it| it.error_code == ErrorCode::GroupAuthorizationFailed.code()).then_some("groups"))
    }

    /// Those of these topics that the link may not describe.
    pub async fn hidden_among(&self, names: Vec<String>, cluster_id: &str) -> Result<Vec<String>, String> {
        if names.is_empty() {
            return Ok(names);
        }
        let (_, cluster) = self.metadata(Topics::Named { names: &names, create: false }, Some(cluster_id)).await?;
        let hidden = cluster.topics.iter().filter(|topic| topic.error == ErrorCode::TopicAuthorizationFailed);
        Ok(hidden.map(|topic| topic.name.clone()).collect())
    }
}
