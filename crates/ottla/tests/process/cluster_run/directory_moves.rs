//! Moves replicas between the two log directories of each node.
use std::net::SocketAddr;

use env::Env;
use env::sim::SeededRng;
use sim::clients::connection::BrokerConnection;
use sim::clients::log_dirs::{describe, move_replica};

use super::workload::{LASTING_TOPIC, RECREATED_TOPICS, TIERED_TOPIC};

const MOVE_PROBABILITY: f64 = 0.3;

/// Starts to move some of a broker's replicas to its other directory, and returns how many moves it has accepted.
pub async fn start_some(env: &Env, broker: SocketAddr, chance: &mut SeededRng) -> usize {
    let Ok(mut wire) = BrokerConnection::connect(env, broker).await else { return 0 };
    let Ok(directories) = describe(&mut wire).await else { return 0 };
    let mut accepted = 0;
    for (path, content) in &directories {
        let other = directories.keys().find(|other| *other != path).expect("a node has two log directories");
        // The error is retriable, and a directory that stays offline is found at the end of the run.
        let Ok(content) = content else { continue };
        for (topic, index) in &content.served {
            let is_written =
                topic == LASTING_TOPIC || topic == TIERED_TOPIC || RECREATED_TOPICS.contains(&topic.as_str());
            if is_written && chance.happens(MOVE_PROBABILITY) {
                match move_replica(env, broker, (topic.as_str(), *index as i32), other).await {
                    Ok(()) => accepted += 1,
                    Err(error) => assert!(error.is_retriable(), "the move of {topic}-{index} to {other} got {error}"),
                }
            }
        }
    }
    accepted
}
