//! Exact comparison and printing of JSON numbers, whatever their size.
use std::cmp::Ordering;

/// The number `sign * digits * 10^exponent`. The digits neither start nor end with 0, so equal numbers are equal here.
#[derive(Debug, Eq, PartialEq)]
pub(super) struct Decimal {
    sign: i8,
    digits: String,
    exponent: i64,
}

impl Decimal {
    pub(super) fn new(number: &str) -> Decimal {
        let (all_digits, exponent) = split(number);
        let digits = all_digits.trim_end_matches('0').to_owned();
        if digits.is_empty() {
            return Decimal { sign: 0, digits, exponent: 0 };
        }
        let exponent = exponent + (all_digits.len() - digits.len()) as i64;
        Decimal { sign: if number.starts_with('-') { -1 } else { 1 }, digits, exponent }
    }

    pub(super) fn compare(&self, other: &Decimal) -> Ordering {
        let magnitude = |number: &Decimal| number.exponent + number.digits.len() as i64;
        let absolute = magnitude(self).cmp(&magnitude(other)).then_with(|| self.digits.cmp(&other.digits));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { absolute.reverse() } else { absolute })
    }

    /// A divisor with more than 37 significant digits divides only numbers with the same digits.
    pub(super) fn is_multiple_of(&self, divisor: &Decimal) -> bool {
        let Ok(zeros) = usize::try_from(self.exponent - divisor.exponent) else { return self.sign == 0 };
        let Some(modulus) = divisor.digits.parse::<u128>().ok().filter(|_| divisor.digits.len() <= 37) else {
            return self.sign == 0 || self.digits == divisor.digits;
        };
        // The modulus has fewer than 128 factors of 2 or 5, so further zeros change nothing.
        let digits = self.digits.bytes().chain(std::iter::repeat_n(b'0', zeros.min(128)));
        digits.fold(0, |rest, digit| (rest * 10 + u128::from(digit - b'0')) % modulus) == 0
    }
}

/// Returns a text that is the same for equal numbers.
pub(super) fn unique_text(number: &str) -> String {
    let Decimal { sign, digits, exponent } = Decimal::new(number);
    format!("{sign}*{digits}e{exponent}")
}

/// Returns the number as Java's `BigDecimal` prints it, which is what Confluent's registry stores.
pub(super) fn java_text(number: &str) -> String {
    let (digits, exponent) = split(number);
    if exponent.abs() > i64::from(i32::MAX) {
        return number.to_owned();
    }
    let sign = if number.starts_with('-') && !digits.is_empty() { "-" } else { "" };
    let digits = if digits.is_empty() { "0" } else { &digits };
    let point = digits.len() as i64 + exponent;
    if exponent == 0 {
        format!("{sign}{digits}")
    } else if exponent > 0 || point < -5 {
        let dot = if digits.len() > 1 { "." } else { "" };
        format!("{sign}{}{dot}{}E{:+}", &digits[..1], &digits[1..], point - 1)
    } else if point > 0 {
        format!("{sign}{}.{}", &digits[..point as usize], &digits[point as usize..])
    } else {
        format!("{sign}0.{}{digits}", "0".repeat(-point as usize))
    }
}

/// Returns the digits without leading zeros, and the power of ten of the last one.
fn split(number: &str) -> (String, i64) {
    const EXPONENT_MAX: i64 = 1 << 60;
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let exponent = exponent.parse().unwrap_or(if exponent.starts_with('-') { i64::MIN } else { i64::MAX });
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat().trim_start_matches(['-', '0']).to_owned();
    (digits, exponent.clamp(-EXPONENT_MAX, EXPONENT_MAX) - fraction.len() as i64)
}
