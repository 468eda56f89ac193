//! Compares JSON numbers by their digits, so that none is rounded: 9007199254740993 is more than 9007199254740992.0.
use std::cmp::Ordering;

/// A JSON number. Its value is 0.`digits` times ten to the power of `exponent`.
pub struct Decimal<'a> {
    /// The sign is 0 for zero.
    sign: i8,
    /// The digits before and after the point. Together they neither begin nor end with a zero.
    digits: [&'a [u8]; 2],
    exponent: i64,
}

impl<'a> Decimal<'a> {
    /// Returns `None` unless all of `text` is a number by JSON's grammar.
    pub fn parse(text: &'a [u8]) -> Option<Decimal<'a>> {
        let (sign, unsigned) = text.strip_prefix(b"-").map_or((1, text), |rest| (-1, rest));
        let (whole, rest) = split_digits(unsigned).filter(|(whole, _)| whole.len() == 1 || whole[0] != b'0')?;
        let (fraction, rest) = match rest {
            [b'.', rest @ ..] => split_digits(rest)?,
            _ => (&rest[..0], rest),
        };
        let power = match rest {
            [] => 0,
            [b'e' | b'E', b'-', digits @ ..] => -saturating_number(digits)?,
            [b'e' | b'E', b'+', digits @ ..] | [b'e' | b'E', digits @ ..] => saturating_number(digits)?,
            _ => return None,
        };
        let (digits, shift) = match (whole, without_trailing_zeros(fraction)) {
            (b"0", []) => return Some(Decimal { sign: 0, digits: [&[], &[]], exponent: 0 }),
            (b"0", fraction) => {
                let zeros = fraction.iter().take_while(|digit| **digit == b'0').count();
                ([&fraction[zeros..], &[][..]], -(zeros as i64))
            }
            (_, []) => ([without_trailing_zeros(whole), &[][..]], whole.len() as i64),
            (_, fraction) => ([whole, fraction], whole.len() as i64),
        };
        Some(Decimal { sign, digits, exponent: power.saturating_add(shift) })
    }

    pub fn compare(&self, other: &Decimal<'_>) -> Ordering {
        let magnitude = self.exponent.cmp(&other.exponent).then_with(|| self.digits().cmp(other.digits()));
        self.sign.cmp(&other.sign).then(if self.sign < 0 { magnitude.reverse() } else { magnitude })
    }

    /// The significant digits, which are the same in each way to write this number.
    fn digits(&self) -> impl Iterator<Item = u8> {
        self.digits[0].iter().chain(self.digits[1]).copied()
    }
}

/// A number that is parsed once and compared often.
pub struct OwnedDecimal {
    sign: i8,
    pub digits: Vec<u8>,
    exponent: i64,
}

impl OwnedDecimal {
    pub fn parse(text: &str) -> Option<OwnedDecimal> {
        let number = Decimal::parse(text.as_bytes())?;
        Some(OwnedDecimal { sign: number.sign, digits: number.digits().collect(), exponent: number.exponent })
    }

    pub fn view(&self) -> Decimal<'_> {
        Decimal { sign: self.sign, digits: [&self.digits, &[]], exponent: self.exponent }
    }
}

/// Splits off the digits at the start of `text`, if there are any.
fn split_digits(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let count = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
    (count > 0).then(|| text.split_at(count))
}

fn saturating_number(text: &[u8]) -> Option<i64> {
    let (digits, _) = split_digits(text).filter(|(_, rest)| rest.is_empty())?;
    Some(digits.iter().fold(0i64, |number, digit| number.saturating_mul(10).saturating_add(i64::from(digit - b'0'))))
}

fn without_trailing_zeros(digits: &[u8]) -> &[u8] {
    &digits[..digits.iter().rposition(|digit| *digit != b'0').map_or(0, |last| last + 1)]
}
