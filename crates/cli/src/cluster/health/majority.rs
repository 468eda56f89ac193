//! Finds out whether the cluster has an active controller. Without one nobody fences dead brokers and the metadata is out
//! of date, so this command tries each broker itself.
use std::time::Duration;

use client::{Purpose, known_voters};
use protocol::ApiKey;
use protocol::describe_cluster_request::DescribeClusterRequest;
use serde_json::json;
use tokio::sync::oneshot;

use super::Problem;
use crate::cluster::{Broker, Quorum, quorum};
use crate::connect::Session;
use crate::failure::{Exit, Failure};

/// How long to wait for the active controller, and then for the brokers. An election is over within this time.
const RESPONSE_MAX: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Controllers {
    /// `None` without an active controller, or if the brokers do not serve DescribeQuorum.
    pub quorum: Option<Quorum>,
    /// Without an active controller: the brokers that are not fenced, but accept no connection.
    pub unreachable_brokers: Vec<i32>,
    is_majority_missing: bool,
    /// Without an active controller: the voters that the broker knows. Only Ottla's brokers tell them.
    voters: Vec<i32>,
}

impl Controllers {
    /// DescribeQuorum goes by `spare`: without a response it blocks its connection, which other checks would need.
    pub async fn check(session: &Session, spare: Session, brokers: &[Broker]) -> Result<Controllers, Failure> {
        let (clock, timeout) = (&session.env.clock, session.timeout.min(RESPONSE_MAX));
        tokio::select! { biased;
            () = clock.sleep_until(clock.now() + timeout) => {}
            quorum = quorum(&spare) => match quorum {
                Err(Failure { exit: Exit::Unreachable, .. }) => {}
                quorum => return Ok(Controllers { quorum: quorum?, ..Controllers::default() }),
            },
        }
        let unreachable_brokers = unreachable(session, brokers, timeout).await;
        Ok(Controllers { quorum: None, unreachable_brokers, is_majority_missing: true, voters: voters(session).await? })
    }

    /// The voters that are known to be away.
    pub fn away(&self) -> Vec<i32> {
        match &self.quorum {
            Some(quorum) => quorum.away.clone(),
            None => self.voters.iter().copied().filter(|voter| self.unreachable_brokers.contains(voter)).collect(),
        }
    }

    pub fn missing_majority(&self) -> Problem {
        let needed = match self.voters.len() {
            0 => "a majority".to_owned(),
            count => format!("{} of {count}", count / 2 + 1),
        };
        let remedy = format!(
            "No controller is active, so no leader is elected and nothing can be changed. Start the controllers that are \
             down: {needed} must run, and reach each other and the brokers. If a majority is lost for good, see \
             `ottla quorum recover --help`."
        );
        let title = "controllers without a majority";
        let problem = Problem::list("majority_missing", title, self.voters.iter().copied());
        let count = if self.is_majority_missing { problem.count.max(1) } else { 0 };
        Problem { json: json!(self.is_majority_missing), count, remedy: Some(remedy), ..problem }
    }
}

async fn voters(session: &Session) -> Result<Vec<i32>, Failure> {
    let connection = session.client.any().await?;
    if connection.version_of(ApiKey::DescribeCluster, 0..=2).is_err() {
        return Ok(Vec::new());
    }
    let request = DescribeClusterRequest { unknown_tagged_fields: vec![known_voters::request()], ..Default::default() };
    let response = connection.call_within(&request, 0..=2, session.timeout).await?;
    Ok(known_voters::find(&response.unknown_tagged_fields).unwrap_or_default())
}

/// Connects to all unfenced brokers at once, and returns those that do not respond in time.
async fn unreachable(session: &Session, brokers: &[Broker], timeout: Duration) -> Vec<i32> {
    let deadline = session.env.clock.now() + timeout;
    let probe = |broker: &Broker| {
        let (id, client, clock) = (broker.id, session.client.clone(), session.env.clock.clone());
        let (result, is_reachable) = oneshot::channel();
        let connect = async move {
            let _ = result.send(tokio::select! { biased;
                connection = client.broker(id, Purpose::General) => connection.is_ok(),
                () = clock.sleep_until(deadline) => false,
            });
        };
        session.env.spawn.task("probe", Box::pin(connect));
        (id, is_reachable)
    };
    let mut unreachable = Vec::new();
    for (id, is_reachable) in brokers.iter().filter(|broker| !broker.is_fenced).map(probe).collect::<Vec<_>>() {
        if is_reachable.await != Ok(true) {
            unreachable.push(id);
        }
    }
    unreachable
}
