//! Describes a metric apart from its value: its names, its type, its labels, its meaning. The tables are in `families`,
//! and the documentation is made from them.
pub use admin::prometheus_format::MetricKind;

pub struct Family {
    /// The name of the samples, with `_total` if this is a counter.
    pub name: &'static str,
    /// The name by Confluent's rules for the same bean of Kafka, if it differs.
    pub confluent: Option<&'static str>,
    pub dialect: Dialect,
    pub kind: MetricKind,
    pub unit: Option<&'static str>,
    /// The names of the labels, without `quantile` and `le`, which come with the type.
    pub labels: &'static [&'static str],
    pub help: &'static str,
}

/// Where the name of a metric comes from.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Dialect {
    /// The name is that of danielqsj/kafka_exporter.
    KafkaExporter,
    /// The name is that of seglo/kafka-lag-exporter.
    KafkaLagExporter,
    /// The name is Ottla's own, or one that every process has.
    Ottla,
    /// The name is made from that of a bean of Kafka, by the rules of Strimzi and of the JMX exporter's examples.
    Strimzi,
}

type Text = &'static str;
type Labels = &'static [&'static str];

const fn family(dialect: Dialect, kind: MetricKind, name: Text, labels: Labels, help: Text) -> Family {
    Family { name, confluent: None, dialect, kind, unit: None, labels, help }
}

pub const fn strimzi(kind: MetricKind, name: Text, labels: Labels, help: Text) -> Family {
    family(Dialect::Strimzi, kind, name, labels, help)
}

pub const fn exporter(name: Text, labels: Labels, help: Text) -> Family {
    family(Dialect::KafkaExporter, MetricKind::Gauge, name, labels, help)
}

pub const fn lag_exporter(name: Text, labels: Labels, help: Text) -> Family {
    family(Dialect::KafkaLagExporter, MetricKind::Gauge, name, labels, help)
}

pub const fn own(kind: MetricKind, name: Text, labels: Labels, help: Text) -> Family {
    family(Dialect::Ottla, kind, name, labels, help)
}

impl Family {
    pub const fn or(mut self, confluent: Text) -> Family {
        self.confluent = Some(confluent);
        self
    }

    /// Sets the unit. The name ends with it, before `_total`.
    pub const fn in_unit(mut self, unit: Text) -> Family {
        self.unit = Some(unit);
        self
    }
}
