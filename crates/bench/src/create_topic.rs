//! Creates a topic and reports how long that took. Fails if the topic exists already.
use std::net::SocketAddr;
use std::time::Instant;

use protocol::ErrorCode;

use crate::Topic;
use crate::connection::{Connection, Error};

#[derive(Clone, clap::Args)]
pub struct Options {
    #[command(flatten)]
    topic: Topic,
}

pub fn run(address: SocketAddr, options: &Options) -> Result<serde_json::Value, Error> {
    let mut wire = Connection::connect(address)?;
    let began = Instant::now();
    let code = wire.create_topic(&options.topic)?;
    let request_seconds = began.elapsed().as_secs_f64();
    if code != ErrorCode::None.code() {
        return Err(format!("CreateTopics of {}: error {code}", options.topic.topic).into());
    }
    wire.wait_for_leaders(&options.topic)?;
    Ok(serde_json::json!({
        "request_seconds": request_seconds,
        "led_seconds": began.elapsed().as_secs_f64(),
    }))
}
