//! Asks the broker at which a user has logged in whose cookie a request has. Nothing is cached, so a logout or a new
//! password takes effect on all brokers at once, and no secret is shared among them.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use connections::{Address, Connection, ConnectionOptions};
use env::sync::Mutex;
use private_api::console_logins::{ConsoleLogin, FindConsoleLogin};
use record::BrokerId;
use tokio::sync::{Mutex as AsyncMutex, oneshot};

use super::caller_network::BrokerAccess;

/// This is longer than the console's other timeouts, because the user gets the login form after it.
const TIMEOUT: Duration = Duration::from_secs(5);

type ConnectionSlot = Arc<AsyncMutex<Option<(Address, Connection)>>>;

pub(super) struct RemoteLogins {
    access: Arc<BrokerAccess>,
    /// All requests share one connection to each broker.
    connections: Mutex<BTreeMap<i32, ConnectionSlot>>,
}

impl RemoteLogins {
    pub fn new(access: Arc<BrokerAccess>) -> Arc<RemoteLogins> {
        Arc::new(RemoteLogins { access, connections: Mutex::default() })
    }

    /// The query runs in a task of its own, because a stream whose client does not read would hold the slot's lock.
    pub async fn find(self: Arc<Self>, broker: i32, query: FindConsoleLogin) -> Result<Option<ConsoleLogin>, String> {
        let (env, (mut sender, outcome)) = (self.access.env.clone(), oneshot::channel());
        let timeout = env.clock.sleep_until(env.clock.now() + TIMEOUT);
        env.spawn.connection(Box::pin(async move {
            let found = tokio::select! { biased;
                found = Box::pin(self.ask(broker, &query)) => found,
                () = timeout => return,
                () = sender.closed(), if !query.is_logout => return,
            };
            drop(sender.send(found));
        }));
        outcome.await.unwrap_or_else(|_| Err(format!("it has not responded within {} s", TIMEOUT.as_secs())))
    }

    async fn ask(&self, broker: i32, query: &FindConsoleLogin) -> Result<Option<ConsoleLogin>, String> {
        let Some(address) = self.address_of(broker) else { return Ok(None) };
        let mut attempts_left = 2;
        loop {
            let connection = self.connection(broker, &address).await?;
            attempts_left -= 1;
            match connections::queries::ask(&connection, broker, query, TIMEOUT).await {
                // The broker may have closed an idle connection just now.
                Err(_) if connection.is_closed() && attempts_left > 0 => {}
                found => return found.map_err(|error| error.message),
            }
        }
    }

    fn address_of(&self, broker: i32) -> Option<Address> {
        let image = self.access.broker.image();
        let endpoint = image.brokers.find(BrokerId(broker))?.endpoint(&self.access.inter_broker_listener)?;
        Some(Address::new(endpoint.host.clone(), endpoint.port))
    }

    async fn connection(&self, broker: i32, address: &Address) -> Result<Connection, String> {
        let slot = self.connections.lock().entry(broker).or_default().clone();
        // The lock is held while the connection is opened, so that a burst of requests opens only one.
        let mut slot = slot.lock().await;
        if let Some((_, open)) = slot.as_ref().filter(|(known, open)| known == address && !open.is_closed()) {
            return Ok(open.clone());
        }
        let options = ConnectionOptions { client_id: "ottla-console".to_owned(), ..Default::default() };
        let opened = Connection::open(&self.access.env, address, &options).await.map_err(|error| error.to_string())?;
        *slot = Some((address.clone(), opened.clone()));
        Ok(opened)
    }
}
