//! Generates `docs/configuration.md` from the key tables, so that the page always matches the code.
use std::fmt::Write as _;

use config_keys::{
    ConfigKey, Effect, Rule, Unit, UpdateMode, broker_sections, client_metrics_keys, group_keys, topic_keys,
};

use crate::default_value_overrides::DEVIATIONS;

const INTRODUCTION: &str = include_str!("page.md");

/// Returns the text of `docs/configuration.md`.
pub fn configuration_page() -> String {
    let mut page = INTRODUCTION.to_owned();
    let line = |page: &mut String, text: String| {
        page.push_str(&text);
        page.push('\n');
    };
    line(&mut page, "\n## Every difference from Kafka's defaults\n".to_owned());
    line(&mut page, "| key | Kafka | `ottla server` | `ottla dev` | why |\n|---|---|---|---|---|".to_owned());
    for deviation in DEVIATIONS {
        let unchanged = if deviation.name.starts_with("ottla.") { "off" } else { "as Kafka" };
        let server = deviation.server.map_or(unchanged.to_owned(), code);
        let dev = deviation.dev.map_or_else(|| server.clone(), code);
        let kafka = deviation.kafka;
        line(&mut page, format!("| `{}` | {kafka} | {server} | {dev} | {} |", deviation.name, deviation.why));
    }
    line(&mut page, "\n## Every key of brokers\n".to_owned());
    line(&mut page, legend());
    for area in broker_sections() {
        line(&mut page, format!("\n### {}\n", area.heading));
        line(&mut page, table(&area.keys, "at runtime", |key| at_runtime(key).to_owned()));
    }
    for (owners, keys) in
        [("topics", topic_keys()), ("groups", group_keys()), ("client metrics subscriptions", client_metrics_keys())]
    {
        line(&mut page, format!("\n## Every key of {owners}\n\nEach of these keys can be altered at runtime.\n"));
        let synonyms = |key: &ConfigKey| key.synonyms.iter().map(|name| code(name)).collect::<Vec<_>>().join(", ");
        line(&mut page, table(keys, "default from the broker's", synonyms));
    }
    page
}

fn legend() -> String {
    let count = |of: fn(&Effect) -> bool| {
        broker_sections().iter().flat_map(|area| &area.keys).filter(|key| of(&key.effect)).count()
    };
    let served = count(|effect| matches!(effect, Effect::Served));
    let without = count(|effect| matches!(effect, Effect::WithoutEffect(_)));
    let refused = count(|effect| matches!(effect, Effect::Refused(_)));
    format!(
        "Of {} keys {served} do what they do in Kafka, {without} are accepted without effect, and {refused} \
         are refused unless they have their default, since ignoring them would do harm.",
        served + without + refused
    )
}

/// Formats a Markdown table of keys, with one extra column whose cells come from `cell`.
fn table(keys: &[ConfigKey], column: &str, cell: fn(&ConfigKey) -> String) -> String {
    let heading =
        format!("| key | type | default | may be | effect | {column} | what it is |\n|---|---|---|---|---|---|---|");
    keys.iter().fold(heading, |table, key| table + "\n" + &row(key, &cell(key)))
}

/// The "at runtime" cell of a broker key, which says whether it can be altered. `page.md` explains the values.
fn at_runtime(key: &ConfigKey) -> &'static str {
    match key.update_mode {
        UpdateMode::ReadOnly => "no",
        _ if key.at_start || matches!(key.effect, Effect::Refused(_)) => "no, unlike Kafka",
        _ if key.runtime_only => "yes, and only at runtime",
        _ if key.effect != Effect::Served => "accepted",
        UpdateMode::PerBroker => "per broker",
        UpdateMode::ClusterWide => "yes",
    }
}

fn row(key: &ConfigKey, cell: &str) -> String {
    let mut row = format!("| `{}` | {} | ", key.name, key.kind);
    row.push_str(&key.default.map_or("null".to_owned(), code));
    let unit = match key.unit() {
        Unit::Bytes => "bytes",
        Unit::Count => "",
        Unit::Hours => "hours",
        Unit::Milliseconds => "ms",
        Unit::Minutes => "minutes",
        Unit::Seconds => "seconds",
    };
    let rule = match &key.rule {
        Rule::Any | Rule::AlsoEmpty => String::new(),
        rule => rule.to_string(),
    };
    let separator = if unit.is_empty() || rule.is_empty() { "" } else { ", " };
    let _ = write!(row, " | {unit}{separator}{rule} | ");
    row.push_str(&match key.effect {
        Effect::Served => "yes".to_owned(),
        Effect::WithoutEffect(why) => format!("none: {why}"),
        Effect::Refused(why) => format!("refused: {why}"),
    });
    let _ = write!(row, " | {cell} | {} |", key.documentation);
    row
}

fn code(text: &str) -> String {
    if text.is_empty() { "empty".to_owned() } else { format!("`{text}`") }
}
