//! Writes the two text formats that Prometheus reads: its own (0.0.4) and OpenMetrics 1.0. The output is sent in
//! chunks, so that a scrape of any size needs only a bounded buffer.
use std::fmt::{self, Write as _};

use bytes::Bytes;
use tokio::sync::mpsc;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Format {
    OpenMetrics,
    Prometheus,
}

/// The type of all samples of a metric family.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MetricKind {
    Counter,
    Gauge,
    Histogram,
    Summary,
}

#[derive(Clone, Copy, Debug)]
pub enum Value {
    Float(f64),
    Signed(i64),
    Unsigned(u64),
}

/// The error that the scraper has closed its connection.
#[derive(Debug)]
pub struct ScraperGone;

/// The response body that is being written for one scrape.
pub struct MetricsPage {
    format: Format,
    text: String,
    chunks: mpsc::Sender<Bytes>,
}

/// The buffered text is sent as a chunk when it has reached this size.
const CHUNK_BYTES: usize = 32 * 1024;
/// The suffix that OpenMetrics requires in the name of a counter.
const TOTAL: &str = "_total";

impl Format {
    /// The format that the `Accept` header prefers. Without a preference it is the Prometheus format.
    pub fn accepted(accept: &str) -> Format {
        let quality = |format: Format| {
            let of_format = accept.split(',').filter(|range| format.is_named_by(range.split(';').next().unwrap_or("")));
            of_format.map(quality_of).fold(0.0, f64::max)
        };
        match quality(Format::OpenMetrics) > quality(Format::Prometheus) {
            true => Format::OpenMetrics,
            false => Format::Prometheus,
        }
    }

    pub fn content_type(self) -> &'static str {
        match self {
            Format::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Format::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
        }
    }

    fn is_named_by(self, media_type: &str) -> bool {
        let name = match self {
            Format::OpenMetrics => "application/openmetrics-text",
            Format::Prometheus => "text/plain",
        };
        media_type.trim().eq_ignore_ascii_case(name)
    }
}

fn quality_of(range: &str) -> f64 {
    let parameters = range.split(';').skip(1);
    let quality = parameters.filter_map(|parameter| parameter.trim().strip_prefix("q=")).next();
    quality.map_or(1.0, |quality| quality.trim().parse().unwrap_or(0.0))
}

impl MetricsPage {
    pub(crate) fn new(format: Format) -> (MetricsPage, mpsc::Receiver<Bytes>) {
        let (chunks, receiver) = mpsc::channel(1);
        (MetricsPage { format, text: String::with_capacity(CHUNK_BYTES + CHUNK_BYTES / 4), chunks }, receiver)
    }

    /// Writes the header of a metric family. `name` is that of its samples, including a counter's `_total`.
    pub fn family(&mut self, name: &str, kind: MetricKind, unit: Option<&str>, help: &str) {
        let (name, kind) = match (self.format, kind) {
            (Format::OpenMetrics, MetricKind::Counter) => match name.strip_suffix(TOTAL) {
                Some(name) => (name, "counter"),
                // Names from other exporters must not change, and OpenMetrics allows no counter without `_total`.
                None => (name, "unknown"),
            },
            (_, MetricKind::Counter) => (name, "counter"),
            (_, MetricKind::Gauge) => (name, "gauge"),
            (_, MetricKind::Histogram) => (name, "histogram"),
            (_, MetricKind::Summary) => (name, "summary"),
        };
        let help = Escaped { text: help, quotes: self.format == Format::OpenMetrics };
        let _ = writeln!(self.text, "# HELP {name} {help}\n# TYPE {name} {kind}");
        if let (Format::OpenMetrics, Some(unit)) = (self.format, unit) {
            let _ = writeln!(self.text, "# UNIT {name} {unit}");
        }
    }

    /// Writes one sample line. `suffix` is `_bucket`, `_count`, `_sum` or empty, and the labels keep their order.
    pub fn sample(&mut self, name: &str, suffix: &str, labels: &[(&str, &str)], value: Value) {
        self.text.push_str(name);
        self.text.push_str(suffix);
        for (index, (label, text)) in labels.iter().enumerate() {
            self.text.push(if index == 0 { '{' } else { ',' });
            let _ = write!(self.text, "{label}=\"{}\"", Escaped { text, quotes: true });
        }
        if !labels.is_empty() {
            self.text.push('}');
        }
        let _ = writeln!(self.text, " {value}");
    }

