//! Finds the topics and groups that a source leaves out of its listings, because the link may not describe them. They would
//! be left behind unnoticed.
use client::{CallError, Topics};
use metadata::links::Selection;
use private_api::links::{LinkSettings, NamePatterns, SourceReading};
use protocol::describe_groups_request::DescribeGroupsRequest;
use protocol::metadata_request::{MetadataRequest, MetadataRequestTopic};
use protocol::{ApiKey, ErrorCode};

use super::{REQUEST_TIMEOUT, Source};
use crate::context::some_of;

/// Only a pattern or an ACL that is meant for all names covers this one.
const PROBE_NAME: &str = "0-ottla-link-probe";
/// The bit of the operation Delete among a topic's authorized operations.
const MAY_DELETE: i32 = 1 << 6;
const UNLISTED_WARNING: &str = "Without Describe on the source's cluster, the link knows only the topics and groups that it \
                                may describe. Compare them with an administrator's lists.";

impl Source {
    /// Returns a warning if the source does not let the link find out. That and the error are sentences for the operator.
    pub async fn check_no_hidden_name(
        &self,
        settings: &LinkSettings,
        reading: &SourceReading,
    ) -> Result<Option<String>, String> {
        let failed = |reason| format!("The source cannot be asked about names that it has not listed: {reason}.");
        let (hidden, warning) = match self.hidden_topics(settings, reading).await.map_err(failed)? {
            Some(hidden) => (hidden, None),
            None => {
                if let Some(kind) = self.find_unlistable(settings).await.map_err(failed)? {
                    return Err(format!(
                        "The link is to copy all {kind}, and the source lists only those that it may describe. Give it \
                         Describe on the cluster there, or name them with --{kind}."
                    ));
                }
                let named = literal_names(&settings.topics).filter(|name| !reading.topics.contains_key(name)).collect();
                (
                    self.hidden_among(named, &reading.cluster_id).await.map_err(failed)?,
                    Some(UNLISTED_WARNING.to_owned()),
                )
            }
        };
        if !hidden.is_empty() {
            return Err(format!(
                "The source hides {} from the link. Give it Read and DescribeConfigs there, or use --exclude-topics.",
                some_of(hidden)
            ));
        }

        let named = literal_names(&settings.groups).filter(|id| !reading.groups.contains_key(id)).collect();
        match some_of(self.hidden_groups(named).await.map_err(failed)?) {
            hidden if hidden.is_empty() => Ok(warning),
            hidden => {
                Err(format!("The source hides the groups {hidden} from the link. Give it Describe on them there."))
            }
        }
    }

    /// The selected topics that only the source's log directories show, unless it does not describe those.
    pub async fn hidden_topics(
        &self,
        settings: &LinkSettings,
        reading: &SourceReading,
    ) -> Result<Option<Vec<String>>, String> {
        let Some(sizes) = self.topic_sizes().await? else { return Ok(None) };
        let selection = Selection::of(&settings.topics);
        let unlisted = sizes.into_keys().filter(|name| selection.has_topic(name) && !reading.topics.contains_key(name));
        self.hidden_among(unlisted.collect(), &reading.cluster_id).await.map(Some)
    }

    /// Returns the kind of resource of which the link selects all, and may not describe all.
    async fn find_unlistable(&self, settings: &LinkSettings) -> Result<Option<&'static str>, String> {
        let failed = |error: CallError| self.describe(&error);
        let connection = self.client().await?.any().await.map_err(failed)?;
        let topic = MetadataRequestTopic { name: Some(PROBE_NAME.to_owned()), ..Default::default() };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            allow_auto_topic_creation: false,
            include_topic_authorized_operations: true,
            ..Default::default()
        };
        let topics = connection.call_within(&request, 8..=12, REQUEST_TIMEOUT).await.map_err(failed)?.topics;

        // With allow.everyone.if.no.acl.found, the link may do anything to a name without ACLs, and the others are hidden.
        // A product that describes its log directories to nobody has a security model of its own.
        let is_like_kafka = connection.version_of(ApiKey::DescribeLogDirs, 1..=4).is_ok();
        let has_no_acl =
            is_like_kafka && topics.iter().any(|it| it.topic_authorized_operations.max(0) & MAY_DELETE != 0);
        let is_refused = topics.iter().any(|it| it.error_code == ErrorCode::TopicAuthorizationFailed.code());
        if Selection::of(&settings.topics).matches(PROBE_NAME) && (has_no_acl || is_refused) {
            return Ok(Some("topics"));
        }
        if !Selection::of(&settings.groups).matches(PROBE_NAME) {
            return Ok(None);
        }

        let is_refused = !self.hidden_groups(vec![PROBE_NAME.to_owned()]).await?.is_empty();
        Ok((has_no_acl || is_refused).then_some("groups"))
    }

    /// Any broker checks the permission, before it says that it is not the coordinator.
    async fn hidden_groups(&self, ids: Vec<String>) -> Result<Vec<String>, String> {
        if ids.is_empty() {
            return Ok(ids);
        }
        let failed = |error: CallError| self.describe(&error);
        let connection = self.client().await?.any().await.map_err(failed)?;
        let request = DescribeGroupsRequest { groups: ids, ..Default::default() };

        let groups = connection.call_within(&request, 0..=5, REQUEST_TIMEOUT).await.map_err(failed)?.groups;
        let hidden = groups.into_iter().filter(|it| it.error_code == ErrorCode::GroupAuthorizationFailed.code());
        Ok(hidden.map(|group| group.group_id).collect())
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

/// The selected names that the patterns spell out, alone or as alternatives.
fn literal_names(patterns: &NamePatterns) -> impl Iterator<Item = String> {
    let selection = Selection::of(patterns);
    let is_literal = |text: &str| !text.is_empty() && text.chars().all(|it| it.is_alphanumeric() || "._-".contains(it));

    let alternatives = patterns.included.iter().flat_map(|pattern| pattern.trim_matches(['(', ')']).split('|'));
    alternatives.map(|text| text.replace("\\.", ".")).filter(move |name| is_literal(name) && selection.matches(name))
}
