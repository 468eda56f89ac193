//! Writes the samples of metric families to the response, under each selected name, and skips unselected families.
use std::time::Duration;

use env::counters::{Distribution, OCTAVES};
use http_server::prometheus_format::{MetricsPage, ScraperGone, Value};

use crate::metric_definitions;
use crate::scrape_filter::Selection;

pub struct MetricsWriter {
    page: MetricsPage,
    pub selection: Selection,
}

/// The name of a metric family, and the function that extracts its value from a row.
pub type Column<R, V> = (&'static str, fn(&R) -> V);

pub type Labels<'l> = &'l [(&'l str, &'l str)];

/// Writes the samples of one metric family under one of its names.
pub struct Samples<'r> {
    page: &'r mut MetricsPage,
    name: &'static str,
    /// The number of doublings from one histogram bucket bound to the next.
    octaves: u32,
}

/// How many rows a scrape reads or writes before it yields to other tasks. The runtime looks at the sockets only after
/// some 60 such turns.
pub const ROWS_AT_ONCE: usize = 32;

/// The smallest histogram bucket bound, as a power of two in microseconds: 64 µs.
const OCTAVES_FIRST: u32 = 6;
/// The largest histogram bucket bound, as a power of two in microseconds: about 17 seconds.
const OCTAVES_LAST: u32 = 24;
const _: () = assert!(OCTAVES_LAST < OCTAVES);

/// The quantiles of Kafka's MBeans, with their labels as the JMX exporter's rules write them.
const QUANTILES: &[(f64, &str)] =
    &[(0.5, "0.50"), (0.75, "0.75"), (0.95, "0.95"), (0.98, "0.98"), (0.99, "0.99"), (0.999, "0.999")];

impl MetricsWriter {
    pub fn new(page: MetricsPage, selection: Selection) -> Self {
        Self { page, selection }
    }

