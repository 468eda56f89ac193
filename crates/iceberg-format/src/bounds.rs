//! The least and the greatest value of a column, as Parquet's statistics and as Iceberg's bounds.
use std::cmp::Ordering;

use parquet::data_type::{ByteArray, FixedLenByteArray};
use parquet::file::statistics::{Statistics, ValueStatistics};

use crate::pages::{Layout, Leaf};

/// How many characters of a string, or bytes of a binary, a bound has. It is Iceberg's default.
const BOUND_LENGTH: usize = 16;
/// How much of a value is kept. It is enough to see that a string has more characters than a bound.
const PREFIX_BYTES: usize = 4 * BOUND_LENGTH + 8;

#[derive(Clone, Default)]
pub(crate) struct Bounds {
    pub null_count: u64,
    pub nan_count: u64,
    /// The beginnings of the least and of the greatest value that is not NaN.
    extremes: Option<[Vec<u8>; 2]>,
}

impl Bounds {
    pub(crate) fn of(leaf: &Leaf) -> Bounds {
        let mut bounds = Bounds { null_count: leaf.definitions.len() as u64, ..Bounds::default() };
        let (mut at, mut extremes) = (0, None::<[&[u8]; 2]>);
        while let Some(range) = leaf.value_at(at) {
            at = range.end;
            bounds.null_count -= 1;
            let value = &leaf.values[range];
            match &mut extremes {
                _ if matches!(leaf.layout, Layout::Float | Layout::Double) && float(value).is_nan() => {
                    bounds.nan_count += 1;
                }
                None => extremes = Some([value; 2]),
                Some([_, max]) if compare(leaf.layout, value, max).is_gt() => *max = value,
                Some([min, _]) if compare(leaf.layout, value, min).is_lt() => *min = value,
                Some(_) => {}
            }
        }
        bounds.extremes = extremes.map(|both| both.map(|value| value[..value.len().min(PREFIX_BYTES)].to_vec()));
        bounds
    }

    pub(crate) fn add(&mut self, other: Bounds, layout: Layout) {
        self.null_count += other.null_count;
        self.nan_count += other.nan_count;
        self.extremes = match (self.extremes.take(), other.extremes) {
            (Some([min, max]), Some([other_min, other_max])) => Some([
                if compare(layout, &other_min, &min).is_lt() { other_min } else { min },
                if compare(layout, &other_max, &max).is_gt() { other_max } else { max },
            ]),
            (ours, theirs) => ours.or(theirs),
        };
    }

    /// Returns a lower and an upper bound in the column's own encoding. A truncated value may have no upper bound.
    fn truncated(&self, layout: Layout) -> [Option<Vec<u8>>; 2] {
        let Some([min, max]) = &self.extremes else { return [None, None] };
        match layout {
            Layout::Fixed(size) if size > BOUND_LENGTH => [None, None],
            Layout::Binary if max.len() > BOUND_LENGTH => {
                let last = max[..BOUND_LENGTH].iter().rposition(|byte| *byte < u8::MAX);
                [Some(binary_prefix(min)), last.map(|last| [&max[..last], &[max[last] + 1]].concat())]
            }
            Layout::Binary => [Some(binary_prefix(min)), Some(max.clone())],
            Layout::String => {
                let lower: String = String::from_utf8_lossy(min).chars().take(BOUND_LENGTH).collect();
                [Some(lower.into_bytes()), string_above(&String::from_utf8_lossy(max)).map(String::into_bytes)]
            }
            _ => [Some(min.clone()), Some(max.clone())],
        }
    }

    /// Iceberg has a decimal as the fewest big-endian bytes, and all else as Parquet has it.
    pub(crate) fn for_iceberg(&self, layout: Layout, is_decimal: bool) -> [Option<Vec<u8>>; 2] {
        let decimal = |value: Vec<u8>| {
            let number = integer(layout, &value);
            let sign_bits = if number < 0 { number.leading_ones() } else { number.leading_zeros() };
            number.to_be_bytes()[(sign_bits as usize - 1) / 8..].to_vec()
        };
        self.truncated(layout).map(|bound| if is_decimal { bound.map(decimal) } else { bound })
    }

