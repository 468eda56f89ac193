//! Lays a sample out as lines of text. Names come last in their rows, so that a narrow terminal cuts no number.
use std::time::Duration;

use private_api::traffic::Throughput;
use serde_json::{Value, json};

use super::View;
use super::sample::Sample;
use crate::table_output::{Table, counted, printable, size, time_span};

const TABLES: [View; 4] = [View::Brokers, View::Topics, View::Groups, View::Clients];
const KEYS: &str = "a all  b brokers  t topics  g groups  c clients  q quit";
/// The live view cuts a client's names to this length, so that one long name does not push the others out of sight.
const NAME_CHARS_MAX: usize = 28;

#[derive(Debug)]
pub(super) struct Line {
    pub text: String,
    pub style: Style,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Style {
    Heading,
    Hint,
    Plain,
    Strong,
}

/// The lines of a printed sample, with at most `limit` topics, groups and clients.
pub(super) fn printed(sample: &Sample, view: View, limit: usize) -> Vec<String> {
    let mut lines = vec![summary(sample)];
    lines.extend(
        sample.problems.iter().chain(&sample.notices).map(|problem| format!("warning: {}", printable(problem))),
    );
    for table in TABLES.into_iter().filter(|table| view.shows(*table)) {
        lines.push(String::new());
        lines.extend(table_lines(sample, table, if table == View::Brokers { usize::MAX } else { limit }, usize::MAX));
    }
    lines
}

/// The lines of the live view: at most `rows`, each of at most `columns` characters.
pub(super) fn fitted(sample: &Sample, view: View, (columns, rows): (usize, usize)) -> Vec<Line> {
    let line = |text: &str, style| Line { text: text.chars().take(columns).collect(), style };
    let mut lines = vec![line(&summary(sample), Style::Strong)];
    let problems = sample.problems.iter().chain(&sample.notices).take((rows / 8).max(1));
    lines.extend(problems.map(|problem| line(&format!("warning: {}", printable(problem)), Style::Strong)));
    let tables: Vec<View> = TABLES.into_iter().filter(|table| view.shows(*table)).collect();
    // Each table has an empty line and a heading above its rows, and the last line names the keys.
    let free = rows.saturating_sub(lines.len() + 2 * tables.len() + 1);
    let heights = share(free, &tables.iter().map(|table| row_count(sample, *table)).collect::<Vec<_>>());
    for (table, height) in tables.into_iter().zip(heights) {
        lines.push(line("", Style::Plain));
        let texts = table_lines(sample, table, height, NAME_CHARS_MAX).into_iter().enumerate();
        lines.extend(texts.map(|(index, text)| line(&text, if index == 0 { Style::Heading } else { Style::Plain })));
    }
    lines.resize_with(rows.saturating_sub(1).max(1), || line("", Style::Plain));
    lines.extend((rows > 1).then(|| line(KEYS, Style::Hint)));
    lines
}

/// Deals `free` rows out in turn, so that what a short table does not need goes to the others.
fn share(mut free: usize, wanted: &[usize]) -> Vec<usize> {
    let mut heights = vec![0; wanted.len()];
    while free > 0 && heights != wanted {
        for (height, wanted) in heights.iter_mut().zip(wanted) {
            if *height < *wanted && free > 0 {
                (*height, free) = (*height + 1, free - 1);
            }
        }
    }
    heights
}

fn summary(sample: &Sample) -> String {
    let seconds = sample.time_ms.div_euclid(1000).rem_euclid(24 * 3600);
    let mut parts = vec![format!("{:02}:{:02}:{:02} UTC", seconds / 3600, seconds / 60 % 60, seconds % 60)];
    if let Some(rates) = sample.cluster {
        parts.push(format!("in {}/s  out {}/s", size(rates.bytes_in as u64), size(rates.bytes_out as u64)));
    }
    let counts = TABLES.into_iter().zip(["broker", "busy topic", "group", "client"]);
    let known = counts.filter(|(table, _)| sample.cluster.is_some() || matches!(table, View::Topics | View::Groups));
    parts
        .push(known.map(|(table, noun)| counted(row_count(sample, table) as u64, noun)).collect::<Vec<_>>().join(", "));
    parts.join("  ")
}

fn row_count(sample: &Sample, table: View) -> usize {
    match table {
        View::All | View::Brokers => sample.brokers.len(),
        View::Clients => sample.clients.len(),
        View::Groups => sample.groups.len(),
        View::Topics => sample.topics.len(),
    }
}

/// The heading and the first `rows` rows of a table. [`Table`] escapes the names.
fn table_lines(sample: &Sample, table: View, rows: usize, name_chars_max: usize) -> Vec<String> {
    let name = |text: &str| match text.char_indices().nth(name_chars_max - 1) {
        Some((at, last)) if at + last.len_utf8() < text.len() => json!(format!("{}…", &text[..at])),
        _ => json!(text),
    };
    let (columns, cells): (&'static [&'static str], Vec<Vec<Value>>) = match table {
        View::All | View::Brokers => {
            let rows = sample.brokers.iter().take(rows).map(|it| {
                let [produce, fetch] = [it.produce_p99_ms, it.fetch_p99_ms].map(|ms| json!(ms.map(rounded)));
                let load = [rounded(it.requests), json!(it.connections), produce, fetch, json!(it.broker)];
                [&bytes(&it.rates)[..], &load].concat()
            });
            (
                &["IN/S=bytes", "OUT/S=bytes", "REQ/S", "CONNS", "PRODUCE_P99_MS", "FETCH_P99_MS", "BROKER"],
                rows.collect(),
            )
        }
        View::Topics => {
            let rows = sample.topics.iter().take(rows).map(|it| {
                let records = [rounded(it.rates.records_in), rounded(it.rates.records_out), json!(it.topic)];
                [&bytes(&it.rates)[..], &records].concat()
            });
            (&["IN/S=bytes", "OUT/S=bytes", "RECORDS_IN/S", "RECORDS_OUT/S", "TOPIC"], rows.collect())
        }
        View::Groups => {
            let rows = sample.groups.iter().take(rows).map(|it| {
                let behind = it.lag_ms.map(|ms| time_span(Duration::from_millis(ms)));
                vec![json!(it.lag), json!(behind), json!(it.trend), json!(it.members), json!(it.state), json!(it.group)]
            });
            (&["LAG", "LAG_TIME", "TREND", "MEMBERS", "STATE", "GROUP"], rows.collect())
        }
        View::Clients => {
            let rows = sample.clients.iter().take(rows).map(|it| {
                let who = &it.identity;
                let library =
                    who.library.as_ref().zip(who.version.as_ref()).map(|(it, at)| name(&format!("{it}/{at}")));
                let load = [rounded(it.requests), json!((it.throttle_ms > 0).then_some(it.throttle_ms))];
                let names = [name(&who.client_id), name(&who.principal), json!(who.address), json!(library)];
                [&bytes(&it.rates)[..], &load, &names].concat()
            });
            let columns =
                &["IN/S=bytes", "OUT/S=bytes", "REQ/S", "THROTTLE_MS", "CLIENT", "PRINCIPAL", "ADDRESS", "LIBRARY"];
            (columns, rows.collect())
        }
    };
    let mut table = Table::new(columns).with_sizes();
    cells.into_iter().for_each(|row| table.row(row));
    table.lines()
}