    /// Writes the samples of a family, once for each of its names.
    pub async fn family(&mut self, name: &str, mut write: impl FnMut(&mut Samples<'_>)) -> Result<(), ScraperGone> {
        let family = metric_definitions::find(name);
        for name in self.selection.names(family) {
            self.page.family(name, family.kind, family.unit, family.help);
            write(&mut Samples { page: &mut self.page, name, octaves: 1 });
            self.page.send_if_full().await?;
        }
        Ok(())
    }

    /// Writes a metric family that has a single sample without labels.
    pub async fn one(&mut self, name: &str, value: impl Into<Number>) -> Result<(), ScraperGone> {
        let value = value.into();
        self.family(name, |samples| samples.add(&[], value)).await
    }

    /// Writes a metric family with samples for each row. The output is streamed, so there may be any number of rows.
    pub async fn rows<R>(
        &mut self,
        name: &str,
        rows: &[R],
        mut write: impl FnMut(&mut Samples<'_>, &R),
    ) -> Result<(), ScraperGone> {
        if rows.is_empty() {
            return Ok(());
        }
        let family = metric_definitions::find(name);
        for name in self.selection.names(family) {
            self.page.family(name, family.kind, family.unit, family.help);
            for (count, row) in (1..).zip(rows) {
                write(&mut Samples { page: &mut self.page, name, octaves: 1 }, row);
                self.page.send_if_full().await?;
                // Sending does not wait while the scraper keeps up.
                if count % ROWS_AT_ONCE == 0 {
                    env::yield_now().await;
                }
            }
        }
        Ok(())
    }

    pub async fn end(self) -> Result<(), ScraperGone> {
        self.page.end().await
    }
}

impl Samples<'_> {
    pub fn add(&mut self, labels: Labels<'_>, value: impl Into<Number>) {
        self.page.sample(self.name, "", labels, value.into().0);
    }

    /// Writes a sample without the labels that have no value, as a sum over them lacks them too.
    pub fn add_with_known_labels(&mut self, labels: &[(&str, Option<&str>)], value: impl Into<Number>) {
        let known: Vec<(&str, &str)> = labels.iter().filter_map(|&(name, text)| Some((name, text?))).collect();
        self.add(&known, value);
    }

    /// Writes a histogram in seconds.
    pub fn histogram(&mut self, labels: Labels<'_>, distribution: &Distribution) {
        let mut with_bound = labels.to_vec();
        with_bound.push(("le", ""));
        let last = with_bound.len() - 1;
        for octave in (OCTAVES_FIRST..=OCTAVES_LAST).step_by(self.octaves as usize) {
            let bound = bound(octave);
            let mut with_bound = with_bound.clone();
            with_bound[last].1 = &bound;
            self.page.sample(self.name, "_bucket", &with_bound, Value::Unsigned(distribution.count_below(octave)));
        }
        with_bound[last].1 = "+Inf";
        let count = Value::Unsigned(distribution.count());
        self.page.sample(self.name, "_bucket", &with_bound, count);
        self.page.sample(self.name, "_count", labels, count);
        self.page.sample(self.name, "_sum", labels, Value::Float(distribution.sum().as_secs_f64()));
    }

    /// Writes a histogram with half as many buckets: each bound is four times the previous one.
    pub fn coarse_histogram(&mut self, labels: Labels<'_>, distribution: &Distribution) {
        self.octaves = 2;
        self.histogram(labels, distribution);
        self.octaves = 1;
    }

    /// Writes a summary in milliseconds. The quantiles come from `recent`, and the count and the sum from `all`.
    pub fn summary_ms(&mut self, labels: Labels<'_>, all: &Distribution, recent: &Distribution) {
        let mut with_quantile = labels.to_vec();
        with_quantile.push(("quantile", ""));
        let last = with_quantile.len() - 1;
        for (share, quantile) in QUANTILES {
            with_quantile[last].1 = quantile;
            // Without values a quantile is 0, as in Kafka's MBeans. NaN would leave gaps in the graphs of an idle
            // broker.
            let value = millis(recent.quantile(*share).unwrap_or_default());
            self.page.sample(self.name, "", &with_quantile, Value::Float(value));
        }
        self.page.sample(self.name, "_count", labels, Value::Unsigned(all.count()));
        self.page.sample(self.name, "_sum", labels, Value::Float(millis(all.sum())));
    }
}

fn millis(took: Duration) -> f64 {
    took.as_secs_f64() * 1000.0
}

/// Formats a bucket bound in seconds as OpenMetrics requires: only numbers below 0.0001 have an exponent.
fn bound(octave: u32) -> String {
    match octave {
        6 => "6.4e-05".to_owned(),
        octave => (f64::from(1_u32 << octave) / 1e6).to_string(),
    }
}

/// A sample value. It converts from all the numeric types that metrics use.
#[derive(Clone, Copy)]
pub struct Number(Value);

impl From<bool> for Number {
    fn from(value: bool) -> Self {
        Number(Value::Unsigned(value.into()))
    }
}

impl From<f64> for Number {
    fn from(value: f64) -> Self {
        Number(Value::Float(value))
    }
}

impl From<i32> for Number {
    fn from(value: i32) -> Self {
        Number(Value::Signed(value.into()))
    }
}

impl From<i64> for Number {
    fn from(value: i64) -> Self {
        Number(Value::Signed(value))
    }
}

impl From<u64> for Number {
    fn from(value: u64) -> Self {
        Number(Value::Unsigned(value))
    }
}

impl From<usize> for Number {
    fn from(value: usize) -> Self {
        Number(Value::Unsigned(value as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bounds_are_written_as_other_implementations_write_them() {
        let bounds: Vec<String> = (OCTAVES_FIRST..=OCTAVES_LAST).map(bound).collect();
        assert_eq!(bounds[..4], ["6.4e-05", "0.000128", "0.000256", "0.000512"]);
        assert_eq!(bounds.last().unwrap(), "16.777216");
        for (octave, bound) in (OCTAVES_FIRST..).zip(&bounds) {
            assert_eq!(bound.parse::<f64>().unwrap(), Duration::from_micros(1 << octave).as_secs_f64());
        }
    }
}
