//! Writes the transaction coordinator's metrics: transactional ids by state, and the oldest transaction's age.
use broker_services::Broker;
use coordinator::transaction::TransactionState;
use http_server::prometheus_format::ScraperGone;

use crate::sample_writer::MetricsWriter;

pub async fn write(report: &mut MetricsWriter, broker: &Broker) -> Result<(), ScraperGone> {
    let mut counts = [0_u64; TransactionState::ALL.len()];
    let mut oldest_ms = None;
    // Transactions in a partition that is still loading are left out.
    broker.transactions.each(|transaction| {
        counts[transaction.state as usize] += 1;
        if transaction.state == TransactionState::Ongoing || transaction.state.is_prepared() {
            oldest_ms =
                Some(oldest_ms.map_or(transaction.started_ms, |oldest: i64| oldest.min(transaction.started_ms)));
        }
    });
    report
        .family("ottla_transactional_ids", |samples| {
            for (state, count) in TransactionState::ALL.iter().zip(counts) {
                samples.add(&[("state", state.name())], count);
            }
        })
        .await?;
    let age_ms = oldest_ms.map_or(0, |oldest_ms| broker.env.clock.wall_ms().saturating_sub(oldest_ms).max(0));
    report.one("ottla_transaction_longest_seconds", age_ms as f64 / 1000.0).await
}
