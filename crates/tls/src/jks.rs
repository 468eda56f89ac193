//! Reads Java's JKS keystore format: a list of entries followed by a hash, with private keys encrypted by a proprietary
//! scheme (`sun.security.provider.JavaKeyStore` and `KeyProtector`).
use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{self, SHA1_FOR_LEGACY_USE_ONLY as SHA1};
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};

use crate::der::{self, SEQUENCE};
use crate::keystore::{Entry, Error};

const MAGIC: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const HASH_BYTES: usize = 20;
/// Java's integrity hash of a JKS file covers the password, then this fixed text, then the file's content.
const WHITENER: &[u8] = b"Mighty Aphrodite";
const KEY: u32 = 1;
const TRUSTED: u32 = 2;

pub fn is_jks(bytes: &[u8]) -> bool {
    bytes.starts_with(&MAGIC)
}

/// Reads a JKS file. Without a password the hash is not checked and keys stay encrypted.
pub fn read(bytes: &[u8], password: Option<&str>, key_password: Option<&str>) -> Result<Vec<Entry>, Error> {
    let (content, hash) = bytes.split_at_checked(bytes.len().saturating_sub(HASH_BYTES)).ok_or(Error::Malformed)?;
    if let Some(password) = password {
        let computed = digest::digest(&SHA1, &[&wide(password), WHITENER, content].concat());
        verify_slices_are_equal(computed.as_ref(), hash).map_err(|_| Error::WrongPassword)?;
    }
    let mut reader = Reader { rest: content.get(MAGIC.len()..).ok_or(Error::Malformed)? };
    let version = reader.number()?;
    let mut entries = Vec::new();
    for _ in 0..reader.number()? {
        let kind = reader.number()?;
        reader.name()?;
        reader.take(8)?; // Skips the entry's creation time.
        entries.push(match kind {
            KEY => {
                let closed = reader.block()?;
                let mut certificates = Vec::new();
                for _ in 0..reader.number()? {
                    certificates.push(reader.certificate(version)?);
                }
                let key = key_password.or(password).map(|password| decrypt_key(closed, password)).transpose()?;
                let key = key.map(|key| PrivatePkcs8KeyDer::from(key).into());
                Entry::Key { key, certificates }
            }
            TRUSTED => Entry::Trusted(reader.certificate(version)?),
            _ => return Err(Error::Malformed),
        });
    }
    Ok(entries)
}

/// Encodes a password as UTF-16BE, which is the form that Java hashes.
fn wide(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

fn decrypt_key(closed: &[u8], password: &str) -> Result<Vec<u8>, Error> {
    let mut reader = der::Reader::new(closed).inside(SEQUENCE).map_err(|_| Error::Malformed)?;
    reader.content(SEQUENCE).map_err(|_| Error::Malformed)?;
    let content = reader.content(der::OCTET_STRING).map_err(|_| Error::Malformed)?;
    let (salt, rest) = content.split_at_checked(HASH_BYTES).ok_or(Error::Malformed)?;
    let (encrypted, check) = rest.split_at_checked(rest.len().saturating_sub(HASH_BYTES)).ok_or(Error::Malformed)?;
    let password = wide(password);
    let mut key = Vec::with_capacity(encrypted.len());
    let mut mask = salt.to_vec();
    for part in encrypted.chunks(HASH_BYTES) {
        mask = digest::digest(&SHA1, &[&password[..], &mask].concat()).as_ref().to_vec();
        key.extend(part.iter().zip(&mask).map(|(byte, mask)| byte ^ mask));
    }
    let computed = digest::digest(&SHA1, &[&password[..], &key].concat());
    verify_slices_are_equal(computed.as_ref(), check).map_err(|_| Error::WrongKeyPassword)?;
    Ok(key)
}

struct Reader<'a> {
    rest: &'a [u8],
}

impl<'a> Reader<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], Error> {
        let (taken, rest) = self.rest.split_at_checked(len).ok_or(Error::Malformed)?;
        self.rest = rest;
        Ok(taken)
    }

    fn number(&mut self) -> Result<u32, Error> {
        Ok(self.take(4)?.iter().fold(0, |number, byte| number << 8 | u32::from(*byte)))
    }

    fn name(&mut self) -> Result<&'a [u8], Error> {
        let len = self.take(2)?.iter().fold(0, |len, byte| len << 8 | usize::from(*byte));
        self.take(len)
    }

    fn block(&mut self) -> Result<&'a [u8], Error> {
        let len = self.number()? as usize;
        self.take(len)
    }

    fn certificate(&mut self, version: u32) -> Result<CertificateDer<'static>, Error> {
        if version > 1 {
            self.name()?; // Skips the certificate type, which is always `X.509`.
        }
        Ok(CertificateDer::from(self.block()?.to_vec()))
    }
}
