//! The logical types of Avro. One that is unknown, or that does not fit its underlying type, is ignored.
use super::Kind;
use super::calendar::Temporal;
use super::decimal::{self, Decimal};
use super::defaults::as_int;
use crate::json::Json;

#[derive(Clone, Copy)]
pub(super) enum LogicalType {
    Decimal(Decimal),
    Temporal(Temporal),
    /// A UUID in a fixed of 16 bytes.
    Uuid,
    /// A valid logical type whose values are shown as those of its underlying type.
    Other,
}

impl LogicalType {
    pub(super) fn of(kind: &Kind, json: &Json) -> Option<LogicalType> {
        let name = json.get("logicalType")?.as_str()?;
        let timestamp = |digits| Temporal::Timestamp { digits, is_utc: !name.starts_with("local-") };
        Some(LogicalType::Temporal(match (kind, name) {
            (Kind::Int, "date") => Temporal::Date,
            (Kind::Int, "time-millis") => Temporal::Time { digits: 3 },
            (Kind::Long, "time-micros") => Temporal::Time { digits: 6 },
            (Kind::Long, "timestamp-millis" | "local-timestamp-millis") => timestamp(3),
            (Kind::Long, "timestamp-micros" | "local-timestamp-micros") => timestamp(6),
            (Kind::Long, "timestamp-nanos" | "local-timestamp-nanos") => timestamp(9),
            (Kind::Bytes | Kind::Fixed(_), "decimal") => return LogicalType::decimal(kind, json),
            (Kind::Fixed(16), "uuid") => return Some(LogicalType::Uuid),
            (Kind::String, "uuid") | (Kind::Bytes, "big-decimal") | (Kind::Fixed(12), "duration") => {
                return Some(LogicalType::Other);
            }
            _ => return None,
        }))
    }

    fn decimal(kind: &Kind, json: &Json) -> Option<LogicalType> {
        let precision = usize::try_from(as_int(json.get("precision")?)?).ok()?;
        let scale = usize::try_from(json.get("scale").map_or(Some(0), as_int)?).ok()?;
        let precision_max = match kind {
            Kind::Fixed(size) => (std::f64::consts::LOG10_2 * (8.0 * *size as f64 - 1.0)) as usize,
            _ => usize::MAX,
        };
        if precision == 0 || precision > precision_max || scale > precision {
            return None;
        }
        let decimal = Decimal { precision: precision.min(decimal::DIGITS_MAX), scale };
        Some(if scale > decimal::DIGITS_MAX { LogicalType::Other } else { LogicalType::Decimal(decimal) })
    }
}
