//! The history of a cluster, a broker or a topic, merged from what each broker keeps in memory.
use std::collections::BTreeMap;

use env::counters::Distribution;
use private_api::history::{BrokerHistory, DescribeHistory, HistoryStep, Range};
use private_api::traffic::Throughput;

use super::cluster;
use super::traffic::some_results;
use crate::inspect::{self, BROKER_TIMEOUT};
use crate::{Error, Hint, Session};

/// By this time after the start of a step of 2 seconds, every broker has sampled it.
const SAMPLED_AFTER_MS: i64 = 2_500;

pub struct History {
    pub step_ms: u64,
    /// Every step of the range, oldest first.
    pub steps: Vec<Step>,
    /// Sentences that say which brokers lack which part, and why.
    pub notes: Vec<String>,
    pub failures: Vec<Error>,
}

pub struct Step {
    /// When the step began, by the caller's clock.
    pub time_ms: i64,
    /// It is `None` if no broker has the step, or if one lacks it and the others had no traffic.
    pub rates: Option<Throughput>,
    /// The median and the 99th percentile of the latency, in milliseconds, if there was a request.
    pub produce_ms: [Option<f64>; 2],
    pub fetch_ms: [Option<f64>; 2],
}

/// Returns the history of a topic or of all traffic, on one broker or on all.
pub async fn describe(
    session: &Session,
    broker: Option<i32>,
    topic: Option<String>,
    range: Range,
) -> Result<History, Error> {
    let session = &session.with_timeout_max(BROKER_TIMEOUT);
    let brokers = cluster::brokers(session).await?;
    let (query, now_ms) = (DescribeHistory { topic, range }, session.env.clock.wall_ms());
    let (responses, down) = match broker {
        Some(id) if brokers.iter().all(|broker| broker.id != id) => {
            return Err(Error::not_found(format!("there is no broker {id}")).hint(Hint::ListBrokers));
        }
        Some(id) => (BTreeMap::from([(id, inspect::ask(session, id, &query).await)]), Vec::new()),
        None => {
            let responses = inspect::ask_all(session, &query).await?;
            let down = brokers.iter().map(|broker| broker.id).filter(|id| !responses.contains_key(id)).collect();
            (responses, down)
        }
    };
    let (results, failures) = some_results(responses)?;
    let histories: Vec<_> = results.into_iter().filter_map(|(id, history)| Some((id, history?))).collect();
    let mut history = merge(&histories, down.len() + failures.len(), range, now_ms);
    if !down.is_empty() {
        history
            .notes
            .push(format!("The history of {} is missing, since it is lost when a broker stops.", named(&down)));
    }
    Ok(History { failures, ..history })
}

/// `missing` brokers have not responded, so their share of each step is unknown.
fn merge(histories: &[(i32, BrokerHistory)], missing: usize, range: Range, now_ms: i64) -> History {
    let step_ms = range.step_ms() as i64;
    let first = (now_ms - SAMPLED_AFTER_MS).div_euclid(step_ms) + 1 - range.steps() as i64;
    let mut parts: Vec<Vec<&HistoryStep>> = vec![Vec::new(); range.steps()];
    // For each broker, the index of its oldest step.
    let mut starts = Vec::new();
    for (id, history) in histories {
        let mut start = range.steps();
        for step in &history.steps {
            // Rounding puts the steps of a broker whose clock is out of phase into the nearest ones.
            let index = (now_ms.saturating_sub_unsigned(step.age_ms) + step_ms / 2).div_euclid(step_ms) - first;
            if let Some(parts) = usize::try_from(index).ok().and_then(|index| parts.get_mut(index)) {
                parts.push(step);
                start = start.min(index as usize);
            }
        }
        starts.push((*id, start, history.truncated));
    }
    let step = |(number, parts): (i64, &Vec<&HistoryStep>)| {
        let mut rates = Throughput::default();
        parts.iter().for_each(|part| rates.add(&part.rates));
        let is_complete = !parts.is_empty() && parts.len() >= histories.len() + missing;
        let quantiles = |all: Distribution| [0.5, 0.99].map(|share| all.quantile_ms(share));
        Step {
            time_ms: number * step_ms,
            rates: (is_complete || !rates.is_zero()).then_some(rates),
            produce_ms: quantiles(Distribution::from_buckets(parts.iter().flat_map(|part| &part.produce))),
            fetch_ms: quantiles(Distribution::from_buckets(parts.iter().flat_map(|part| &part.fetch))),
        }
    };
    let steps = (first..).zip(&parts).map(step).collect();
    History { step_ms: range.step_ms(), steps, notes: notes(&starts, range), failures: Vec::new() }
}