    /// A column with NaN has no least and greatest value here, since readers disagree on where NaN sorts.
    pub(crate) fn for_parquet(&self, layout: Layout) -> Statistics {
        let (both, is_exact) = match (self.truncated(layout), &self.extremes) {
            ([Some(min), Some(max)], Some(exact)) if self.nan_count == 0 => {
                let is_exact = [min == exact[0], max == exact[1]];
                (Some([min, max]), is_exact)
            }
            _ => (None, [false; 2]),
        };
        let (parts, nans) = (Parts { both, is_exact, null_count: self.null_count }, Some(self.nan_count));
        match layout {
            Layout::Boolean => Statistics::Boolean(parts.typed(|value| value == [1])),
            Layout::Integer(4) => Statistics::Int32(parts.typed(|value| little_endian(&value) as i32)),
            Layout::Integer(_) => Statistics::Int64(parts.typed(|value| little_endian(&value))),
            Layout::Float => Statistics::Float(parts.typed(|value| float(&value) as f32).with_nan_count(nans)),
            Layout::Double => Statistics::Double(parts.typed(|value| float(&value)).with_nan_count(nans)),
            Layout::Binary | Layout::String => Statistics::ByteArray(parts.typed(ByteArray::from)),
            Layout::BigEndianDecimal(_) | Layout::Fixed(_) => {
                Statistics::FixedLenByteArray(parts.typed(FixedLenByteArray::from))
            }
        }
    }
}

/// The parts of Parquet's statistics that are the same for all types.
struct Parts {
    both: Option<[Vec<u8>; 2]>,
    is_exact: [bool; 2],
    null_count: u64,
}

impl Parts {
    fn typed<T>(self, convert: fn(Vec<u8>) -> T) -> ValueStatistics<T> {
        let (min, max) = self.both.map(|[min, max]| (convert(min), convert(max))).unzip();
        let statistics = ValueStatistics::new(min, max, None, Some(self.null_count), false);
        statistics.with_min_is_exact(self.is_exact[0]).with_max_is_exact(self.is_exact[1])
    }
}

fn binary_prefix(value: &[u8]) -> Vec<u8> {
    value[..value.len().min(BOUND_LENGTH)].to_vec()
}

/// Returns a string of at most [`BOUND_LENGTH`] characters that is not less than any that begins with `text`.
fn string_above(text: &str) -> Option<String> {
    let Some((end, _)) = text.char_indices().nth(BOUND_LENGTH) else { return Some(text.to_owned()) };
    let successor = |(at, last): (usize, char)| Some(format!("{}{}", &text[..at], (last..=char::MAX).nth(1)?));
    text[..end].char_indices().rev().find_map(successor)
}

#[inline]
fn compare(layout: Layout, a: &[u8], b: &[u8]) -> Ordering {
    match layout {
        Layout::Integer(_) => little_endian(a).cmp(&little_endian(b)),
        Layout::BigEndianDecimal(_) => integer(layout, a).cmp(&integer(layout, b)),
        Layout::Float | Layout::Double => float(a).total_cmp(&float(b)),
        Layout::Binary | Layout::Boolean | Layout::Fixed(_) | Layout::String => a.cmp(b),
    }
}

fn integer(layout: Layout, value: &[u8]) -> i128 {
    match (layout, value) {
        (Layout::BigEndianDecimal(_), [first, rest @ ..]) => {
            rest.iter().fold(i128::from(*first as i8), |number, byte| number << 8 | i128::from(*byte))
        }
        _ => little_endian(value).into(),
    }
}

/// Reads four or eight bytes.
#[inline]
fn little_endian(value: &[u8]) -> i64 {
    match *value {
        [a, b, c, d] => i32::from_le_bytes([a, b, c, d]).into(),
        _ => i64::from_le_bytes(value.try_into().unwrap_or_default()),
    }
}

#[inline]
fn float(value: &[u8]) -> f64 {
    let bits = little_endian(value);
    if value.len() == 4 { f32::from_bits(bits as u32).into() } else { f64::from_bits(bits as u64) }
}
