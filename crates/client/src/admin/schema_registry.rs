//! What an operator must know before the brokers' schema registry claims its topic. The claim itself is an operation of
//! [`super::balancing`].
use private_api::registry::{DescribeRegistryTopic, RegistryTopic};

use crate::{Error, Session, inspect};

pub async fn describe_topic(session: &Session) -> Result<RegistryTopic, Error> {
    let described = inspect::ask_on(&session.client.any().await?, -1, &DescribeRegistryTopic {}, session.timeout).await;
    described.map_err(|error| Error { message: error.message.replace("broker -1", "a broker"), ..error })
}
