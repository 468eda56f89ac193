//! How requests reach a registry, and the way through the brokers.
use std::collections::BTreeSet;

use env::BoxFuture;
use private_api::registry::{CallRegistry, RegistryResponse};
use protocol::ErrorCode;

use crate::{Error, ErrorKind, Purpose, Session, Topics, inspect};

pub trait Transport: Send + Sync {
    /// A refusal of the registry is a response. The transport limits the time, and does the retries.
    fn call(&self, request: CallRegistry) -> BoxFuture<Result<RegistryResponse, Error>>;
}

impl Transport for Session {
    fn call(&self, request: CallRegistry) -> BoxFuture<Result<RegistryResponse, Error>> {
        Box::pin(call_brokers(self.clone(), request))
    }
}

/// Asks one broker after the other while they fail, or while their registry has no leader or cannot use its topic.
async fn call_brokers(session: Session, request: CallRegistry) -> Result<RegistryResponse, Error> {
    let (client, deadline) = (&session.client, session.deadline());
    if client.cluster().brokers.is_empty() {
        client.metadata(Topics::None).await?;
    }
    let (mut attempt, mut without_registry) = (0, BTreeSet::new());
    loop {
        let cluster = client.cluster();
        let brokers: Vec<i32> = cluster.brokers.keys().copied().filter(|id| !without_registry.contains(id)).collect();
        // The first attempt goes to whichever broker responds first.
        let broker = brokers.get(attempt % brokers.len().max(1)).copied().filter(|_| attempt > 0);
        attempt += 1;
        let connection = match broker {
            Some(id) => client.broker(id, Purpose::General).await,
            None => client.any().await,
        };
        let result = match connection {
            Ok(connection) => inspect::ask_on(&connection, broker.unwrap_or(-1), &request, session.timeout).await,
            Err(error) => Err(error.into()),
        };
        let result = result.map_err(|error| Error { message: error.message.replace("broker -1", "a broker"), ..error });
        match &result {
            // During a takeover or an upgrade, other brokers may have a registry.
            Err(error) if error.code == Some(ErrorCode::UnsupportedVersion) => {
                if brokers.len() <= 1 || session.env.clock.now() >= deadline {
                    return result;
                }
                without_registry.extend(broker);
                continue;
            }
            Err(error) if error.kind == ErrorKind::Unreachable => {}
            Ok(response) if response.status >= 500 => {}
            _ => return result,
        }
        if !session.backoff(deadline).await {
            return result;
        }
        let _ = client.metadata(Topics::None).await;
    }
}
