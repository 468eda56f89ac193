//! Reads a certificate (X.509): its subject, its other names, its time, its key, and whether it may sign others. `trust` decides
//! whether it is good.
use rustls::CertificateError;
use rustls::pki_types::UnixTime;

use crate::der::{self, Malformed, Reader, SEQUENCE};

const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 0x1d, 0x13];
const KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x0f];
/// `keyCertSign`, in the first byte of the usages.
const SIGNS_CERTIFICATES: u8 = 0x04;
const SUBJECT_ALTERNATIVE_NAME: &[u8] = &[0x55, 0x1d, 0x11];
const DNS_NAME: u8 = 0x82;
/// The first version with extensions, as certificates count: from 0.
const VERSION_3: u32 = 2;

#[derive(Debug)]
pub struct Certificate<'a> {
    /// The issuer's name in the bytes of the certificate, to compare with the subject of another one.
    pub issuer: &'a [u8],
    pub subject: &'a [u8],
    /// The public key with its algorithm.
    pub public_key: &'a [u8],
    /// Milliseconds since 1970.
    pub begins_ms: i64,
    pub expires_ms: i64,
    /// The other names of the subject, each with its kind, sorted.
    pub alternative_names: Vec<&'a [u8]>,
    /// It is of version 1 or 2, which have no extensions.
    pub is_old: bool,
    /// It may sign other certificates, as far as it says itself.
    pub is_authority: bool,
    /// What the issuer has signed.
    pub signed: &'a [u8],
    /// By which algorithm: an object identifier with its parameters.
    pub algorithm: &'a [u8],
    pub signature: &'a [u8],
}

impl<'a> Certificate<'a> {
    pub fn parse(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut outer = Reader::new(bytes).inside(SEQUENCE)?;
        let signed = outer.value(SEQUENCE)?;
        let algorithm = outer.content(SEQUENCE)?;
        let signature = outer.bits()?;
        let mut inner = Reader::new(signed.content);
        let version = match inner.optional(der::context(0))? {
            Some(version) => Reader::new(version).number()?,
            None => 0,
        };
        inner.content(der::INTEGER)?;
        if inner.content(SEQUENCE)? != algorithm {
            return Err(Malformed);
        }
        let issuer = inner.value(SEQUENCE)?.whole;
        let mut validity = inner.inside(SEQUENCE)?;
        let (begins_ms, expires_ms) = (time_ms(validity.any()?)?, time_ms(validity.any()?)?);
        let subject = inner.value(SEQUENCE)?.whole;
        let public_key = inner.value(SEQUENCE)?.whole;
        inner.optional(0x81)?; // Identifiers that nobody uses.
        inner.optional(0x82)?;
        let is_old = version < VERSION_3;
        let Extensions { mut alternative_names, is_authority } = match inner.optional(der::context(3))? {
            Some(_) if is_old => return Err(Malformed),
            Some(extensions) => Extensions::parse(Reader::new(extensions))?,
            // Version 1 has no extension that marks a CA. Old root CAs are self-signed; a leaf is not.
            None => Extensions { alternative_names: Vec::new(), is_authority: is_old && subject == issuer },
        };
        alternative_names.sort_unstable();
        Ok(Self {
            issuer,
            subject,
            public_key,
            begins_ms,
            expires_ms,
            alternative_names,
            is_old,
            is_authority,
            signed: signed.whole,
            algorithm,
            signature,
        })
    }

    pub fn check_validity(&self, now: UnixTime) -> Result<(), CertificateError> {
        match i64::try_from(now.as_secs()).unwrap_or(i64::MAX).saturating_mul(1000) {
            now_ms if now_ms < self.begins_ms => Err(CertificateError::NotValidYet),
            now_ms if now_ms > self.expires_ms => Err(CertificateError::Expired),
            _ => Ok(()),
        }
    }

    pub fn names_hosts(&self) -> bool {
        self.alternative_names.iter().any(|name| name.first() == Some(&DNS_NAME))
    }
}

struct Extensions<'a> {
    alternative_names: Vec<&'a [u8]>,
    is_authority: bool,
}

impl<'a> Extensions<'a> {
    fn parse(mut extensions: Reader<'a>) -> Result<Self, Malformed> {
        let mut alternative_names = Vec::new();
        let (mut is_authority, mut may_sign) = (false, true);
        let mut extensions = extensions.inside(SEQUENCE)?;
        while !extensions.is_empty() {
            let mut extension = extensions.inside(SEQUENCE)?;
            let kind = extension.content(der::OBJECT_IDENTIFIER)?;
            extension.optional(der::BOOLEAN)?;
            let mut content = Reader::new(extension.content(der::OCTET_STRING)?);
            match kind {
                BASIC_CONSTRAINTS => {
                    is_authority =
                        content.inside(SEQUENCE)?.optional(der::BOOLEAN)?.is_some_and(|is_one| is_one != [0]);
                }
                KEY_USAGE => {
                    let usages = content.content(der::BIT_STRING)?; // The first byte says how many bits are unused.
                    may_sign = usages.get(1).is_some_and(|usages| usages & SIGNS_CERTIFICATES != 0);
                }
                SUBJECT_ALTERNATIVE_NAME => {
                    let mut listed = content.inside(SEQUENCE)?;
                    while !listed.is_empty() {
                        alternative_names.push(listed.any()?.whole);
                    }
                }
                _ => {}
            }
        }
        Ok(Self { alternative_names, is_authority: is_authority && may_sign })
    }
}

/// `YYMMDDhhmmssZ` or `YYYYMMDDhhmmssZ` (RFC 5280, 4.1.2.5).
fn time_ms(value: der::Value<'_>) -> Result<i64, Malformed> {
    let digits = value.content.strip_suffix(b"Z").ok_or(Malformed)?;
    if !digits.iter().all(u8::is_ascii_digit) {
        return Err(Malformed);
    }
    let number = |digits: &[u8]| digits.iter().fold(0, |number, digit| number * 10 + i64::from(digit - b'0'));
    let (year, rest) = match (value.tag, digits.len()) {
        (UTC_TIME, 12) => match number(&digits[..2]) {
            year @ 0..50 => (2000 + year, &digits[2..]),
            year => (1900 + year, &digits[2..]),
        },
        (GENERALIZED_TIME, 14) => (number(&digits[..4]), &digits[4..]),
        _ => return Err(Malformed),
    };
    let part = |at: usize| number(&rest[at * 2..at * 2 + 2]);
    let (month, day) = (part(0), part(1));
    // Years begin in March here, so that the leap day is their last.
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let days = 365 * year + year / 4 - year / 100 + year / 400 + (month * 153 + 2) / 5 + day - 1 - 719_468;
    Ok((((days * 24 + part(2)) * 60 + part(3)) * 60 + part(4)) * 1000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_a_time_are_read() {
        let time = |tag, content: &str| time_ms(der::Value { tag, content: content.as_bytes(), whole: &[] });
        assert_eq!(time(UTC_TIME, "700101000000Z"), Ok(0));
        assert_eq!(time(UTC_TIME, "261224004659Z"), Ok(1_798_073_219_000));
        assert_eq!(time(GENERALIZED_TIME, "20000229235959Z"), Ok(951_868_799_000));
        assert_eq!(time(GENERALIZED_TIME, "99991231235959Z"), Ok(253_402_300_799_000));
        assert_eq!(time(UTC_TIME, "7001010000Z"), Err(Malformed));
        assert_eq!(time(UTC_TIME, "70010100000xZ"), Err(Malformed));
    }
}
