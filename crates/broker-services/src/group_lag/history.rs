//! Writes the lag of groups to the broker's history, and derives series and trends from it.
use private_api::groups::{GroupLag, LagSeries, LagTrend};
use private_api::history::{LagHistory, Range};

use super::measurement::Turn;
use super::state::LagSnapshot;
use crate::broker::Broker;

/// A sample also stands for the steps after it for this long, because the lag is sampled less often than the finest
/// steps. A longer pause is a gap.
const HOLD_MS: u64 = 65_000;
/// The trend compares the lag with the oldest sample of this age.
const TREND_AGE_MS: std::ops::RangeInclusive<u64> = 10_000..=65_000;
/// Consumers commit every five seconds by default, so their lag goes up and down by that much.
const TREND_SECONDS_MIN: f64 = 6.0;

pub(super) async fn record(broker: &Broker, before: &LagSnapshot, snapshot: &LagSnapshot) {
    for gone in before.groups.iter().filter(|group| snapshot.find(&group.group).is_none()) {
        broker.activity.forget_group(&gone.group);
    }
    // A sum that lacks the partitions of a broker which is down would look like progress.
    let is_complete = |group: &GroupLag| group.topics.iter().all(|topic| topic.partitions_unknown == 0);
    let mut turn = Turn::default();
    for group in &snapshot.groups {
        turn.spend(1).await;
        if let Some(lag) = group.lag.filter(|_| is_complete(group)) {
            broker.activity.record_lag(&group.group, lag, group.lag_ms.map(|lag_ms| lag_ms as f64 / 1000.0));
        }
    }
}

/// Gives each step of a range its sample.
pub fn series(history: &LagHistory, range: Range) -> LagSeries {
    let (step_ms, steps) = (range.step_ms(), range.steps());
    let mut series = LagSeries { records: vec![None; steps], seconds: vec![None; steps] };
    for sample in &history.samples {
        let steps_ago = (sample.age_ms / step_ms) as usize;
        let held = steps_ago.saturating_sub((HOLD_MS / step_ms).max(1) as usize)..=steps_ago.min(steps - 1);
        for index in held.map(|steps_ago| steps - 1 - steps_ago) {
            (series.records[index], series.seconds[index]) = (Some(sample.records), sample.seconds);
        }
    }
    series
}

pub fn trend(broker: &Broker, group: &GroupLag) -> Option<LagTrend> {
    trend_of(&broker.activity.lag_history(&group.group, Range::Minutes), group.lag_ms? as f64 / 1000.0)
}

fn trend_of(history: &LagHistory, seconds: f64) -> Option<LagTrend> {
    let earlier =
        history.samples.iter().filter(|sample| TREND_AGE_MS.contains(&sample.age_ms)).find_map(|it| it.seconds)?;
    Some(match seconds - earlier {
        change if change > TREND_SECONDS_MIN => LagTrend::Rising,
        change if change < -TREND_SECONDS_MIN => LagTrend::Falling,
        _ => LagTrend::Steady,
    })
}

#[cfg(test)]
mod tests {
    use private_api::history::LagSample;

    use super::*;

    fn history(samples: &[(u64, f64)]) -> LagHistory {
        let sample =
            |&(age_ms, seconds): &(u64, f64)| LagSample { age_ms, records: seconds * 10.0, seconds: Some(seconds) };
        LagHistory { samples: samples.iter().map(sample).collect(), ..Default::default() }
    }

    #[test]
    fn a_sample_holds_until_the_next_but_not_across_a_long_pause() {
        let series = series(&history(&[(200_000, 1.0), (10_000, 2.0), (4000, 3.0)]), Range::Minutes);
        let at = |age_ms: usize| series.seconds[series.seconds.len() - 1 - age_ms / 2000];
        let values = [202_000, 200_000, 140_000, 100_000, 6000, 4000, 0].map(at);
        assert_eq!(values, [None, Some(1.0), Some(1.0), None, Some(2.0), Some(3.0), Some(3.0)]);
    }

    #[test]
    fn the_trend_ignores_the_rhythm_of_commits_and_needs_an_earlier_sample() {
        let last_minute = history(&[(200_000, 0.0), (60_000, 20.0), (0, 99.0)]);
        let trends = [5.0, 24.0, 80.0].map(|seconds| trend_of(&last_minute, seconds));
        assert_eq!(trends, [LagTrend::Falling, LagTrend::Steady, LagTrend::Rising].map(Some));
        assert_eq!(trend_of(&history(&[(2000, 0.0)]), 50.0), None);
    }
}
