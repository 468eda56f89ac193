//! The TLS record layer after the handshake: it encrypts and decrypts records with the keys that rustls has negotiated
//! (RFC 8446, 5.2; RFC 5246, 6.2.3.3 with RFC 5288 and RFC 7905). Each direction has its own keys and sequence number,
//! so neither needs a lock. A nonce is never reused, because the sequence number only grows and keys are retired before
//! their limit.
//!
//! `docs/security.md` has the measurements for which this replaces the record layer of rustls.
use std::io;
use std::ops::{Range, RangeInclusive};

use aws_lc_rs::aead::{AES_128_GCM, AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use rustls::{ConnectionTrafficSecrets, ProtocolVersion};

/// The maximum plaintext size of a TLS record.
pub const CONTENT_BYTES_MAX: usize = 16 * 1024;
const HEADER_BYTES: usize = 5;
const TAG_BYTES: usize = 16;
/// The maximum number of bytes that encryption adds to a record's plaintext.
pub const OVERHEAD_BYTES_MAX: usize = HEADER_BYTES + EXPLICIT_NONCE_BYTES + TAG_BYTES;
/// The maximum size of an encrypted record without its header (RFC 5246, 6.2.3). TLS 1.3 allows less.
const RECORD_BYTES_MAX: usize = CONTENT_BYTES_MAX + 2048;
/// The size of the explicit nonce that TLS 1.2 sends with each AES-GCM record.
const EXPLICIT_NONCE_BYTES: usize = 8;
/// The number of records after which an AES-GCM key is retired. It is half of the `confidentiality_limit` of rustls,
/// which leaves a margin for the key update.
const RECORDS_MAX: u64 = if cfg!(test) { 8 } else { 1 << 23 };

/// The valid values of a TLS record's first byte, its content type.
pub const CONTENT_TYPES: RangeInclusive<u8> = 20..=23;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ContentType {
    ChangeCipherSpec = 20,
    Alert = 21,
    Handshake = 22,
    Data = 23,
}

pub struct TrafficKeys {
    key: LessSafeKey,
    iv: [u8; NONCE_LEN],
    /// The sequence number of the next record.
    sequence: u64,
    sequence_max: u64,
    is_tls13: bool,
    has_explicit_nonce: bool,
}

impl TrafficKeys {
    pub fn new(version: ProtocolVersion, sequence: u64, secrets: &ConnectionTrafficSecrets) -> io::Result<Self> {
        let (algorithm, key, iv, is_aes) = match secrets {
            ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (&AES_128_GCM, key, iv, true),
            ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (&AES_256_GCM, key, iv, true),
            ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => (&CHACHA20_POLY1305, key, iv, false),
            _ => return Err(io::Error::other("the negotiated cipher is not supported")),
        };
        let key =
            UnboundKey::new(algorithm, key.as_ref()).map_err(|_| io::Error::other("a key has the wrong length"))?;
        let is_tls13 = version == ProtocolVersion::TLSv1_3;
        Ok(Self {
            key: LessSafeKey::new(key),
            iv: iv.as_ref().try_into().expect("every TLS cipher has a 12-byte IV"),
            sequence,
            sequence_max: if is_aes { RECORDS_MAX } else { u64::MAX },
            is_tls13,
            has_explicit_nonce: is_aes && !is_tls13,
        })
    }

    /// Whether the keys have reached their usage limit and must be updated.
    pub fn are_exhausted(&self) -> bool {
        self.sequence >= self.sequence_max
    }

    fn content_at(&self) -> usize {
        HEADER_BYTES + if self.has_explicit_nonce { EXPLICIT_NONCE_BYTES } else { 0 }
    }

    /// Reserves a record header and returns its position. Append the plaintext, then call [`Self::seal`].
    pub fn begin(&self, out: &mut Vec<u8>) -> usize {
        let at = out.len();
        out.resize(at + self.content_at(), 0);
        at
    }

    /// Encrypts in place the record that starts at `at` and extends to the end of `out`, and fills in its header.
    pub fn seal(&mut self, kind: ContentType, out: &mut Vec<u8>, at: usize) -> io::Result<()> {
        let content_at = at + self.content_at();
        let content_bytes = out.len() - content_at;
        assert!(content_bytes <= CONTENT_BYTES_MAX, "the caller splits the plaintext into records");
        assert!(self.sequence < self.sequence_max.saturating_mul(2), "the caller updates the keys in time");
        let nonce = self.nonce();
        if self.has_explicit_nonce {
            out[at + HEADER_BYTES..content_at].copy_from_slice(&nonce[NONCE_LEN - EXPLICIT_NONCE_BYTES..]);
        }
        let shown = if self.is_tls13 { ContentType::Data } else { kind };
        if self.is_tls13 {
            out.push(kind as u8);
        }
        let length = (out.len() - at - HEADER_BYTES + TAG_BYTES) as u16;
        let [high, low] = length.to_be_bytes();
        out[at..at + HEADER_BYTES].copy_from_slice(&[shown as u8, 3, 3, high, low]);
        let (aad, aad_bytes) = self.aad(shown as u8, [high, low], content_bytes);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::from(&aad[..aad_bytes]), &mut out[content_at..]);
        out.extend_from_slice(tag.map_err(|_| io::Error::other("a record could not be encrypted"))?.as_ref());
        self.sequence += 1;
        Ok(())
    }

    /// Decrypts a complete record in place, and returns its content type and the range of its plaintext.
    pub fn open(&mut self, record: &mut [u8]) -> io::Result<(ContentType, Range<usize>)> {
        let content_at = self.content_at();
        let sealed_bytes = record.len().checked_sub(content_at + TAG_BYTES).ok_or_else(malformed)?;
        let mut nonce = self.nonce();
        if self.has_explicit_nonce {
            nonce[NONCE_LEN - EXPLICIT_NONCE_BYTES..].copy_from_slice(&record[HEADER_BYTES..content_at]);
        }
        let (aad, aad_bytes) = self.aad(record[0], [record[3], record[4]], sealed_bytes);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let shown = record[0];
        let opened = self.key.open_in_place(nonce, Aad::from(&aad[..aad_bytes]), &mut record[content_at..]);
        let opened = opened.map_err(|_| {
            invalid("a TLS record failed its integrity check: it was modified, or belongs to another connection")
        })?;
        self.sequence += 1;
        let (kind, content_bytes) = match self.is_tls13 {
            true => {
                // In TLS 1.3 the real content type follows the plaintext, and may be followed by zero padding.
                let last = opened.iter().rposition(|byte| *byte != 0).ok_or_else(malformed)?;
                (opened[last], last)
            }
            false => (shown, opened.len()),
        };
        if content_bytes > CONTENT_BYTES_MAX {
            return Err(malformed());
        }
        let kind = match kind {
            20 => ContentType::ChangeCipherSpec,
            21 => ContentType::Alert,
            22 => ContentType::Handshake,
            23 => ContentType::Data,
            _ => return Err(malformed()),
        };
        Ok((kind, content_at..content_at + content_bytes))
    }

    /// Computes the nonce of the next record from the IV and the sequence number.
    fn nonce(&self) -> [u8; NONCE_LEN] {
        let mut nonce = self.iv;
        for (byte, sequence) in nonce[NONCE_LEN - 8..].iter_mut().zip(self.sequence.to_be_bytes()) {
            *byte ^= sequence;
        }
        nonce
    }

    /// Returns a buffer with a record's additional authenticated data (AAD), and the length of that data.
    fn aad(&self, kind: u8, length: [u8; 2], content_bytes: usize) -> ([u8; 13], usize) {
        let mut aad = [0; 13];
        if self.is_tls13 {
            aad[..HEADER_BYTES].copy_from_slice(&[kind, 3, 3, length[0], length[1]]);
            return (aad, HEADER_BYTES);
        }
        aad[..8].copy_from_slice(&self.sequence.to_be_bytes());
        aad[8..11].copy_from_slice(&[kind, 3, 3]);
        aad[11..].copy_from_slice(&(content_bytes as u16).to_be_bytes());
        (aad, 13)
    }
}

/// Returns the length of the TLS record at the start of `bytes`, or `None` if the record is incomplete.
pub fn len(bytes: &[u8]) -> io::Result<Option<usize>> {
    let Some(header) = bytes.first_chunk::<HEADER_BYTES>() else { return Ok(None) };
    let len = HEADER_BYTES + usize::from(u16::from_be_bytes([header[3], header[4]]));
    if !CONTENT_TYPES.contains(&header[0]) || header[1] != 3 || len > HEADER_BYTES + RECORD_BYTES_MAX {
        return Err(malformed());
    }
    Ok((bytes.len() >= len).then_some(len))
}

fn malformed() -> io::Error {
    invalid("received a malformed TLS record")
}

pub fn invalid(reason: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