fn bytes(rates: &Throughput) -> [Value; 2] {
    [rates.bytes_in, rates.bytes_out].map(|rate| json!(rate.ceil() as u64))
}

/// Keeps decimals only where they matter.
fn rounded(number: f64) -> Value {
    match number {
        0.0 | 10.0.. => json!(number.round() as u64),
        ..1.0 => json!((number * 100.0).ceil() / 100.0),
        _ => json!((number * 10.0).round() / 10.0),
    }
}

#[cfg(test)]
mod tests {
    use super::super::sample::{GroupRow, TopicRow};
    use super::*;

    fn sample() -> Sample {
        let rates = Throughput { bytes_in: 1536.0, bytes_out: 0.0, records_in: 12.4, records_out: 0.0 };
        let group = "evil\x1b[2J\n\u{202e}".to_owned();
        Sample {
            topics: (0..100).map(|number| TopicRow { topic: format!("topic-{number:0>40}"), rates }).collect(),
            groups: vec![GroupRow {
                group,
                state: "Empty".into(),
                members: None,
                lag: Some(7),
                lag_ms: None,
                lag_unassigned: None,
                trend: None,
            }],
            problems: vec!["broker 2\x07 does not respond".to_owned(); 30],
            ..Sample::default()
        }
    }

    #[test]
    fn the_view_fits_every_terminal_and_has_no_control_characters() {
        for (columns, rows) in [(1, 1), (5, 2), (20, 7), (80, 24), (300, 200)] {
            for view in TABLES.into_iter().chain([View::All]) {
                let lines = fitted(&sample(), view, (columns, rows));
                assert_eq!(lines.len(), rows);
                assert!(lines.iter().all(|line| line.text.chars().count() <= columns), "{lines:?}");
                assert!(lines.iter().all(|line| !line.text.contains(['\x1b', '\n', '\x07', '\u{202e}'])), "{lines:?}");
            }
        }
        assert!(!printed(&sample(), View::All, 5).concat().contains(['\x1b', '\n', '\x07', '\u{202e}']));
    }

    #[test]
    fn a_long_table_gets_the_rows_that_short_ones_leave() {
        let lines = fitted(&sample(), View::All, (80, 24));
        let count = |text: &str| lines.iter().filter(|line| line.text.contains(text)).count();
        assert_eq!((count("topic-0"), count("evil"), count("PRINCIPAL"), count("q quit")), (10, 1, 1, 1), "{lines:#?}");
    }
}
