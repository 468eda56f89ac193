//! The configs of healing and balancing, and the shorter waits that follow from them.

use std::time::Duration;

use config_keys::{Value, broker_key};
use metadata::configs::Layers;

use crate::balancing_keys::{BALANCE_AFTER, DISK_PERCENT_MAX, HEAL_AFTER};
use crate::controller_state::ControllerState;

pub const MINUTE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub struct Settings {
    /// `None` switches healing off.
    pub heal_after: Option<Duration>,
    /// `None` switches the balancing of new brokers and the relief of disks off.
    pub balance_after: Option<Duration>,
    pub disk_percent_max: u8,
}

impl Settings {
    pub fn of(state: &ControllerState) -> Self {
        let options = &state.options;
        let layers = Layers {
            dynamic: None,
            ..Layers::of_broker(&state.image.configs, options.node_id, &options.broker_configs)
        };
        let read = |name: &str| {
            let key = broker_key(name).expect("the name is in the table");
            let valid = layers.broker_values(name).find_map(|(text, _)| match key.parse(text) {
                Ok(Value::Number(number)) => Some(number),
                _ => None,
            });
            valid.expect("the key has a default")
        };
        let wait = |ms: i64| u64::try_from(ms).ok().map(Duration::from_millis);
        let is_set =
            [layers.dynamic_default, layers.fixed].iter().flatten().any(|it| it.value(BALANCE_AFTER).is_some());
        // An earlier release did not record explicit assignments, so balancing could undo them.
        let may_balance = is_set || state.image.operations.is_created_with_balancing();
        Self {
            heal_after: wait(read(HEAL_AFTER)),
            balance_after: wait(read(BALANCE_AFTER)).filter(|_| may_balance),
            disk_percent_max: read(DISK_PERCENT_MAX).clamp(0, 100) as u8,
        }
    }

    /// Limits a wait to that of healing, so that an operator who shortens that one gets a quick cluster throughout.
    pub fn at_most_heal_wait(&self, wait: Duration) -> Duration {
        self.heal_after.map_or(wait, |after| after.min(wait))
    }

    /// After this time without progress, a move gets another leader or another target. It stays well above the interval
    /// of the reports that show progress. A target that has failed is passed over for as long.
    pub fn stall_timeout(&self) -> Duration {
        self.at_most_heal_wait(10 * MINUTE).max(MINUTE)
    }

    /// A move is cancelled once its target's directory is fuller than this. A limit of 100 switches that off.
    pub fn cancel_percent(&self) -> u8 {
        (self.disk_percent_max + 10).clamp(95, 99).max(self.disk_percent_max)
    }
}