    /// Sends the buffered text if it fills a chunk. Must be called often, since it also lets other tasks run.
    pub async fn send_if_full(&mut self) -> Result<(), ScraperGone> {
        match self.text.len() {
            CHUNK_BYTES.. => self.send().await,
            _ => Ok(()),
        }
    }

    /// Finishes the response, and sends the remaining text.
    pub async fn end(mut self) -> Result<(), ScraperGone> {
        if self.format == Format::OpenMetrics {
            self.text.push_str("# EOF\n");
        }
        self.send().await
    }

    async fn send(&mut self) -> Result<(), ScraperGone> {
        let chunk = Bytes::copy_from_slice(self.text.as_bytes());
        self.text.clear();
        self.chunks.send(chunk).await.map_err(|_| ScraperGone)
    }
}

/// Formats a text with the escaping that a HELP line or a label value requires.
struct Escaped<'t> {
    text: &'t str,
    quotes: bool,
}

impl fmt::Display for Escaped<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_special = |letter: char| matches!(letter, '\\' | '\n') || (self.quotes && letter == '"');
        if !self.text.contains(is_special) {
            return f.write_str(self.text);
        }
        self.text.chars().try_for_each(|letter| match letter {
            '\\' => f.write_str("\\\\"),
            '\n' => f.write_str("\\n"),
            '"' if self.quotes => f.write_str("\\\""),
            letter => f.write_char(letter),
        })
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Float(value) if value.is_nan() => f.write_str("NaN"),
            Value::Float(value) if value.is_infinite() => f.write_str(if *value > 0.0 { "+Inf" } else { "-Inf" }),
            Value::Float(value) => value.fmt(f),
            Value::Signed(value) => value.fmt(f),
            Value::Unsigned(value) => value.fmt(f),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_the_one_that_is_liked_best() {
        let prometheus_3 = "application/openmetrics-text;version=1.0.0;escaping=allow-utf-8;q=0.6,\
                            application/openmetrics-text;version=0.0.1;q=0.5,text/plain;version=1.0.0;q=0.4,\
                            text/plain;version=0.0.4;q=0.3,*/*;q=0.2";
        assert_eq!(Format::accepted(prometheus_3), Format::OpenMetrics);
        for plain in ["", "*/*", "text/plain", "application/openmetrics-text;q=0", "text/html,*/*;q=0.8"] {
            assert_eq!(Format::accepted(plain), Format::Prometheus, "{plain}");
        }
        let rather_plain = "application/openmetrics-text; q=0.5, text/plain; q=0.7";
        assert_eq!(Format::accepted(rather_plain), Format::Prometheus);
        assert_eq!(Format::accepted("Application/OpenMetrics-Text"), Format::OpenMetrics);
    }

    fn written(format: Format) -> String {
        let (mut page, _) = MetricsPage::new(format);
        page.family("a_total", MetricKind::Counter, None, "Back\\slash, \"quotes\"\nand a line");
        page.sample("a_total", "", &[], Value::Unsigned(7));
        page.family("oldpersec", MetricKind::Counter, None, "A counter of others");
        page.sample("oldpersec", "", &[("topic", "a\"b\\c\nd")], Value::Signed(-1));
        page.family("b_seconds", MetricKind::Histogram, Some("seconds"), "Times");
        page.sample("b_seconds", "_bucket", &[("x", "y"), ("le", "+Inf")], Value::Float(0.25));
        page.text
    }

    #[test]
    fn prometheus_reads_it() {
        let expected = r#"# HELP a_total Back\\slash, "quotes"\nand a line
# TYPE a_total counter
a_total 7
# HELP oldpersec A counter of others
# TYPE oldpersec counter
oldpersec{topic="a\"b\\c\nd"} -1
# HELP b_seconds Times
# TYPE b_seconds histogram
b_seconds_bucket{x="y",le="+Inf"} 0.25
"#;
        assert_eq!(written(Format::Prometheus), expected);
    }

    #[test]
    fn openmetrics_has_its_own_rules() {
        let expected = r#"# HELP a Back\\slash, \"quotes\"\nand a line
# TYPE a counter
a_total 7
# HELP oldpersec A counter of others
# TYPE oldpersec unknown
oldpersec{topic="a\"b\\c\nd"} -1
# HELP b_seconds Times
# TYPE b_seconds histogram
# UNIT b_seconds seconds
b_seconds_bucket{x="y",le="+Inf"} 0.25
"#;
        assert_eq!(written(Format::OpenMetrics), expected);
    }
}
