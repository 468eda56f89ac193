//! Writes the metrics of Iceberg tables. A broker has none while no topic has a table.
use broker_services::Broker;
use http_server::prometheus_format::ScraperGone;
use private_api::tables::{DescribeTables, TableContents, TableState, TableStatus};

use crate::sample_writer::{Column, MetricsWriter};

const STATES: [(TableState, &str); 6] = [
    (TableState::UpToDate, "up-to-date"),
    (TableState::Waiting, "waiting"),
    (TableState::Writing, "writing"),
    (TableState::Starting, "starting"),
    (TableState::Blocked, "blocked"),
    (TableState::Stopped, "stopped"),
];
const OF_WRITERS: [Column<TableStatus, i64>; 3] = [
    ("ottla_table_lag_records", |it| it.writers.iter().fold(0, |sum, writer| writer.lag_records.0.saturating_add(sum))),
    ("ottla_table_lag_seconds", |it| lag_ms(it) / 1000),
    ("ottla_table_blocked", |it| it.writers.iter().any(|writer| writer.state >= TableState::Blocked).into()),
];
const OF_CONTENTS: [Column<TableContents, i64>; 4] = [
    ("ottla_table_rows", |it| it.rows.0),
    ("ottla_table_failed_records", |it| it.failed_records.0),
    ("ottla_table_files", |it| it.files.0),
    ("ottla_table_size_bytes", |it| it.size_bytes.0),
];

pub async fn write(report: &mut MetricsWriter, broker: &Broker) -> Result<(), ScraperGone> {
    let Some(tables) = &broker.tables else { return Ok(()) };
    let (mut query, mut own, mut count) = (DescribeTables::default(), Vec::new(), 0);
    loop {
        let page = tables.describe(&broker.image(), &query, &|_| true);
        count += page.tables.len();
        own.extend(page.tables.into_iter().filter(|table| !table.writers.is_empty()));
        query.after = page.next;
        if query.after.is_none() {
            break;
        }
        env::yield_now().await;
    }
    if count == 0 {
        return Ok(());
    }
    let in_state = |state| own.iter().flat_map(|table| &table.writers).filter(|it| it.state == state).count() as u64;
    let states = STATES.map(|(state, name)| (name, in_state(state)));
    report
        .rows("ottla_table_writers", &states, |samples, (name, count)| samples.add(&[("state", name)], *count))
        .await?;
    let overdue_ms = own.iter().map(|table| lag_ms(table).saturating_sub(table.commit_ms.0)).fold(0, i64::max);
    report.one("ottla_table_overdue_seconds", overdue_ms / 1000).await?;
    let counters = tables.counters();
    for (name, counter) in [
        ("ottla_table_commits_total", &counters.commits),
        ("ottla_table_dropped_commits_total", &counters.dropped_commits),
        ("ottla_table_written_rows_total", &counters.rows),
        ("ottla_table_undecoded_rows_total", &counters.failed_records),
        ("ottla_table_written_bytes_total", &counters.file_bytes),
        ("ottla_table_missed_records_total", &counters.skipped_offsets),
        ("ottla_table_errors_total", &counters.errors),
        ("ottla_table_upkeep_errors_total", &counters.upkeep_errors),
    ] {
        report.one(name, counter.value()).await?;
    }
    if !report.selection.shows_topics(count) {
        return Ok(());
    }
    for (name, value) in OF_WRITERS {
        report.rows(name, &own, |samples, table| samples.add(&[("topic", &table.topic)], value(table))).await?;
    }
    // One broker reports the contents of a table, so that a sum over the brokers is right.
    own.retain(|table| table.writers.iter().any(|writer| writer.index == 0));
    let loaded: Vec<_> = own.into_iter().filter_map(|table| Some((table.topic, table.contents?))).collect();
    for (name, value) in OF_CONTENTS {
        report
            .rows(name, &loaded, |samples, (topic, contents)| samples.add(&[("topic", topic)], value(contents)))
            .await?;
    }
    Ok(())
}

fn lag_ms(table: &TableStatus) -> i64 {
    table.writers.iter().map(|writer| writer.lag_ms.0).fold(0, i64::max)
}
