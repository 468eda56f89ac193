//! Checks that the operator may describe a link's topics. Metadata leaves out the others, as if they did not exist.
use protocol::ErrorCode;

use crate::{Error, Session, Topics};

pub async fn check_topics_visible(session: &Session, names: Vec<String>) -> Result<(), Error> {
    if names.is_empty() {
        return Ok(());
    }

    let cluster = session.metadata(Topics::Named { names: &names, create: false }).await?;
    let Some(hidden) = cluster.topics.iter().find(|it| it.error == ErrorCode::TopicAuthorizationFailed) else {
        return Ok(());
    };
    let error = Error::from_code(&format!("the topic {}", hidden.name), hidden.error.code(), None);
    Err(error.hint("reverse and switchover need Describe on the link's topics, and verify and repair need Read"))
}