/// Names the brokers whose history is shorter than that of another, and those whose memory has not sufficed.
fn notes(starts: &[(i32, usize, bool)], range: Range) -> Vec<String> {
    let earliest = starts.iter().map(|(_, start, _)| *start).min().unwrap_or(0);
    // Brokers that start together still do so within a few seconds of each other.
    let is_late = |start: usize| (start - earliest) as u64 * range.step_ms() > range.step_ms().max(10_000);
    let late: Vec<i32> = starts.iter().filter(|it| !it.2 && is_late(it.1)).map(|it| it.0).collect();
    let truncated: Vec<i32> = starts.iter().filter(|it| it.2).map(|it| it.0).collect();
    let mut notes = Vec::new();
    if !late.is_empty() {
        notes.push(format!("The time before the last start of {} shows only the other brokers.", named(&late)));
    }
    if !truncated.is_empty() {
        notes.push(format!(
            "History has reached its memory limit on {}, so older values are missing.",
            named(&truncated)
        ));
    }
    notes
}

fn named(brokers: &[i32]) -> String {
    let ids: Vec<String> = brokers.iter().map(i32::to_string).collect();
    format!("broker{} {}", if ids.len() == 1 { "" } else { "s" }, ids.join(", "))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const NOW_MS: i64 = 1_000_000_600;

    /// A history whose steps have these ages and written bytes.
    fn history(steps: &[(u64, f64)]) -> BrokerHistory {
        let step = |&(age_ms, bytes_in): &(u64, f64)| HistoryStep {
            age_ms,
            rates: Throughput { bytes_in, ..Throughput::default() },
            ..HistoryStep::default()
        };
        BrokerHistory { steps: steps.iter().map(step).collect(), truncated: false }
    }

    fn newest(history: &History, count: usize) -> Vec<Option<f64>> {
        history.steps[150 - count..].iter().map(|step| step.rates.map(|rates| rates.bytes_in)).collect()
    }

    #[test]
    fn brokers_add_up_even_out_of_phase_and_an_unknown_share_is_no_zero() {
        let old = history(&[(u64::MAX, 9.0), (20_600, 0.0), (8_600, 5.0), (6_600, 0.0), (4_600, 0.0), (2_600, 1.0)]);
        let both = [(1, old), (2, history(&[(5_300, 0.0), (3_300, 2.0), (0, 9.0)]))];
        let merged = merge(&both, 0, Range::Minutes, NOW_MS);
        assert_eq!(newest(&merged, 5), [None, Some(5.0), None, Some(0.0), Some(3.0)]);
        assert_eq!(merged.steps[149].time_ms, NOW_MS - 2_600);
        assert_eq!(merged.notes, ["The time before the last start of broker 2 shows only the other brokers."]);
        assert_eq!(newest(&merge(&both, 1, Range::Minutes, NOW_MS), 2), [None, Some(3.0)]);
    }

    #[test]
    fn quantiles_are_those_of_all_requests_and_not_a_mean_of_the_brokers() {
        let broker = |id, ms, count| {
            let (mut history, latency) = (history(&[(2_600, 1.0)]), env::counters::Histogram::new());
            (0..count).for_each(|_| latency.record(Duration::from_millis(ms)));
            history.steps[0].produce = latency.read().buckets();
            (id, BrokerHistory { truncated: true, ..history })
        };
        let merged = merge(&[broker(1, 1, 980), broker(2, 100, 20)], 0, Range::Minutes, NOW_MS);
        let [Some(p50), Some(p99)] = merged.steps[149].produce_ms else { panic!("there were requests") };
        assert!((0.85..1.15).contains(&p50) && (85.0..115.0).contains(&p99), "{p50} {p99}");
        assert_eq!(merged.steps[149].fetch_ms, [None, None]);
        assert_eq!(
            merged.notes,
            ["History has reached its memory limit on brokers 1, 2, so older values are missing."]
        );
    }
}
