//! Lists what `ottla topic restore` can bring back, each with its command.
use std::collections::BTreeSet;
use std::time::Duration;

use client::Session;
use client::admin::deleted_topics::{self, DeletedState, DeletedTopic, DeletedTopics};
use client::admin::discards::{self, Cause, TopicDiscards};
use client::admin::{tier_status, topic_status};
use env::collections::Collect;
use protocol::ErrorCode;
use serde::Serialize;

use crate::{ApiError, Caller, Command, Int64, NoArguments, Order, Page, Paging};

/// The controller itself waits up to 5 s for the store.
const CONTROLLER_WAIT_MAX: Duration = Duration::from_secs(8);
/// With so much of the old name, a new one stays within Kafka's 249 characters.
const NAME_PREFIX_MAX: usize = 230;

/// A deleted or stray topic, or the records that one cause has discarded from a topic that exists.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Restorable {
    /// It is empty for a stray whose name could not be read.
    topic: String,
    /// It is null for a topic that exists.
    id: Option<String>,
    /// What has happened, as `ottla topic restore` lists it, such as `deleted`, `stray`, `trimmed` or `conflict`.
    #[cfg_attr(test, schemars(with = "String"))]
    state: State,
    /// It is null if the store has not told it in time.
    size_bytes: Option<Int64>,
    /// When the first of the records will be deleted, since the Unix epoch. Those of a stray stay.
    until_ms: Option<Int64>,
    /// What is missing or unknown.
    note: Option<String>,
    /// The command that restores it, quoted for a shell. It is null while the topic's name is unknown.
    command: Option<String>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum State {
    Records(Cause),
    Topic(DeletedState),
}

const ORDERS: &[Order<Restorable>] = &[
    ("topic", |a, b| (&a.topic, &a.id).cmp(&(&b.topic, &b.id))),
    ("size_bytes", |a, b| a.size_bytes.cmp(&b.size_bytes)),
    ("until_ms", |a, b| (a.until_ms.is_none(), a.until_ms).cmp(&(b.until_ms.is_none(), b.until_ms))),
];

pub async fn list(caller: Caller, _: NoArguments, paging: Paging) -> Result<Page<Restorable>, ApiError> {
    let session = &caller.session;
    let (discarded, mut errors) = match Box::pin(discards::undoable(session)).await {
        // Brokers without a store refuse the query.
        Err(error) if error.code == Some(ErrorCode::InvalidRequest) => return paging.page(Vec::new(), ORDERS),
        Err(error) => (Vec::new(), vec![error]),
        Ok(found) => found,
    };
    let deleted = Box::pin(list_deleted(session)).await.map_err(|error| errors.push(error)).unwrap_or_default();
    let taken = topic_status::all(session).await?.into_iter().map(|topic| topic.name).collect_set();

    let lost_states = [DeletedState::Abandoned, DeletedState::Purging];
    let topics = deleted.topics.into_iter().filter(|topic| !lost_states.contains(&topic.state));
    let mut rows = Vec::from_iter(topics.map(|topic| Restorable::of_topic(topic, &taken)));
    rows.extend(discarded.into_iter().map(|records| Restorable::of_records(records, &taken)));

    // The obstacle of a cluster that has not used its bucket yet is no reason to doubt an empty list.
    let obstacle = deleted.obstacle.filter(|_| !rows.is_empty()).map(ApiError::conflict);
    let truncation = deleted.is_truncated.then(|| {
        ApiError::conflict("only the topics that were deleted last are listed")
            .remedy("`ottla topic restore TOPIC --dry-run` finds each of the others")
    });
    rows.retain(|row| paging.matches(&row.topic));
    Ok(paging.page(rows, ORDERS)?.problems(errors).problems(obstacle).problems(truncation))
}

/// Lists nothing for a caller who may not describe the cluster, since the controller would log a denial at each refresh.
async fn list_deleted(session: &Session) -> Result<DeletedTopics, client::Error> {
    let (brokers, _) = tier_status::brokers(session).await?;
    if brokers.is_empty() {
        return Ok(DeletedTopics::default());
    }
    deleted_topics::list(&session.with_timeout_max(CONTROLLER_WAIT_MAX)).await
}

impl Restorable {
    fn of_topic(deleted: DeletedTopic, taken: &BTreeSet<String>) -> Restorable {
        let DeletedTopic { topic, id, state, size_bytes, until_ms, note, .. } = deleted;

        // With the id, the command still means this topic after another one has had its name.
        let mut command = Command::new("topic restore").flag("--id", &id);
        if taken.contains(&topic) || metadata::is_internal(&topic) {
            command = command.flag("--as", free_name(&topic, taken));
        }

        Restorable {
            command: (!topic.is_empty()).then(|| command.arguments([&topic]).into_string()),
            topic,
            id: Some(id),
            state: State::Topic(state),
            size_bytes: size_bytes.map(Int64::from),
            until_ms: until_ms.map(Int64),
            note,
        }
    }

    fn of_records(TopicDiscards { topic, discarded, .. }: TopicDiscards, taken: &BTreeSet<String>) -> Restorable {
        let is_conflict = discarded.cause == Cause::Conflict;
        let mut command = Command::new("topic restore").switch("--discarded-only", is_conflict);
        if is_conflict || metadata::is_internal(&topic) {
            command = command.flag("--as", free_name(&topic, taken));
        }

        Restorable {
            command: Some(command.arguments([&topic]).into_string()),
            topic,
            id: None,
            state: State::Records(discarded.cause),
            size_bytes: Some(discarded.size_bytes.into()),
            until_ms: Some(Int64(discarded.until_ms)),
            note: None,
        }
    }
}

fn free_name(topic: &str, taken: &BTreeSet<String>) -> String {
    let mut names = (1..).map(|number| format!("{topic:.NAME_PREFIX_MAX$}-restored-{number}"));
    names.find(|name| !taken.contains(name)).expect("the numbers outlast the topics")
}

#[cfg(test)]
mod tests {
    use client::admin::discards::Discarded;

    use super::*;

    #[test]
    fn the_loser_of_a_conflict_returns_alone_under_a_free_name() {
        let discarded = Discarded {
            cause: Cause::Conflict,
            is_compacted: false,
            offsets: 1,
            size_bytes: 1,
            discarded_ms: 0,
            until_ms: 1,
            retention: None,
        };
        let records = TopicDiscards { topic: "a".to_owned(), partitions: 1, discarded };
        let row = Restorable::of_records(records, &["a-restored-1".to_owned()].into());
        assert_eq!(row.command.unwrap(), "ottla topic restore --discarded-only --as a-restored-2 a");
    }

    #[test]
    fn a_stray_is_restored_by_its_id_once_its_name_is_known() {
        let command = |topic: &str| {
            let stray =
                DeletedTopic { topic: topic.into(), id: "-x".into(), state: DeletedState::Stray, ..Default::default() };
            Restorable::of_topic(stray, &BTreeSet::new()).command
        };
        assert_eq!(command("a").unwrap(), "ottla topic restore --id=-x a");
        assert!(command("__consumer_offsets").unwrap().contains(" --as __consumer_offsets-restored-1 "));
        assert_eq!(command(""), None);
    }
}
