//! Finds the replication throttle that an operator has set for a move, to explain why the move is slow.

use metadata::Resource;
use record::BrokerId;

use crate::controller_state::ControllerState;

#[derive(Clone, Copy, Debug)]
pub struct Throttle {
    pub bytes_per_second: u64,
    broker: BrokerId,
    /// `leader` or `follower`, as in the names of the configs.
    side: &'static str,
}

impl Throttle {
    /// The lowest throttle on copying a partition from its leader to new replicas.
    pub fn of(
        state: &ControllerState,
        (topic, index): (&str, i32),
        leader: Option<BrokerId>,
        adding: &[BrokerId],
    ) -> Option<Self> {
        let (configs, topic) = (&state.image.configs, Resource::topic(topic));
        configs.of(&topic)?;
        let on = |side: &'static str, broker: BrokerId| {
            if !configs.lists_replica(&topic, &format!("{side}.replication.throttled.replicas"), index, broker) {
                return None;
            }
            let rate = configs.dynamic_broker_value(broker, &format!("{side}.replication.throttled.rate"))?;
            Some(Self { bytes_per_second: rate.trim().parse().ok()?, broker, side })
        };
        let of_followers = adding.iter().filter_map(|broker| on("follower", *broker));
        let of_leader = leader.filter(|_| !adding.is_empty()).and_then(|leader| on("leader", leader));
        of_followers.chain(of_leader).min_by_key(|throttle| throttle.bytes_per_second)
    }

    /// Says that the throttle keeps a partition with this write rate from catching up, and names the remedy.
    pub fn explain(&self, (topic, index): (&str, i32), write_rate: u64) -> String {
        let Self { bytes_per_second, broker, side } = self;
        format!(
            "The move of {topic}-{index} cannot end: {side}.replication.throttled.rate of broker {broker} is \
             {bytes_per_second} bytes per second, and producers write {write_rate}. Raise or delete the throttle."
        )
    }
}
