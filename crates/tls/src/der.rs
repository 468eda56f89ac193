//! A cursor over ASN.1 values (X.690) in BER, of which DER is a subset. `asn1-rs` parses each value. The cursor adds
//! access to a value's exact bytes, which distinguished names and signatures need.
use x509_parser::asn1_rs::{Any, FromBer};

/// The error for bytes that do not have the expected ASN.1 structure.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Malformed;

pub const INTEGER: u8 = 0x02;
pub const BIT_STRING: u8 = 0x03;
pub const OCTET_STRING: u8 = 0x04;
pub const OBJECT_IDENTIFIER: u8 = 0x06;
pub const SEQUENCE: u8 = 0x30;
pub const SET: u8 = 0x31;
/// The bit of an ASN.1 tag that marks a value as containing other values.
const CONSTRUCTED: u8 = 0x20;
/// The maximum nesting depth of a BER string that is split into chunks. Real encoders use one level.
const NESTING_MAX: usize = 4;

/// Returns the tag byte of the constructed, context-specific ASN.1 tag `[number]`.
pub const fn context(number: u8) -> u8 {
    0xa0 | number
}

/// One ASN.1 value, borrowed from the input.
#[derive(Clone, Copy, Debug)]
pub struct Value<'a> {
    pub tag: u8,
    pub content: &'a [u8],
    /// The complete encoding of the value: tag, length and content.
    pub whole: &'a [u8],
}

/// Reads a series of consecutive ASN.1 values.
#[derive(Clone, Copy, Debug)]
pub struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    pub fn new(bytes: &'a [u8]) -> Self {
        Self { rest: bytes }
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    pub fn any(&mut self) -> Result<Value<'a>, Malformed> {
        let (rest, any) = Any::from_ber(self.rest).map_err(|_| Malformed)?;
        let whole = &self.rest[..self.rest.len() - rest.len()];
        self.rest = rest;
        Ok(Value { tag: whole[0], content: any.data, whole })
    }

    /// Reads the next value, and fails unless it has this tag.
    pub fn value(&mut self, tag: u8) -> Result<Value<'a>, Malformed> {
        self.any().and_then(|value| if value.tag == tag { Ok(value) } else { Err(Malformed) })
    }

    pub fn content(&mut self, tag: u8) -> Result<&'a [u8], Malformed> {
        Ok(self.value(tag)?.content)
    }

    /// Returns a reader over the contents of the next value, which must have this tag.
    pub fn inside(&mut self, tag: u8) -> Result<Reader<'a>, Malformed> {
        Ok(Self::new(self.content(tag)?))
    }

    /// Reads the content of the next value if it has this tag, and otherwise consumes nothing.
    pub fn optional(&mut self, tag: u8) -> Result<Option<&'a [u8]>, Malformed> {
        match self.rest.first() {
            Some(next) if *next == tag => self.content(tag).map(Some),
            _ => Ok(None),
        }
    }

    /// Reads a BIT STRING that consists of whole bytes, as keys and signatures do.
    pub fn bits(&mut self) -> Result<&'a [u8], Malformed> {
        match self.content(BIT_STRING)? {
            [0, bytes @ ..] => Ok(bytes),
            _ => Err(Malformed),
        }
    }

    /// Reads a non-negative INTEGER that fits into 32 bits.
    pub fn number(&mut self) -> Result<u32, Malformed> {
        u32::from_ber(self.value(INTEGER)?.whole).map(|(_, number)| number).map_err(|_| Malformed)
    }

    /// Reads a byte string with this tag, and joins its chunks if BER has split it.
    pub fn bytes(&mut self, tag: u8) -> Result<Vec<u8>, Malformed> {
        self.joined(tag, NESTING_MAX)
    }

    fn joined(&mut self, tag: u8, depth_max: usize) -> Result<Vec<u8>, Malformed> {
        if let Some(bytes) = self.optional(tag)? {
            return Ok(bytes.to_vec());
        }
        let (mut parts, mut bytes) = (self.inside(tag | CONSTRUCTED)?, Vec::new());
        while !parts.is_empty() {
            bytes.extend(parts.joined(OCTET_STRING, depth_max.checked_sub(1).ok_or(Malformed)?)?);
        }
        Ok(bytes)
    }
}

/// Formats an object identifier with dots, such as `1.2.840`. `asn1-rs` gets those from `2.40` upward wrong.
pub fn dotted(identifier: &[u8]) -> String {
    let mut numbers = Vec::new();
    let mut number = 0_u64;
    for byte in identifier {
        number = number.wrapping_shl(7) | u64::from(byte & 0x7f);
        if byte & 0x80 == 0 {
            if numbers.is_empty() {
                let first = (number / 40).min(2);
                numbers.push(first.to_string());
                number -= first * 40;
            }
            numbers.push(number.to_string());
            number = 0;
        }
    }
    numbers.join(".")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_in_their_order_and_within_their_bounds() {
        let mut reader = Reader::new(&[0x30, 3, 2, 1, 5, 4, 0x81, 1, 9]);
        assert_eq!(reader.inside(SEQUENCE).unwrap().number(), Ok(5));
        assert_eq!(reader.content(OCTET_STRING), Ok(&[9][..]));
        assert!(reader.is_empty() && reader.any().is_err());
        for cut in [&[0x30][..], &[0x30, 2, 0], &[4, 0x84, 255, 255, 255, 255, 0], &[4, 0x80, 0, 0], &[4, 0x82, 1]] {
            assert_eq!(Reader::new(cut).any().map(|value| value.tag), Err(Malformed));
        }
    }

    #[test]
    fn ber_has_indefinite_lengths_and_strings_in_parts() {
        let mut reader =
            Reader::new(&[0x30, 0x80, 0x24, 0x80, 4, 1, 7, 0x24, 3, 4, 1, 8, 0, 0, 2, 1, 5, 0, 0, 2, 1, 6]);
        let mut inner = reader.inside(SEQUENCE).unwrap();
        assert_eq!((inner.bytes(OCTET_STRING), inner.number(), reader.number()), (Ok(vec![7, 8]), Ok(5), Ok(6)));
        for depth in [NESTING_MAX + 2, 100_000] {
            let nested = [[0x24, 0x80].repeat(depth), [0, 0].repeat(depth)].concat();
            assert_eq!(Reader::new(&nested).bytes(OCTET_STRING), Err(Malformed));
        }
    }

    #[test]
    fn identifiers_are_written_with_dots() {
        assert_eq!(dotted(&[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 9, 1]), "1.2.840.113549.1.9.1");
        assert_eq!(dotted(&[0x55, 4, 3]), "2.5.4.3");
        assert_eq!(dotted(&[0x88, 0x37, 3]), "2.999.3");
    }
}
