//! Password-based decryption by the schemes of PKCS#5 (RFC 8018) and PKCS#12 (RFC 7292, appendix B), including the
//! legacy ones that old keystores use. The ciphers and hashes come from libraries. The crates `pkcs5` and `pkcs8` are
//! not used because they lack the PKCS#12 schemes, and would add second implementations of AES and SHA-2.
use std::num::NonZeroU32;

use aws_lc_rs::cipher::{AES_128, AES_192, AES_256, DecryptionContext, PaddedBlockDecryptingKey, UnboundCipherKey};
use aws_lc_rs::{digest, hmac, pbkdf2};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockModeDecrypt, InnerIvInit, KeyInit};

use crate::der::{self, Malformed, Reader, SEQUENCE};

#[derive(Debug, Eq, PartialEq)]
pub enum Error {
    Malformed,
    /// The encryption scheme with this object identifier is not supported.
    Unknown(String),
    WrongPassword,
}

impl From<Malformed> for Error {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

/// The maximum iteration count of a key derivation, so that a keystore cannot delay startup by minutes.
const ROUNDS_MAX: u32 = 10_000_000;

/// Java's notation for an empty password without the two terminating zero bytes, as Bouncy Castle encodes it.
pub const NO_BYTES: &str = "\0";

const PBES2: &str = "1.2.840.113549.1.5.13";
const PBKDF2: &str = "1.2.840.113549.1.5.12";
const PBMAC1: &str = "1.2.840.113549.1.5.14";

/// Decrypts `data` with a password. `scheme` is the DER-encoded AlgorithmIdentifier of the encryption scheme.
pub fn decrypt(scheme: &[u8], password: &str, data: &[u8]) -> Result<Vec<u8>, Error> {
    let mut scheme = Reader::new(scheme).inside(SEQUENCE)?;
    let identifier = der::dotted(scheme.content(der::OBJECT_IDENTIFIER)?);
    if identifier == PBES2 {
        return decrypt_by_pbes2(scheme.inside(SEQUENCE)?, password, data);
    }
    let key_bytes = match identifier.as_str() {
        "1.2.840.113549.1.12.1.3" => 24,
        "1.2.840.113549.1.12.1.5" => 16,
        "1.2.840.113549.1.12.1.6" => 5,
        _ => return Err(Error::Unknown(identifier)),
    };
    let mut parameters = scheme.inside(SEQUENCE)?;
    let salt = parameters.content(der::OCTET_STRING)?;
    let rounds = rounds(parameters.number()?)?;
    let hash = &digest::SHA1_FOR_LEGACY_USE_ONLY;
    let key = derive(hash, Purpose::Key, password, salt, rounds, key_bytes);
    let iv = derive(hash, Purpose::InitialVector, password, salt, rounds, 8);
    match key_bytes {
        24 => decrypt_by_triple_des(&key, &iv, data),
        _ => {
            // RC2 takes an effective key length in bits, which here is the full length of the key.
            let cipher = rc2::Rc2::new_with_eff_key_len(&key, key_bytes * 8);
            let opener = cbc::Decryptor::inner_iv_slice_init(cipher, &iv).map_err(|_| Error::Malformed)?;
            opener.decrypt_padded_vec::<Pkcs7>(data).map_err(|_| Error::WrongPassword)
        }
    }
}

fn decrypt_by_pbes2(mut parameters: Reader<'_>, password: &str, data: &[u8]) -> Result<Vec<u8>, Error> {
    let derivation = parameters.value(SEQUENCE)?.whole;
    let mut cipher = parameters.inside(SEQUENCE)?;
    let identifier = der::dotted(cipher.content(der::OBJECT_IDENTIFIER)?);
    let iv = cipher.content(der::OCTET_STRING)?;
    let algorithm = match identifier.as_str() {
        "2.16.840.1.101.3.4.1.2" => &AES_128,
        "2.16.840.1.101.3.4.1.22" => &AES_192,
        "2.16.840.1.101.3.4.1.42" => &AES_256,
        "1.2.840.113549.3.7" => return decrypt_by_triple_des(&pbkdf2_key(derivation, password, 24)?, iv, data),
        _ => return Err(Error::Unknown(identifier)),
    };
    let key_bytes = match identifier.as_str() {
        "2.16.840.1.101.3.4.1.2" => 16,
        "2.16.840.1.101.3.4.1.22" => 24,
        _ => 32,
    };
    let key = pbkdf2_key(derivation, password, key_bytes)?;
    let iv: [u8; 16] = iv.try_into().map_err(|_| Error::Malformed)?;
    let key = UnboundCipherKey::new(algorithm, &key).and_then(PaddedBlockDecryptingKey::cbc_pkcs7);
    let mut data = data.to_vec();
    let context = DecryptionContext::Iv128(iv.into());
    let opened = key.and_then(|key| key.decrypt(&mut data, context).map(|opened| opened.to_vec()));
    opened.map_err(|_| Error::WrongPassword)
}

fn decrypt_by_triple_des(key: &[u8], iv: &[u8], data: &[u8]) -> Result<Vec<u8>, Error> {
    let cipher = des::TdesEde3::new_from_slice(key).map_err(|_| Error::Malformed)?;
    let opener = cbc::Decryptor::inner_iv_slice_init(cipher, iv).map_err(|_| Error::Malformed)?;
    opener.decrypt_padded_vec::<Pkcs7>(data).map_err(|_| Error::WrongPassword)
}

/// Derives a key from a password by PBKDF2, with the DER-encoded parameters in `derivation`.
fn pbkdf2_key(derivation: &[u8], password: &str, key_bytes: usize) -> Result<Vec<u8>, Error> {
    let mut derivation = Reader::new(derivation).inside(SEQUENCE)?;
    let identifier = der::dotted(derivation.content(der::OBJECT_IDENTIFIER)?);
    if identifier != PBKDF2 {
        return Err(Error::Unknown(identifier));
    }
    let mut parameters = derivation.inside(SEQUENCE)?;
    let salt = parameters.content(der::OCTET_STRING)?;
    let rounds = rounds(parameters.number()?)?;
    parameters.optional(der::INTEGER)?; // Skips the key length, which the cipher already determines.
    let hash = match parameters.optional(SEQUENCE)? {
        Some(hash) => der::dotted(Reader::new(hash).content(der::OBJECT_IDENTIFIER)?),
        None => "1.2.840.113549.2.7".to_owned(),
    };
    let hash = match hash.as_str() {
        "1.2.840.113549.2.7" => pbkdf2::PBKDF2_HMAC_SHA1,
        "1.2.840.113549.2.9" => pbkdf2::PBKDF2_HMAC_SHA256,
        "1.2.840.113549.2.10" => pbkdf2::PBKDF2_HMAC_SHA384,
        "1.2.840.113549.2.11" => pbkdf2::PBKDF2_HMAC_SHA512,
        _ => return Err(Error::Unknown(hash)),
    };
    let mut key = vec![0; key_bytes];
    pbkdf2::derive(hash, rounds, salt, password.as_bytes(), &mut key);
    Ok(key)
}

fn rounds(rounds: u32) -> Result<NonZeroU32, Error> {
    NonZeroU32::new(rounds).filter(|rounds| rounds.get() <= ROUNDS_MAX).ok_or(Error::Malformed)
}

/// Verifies the password-based integrity check (`MacData`) of a PKCS#12 file.
pub fn verify_mac(mut seal: Reader<'_>, password: &str, content: &[u8]) -> Result<(), Error> {
    let mut sealed = seal.inside(SEQUENCE)?;
    let scheme = sealed.value(SEQUENCE)?.whole;
    let expected = sealed.content(der::OCTET_STRING)?;
    let mut scheme = Reader::new(scheme).inside(SEQUENCE)?;
    let identifier = der::dotted(scheme.content(der::OBJECT_IDENTIFIER)?);
    let (algorithm, key) = if identifier == PBMAC1 {
        let mut parameters = scheme.inside(SEQUENCE)?;
        let derivation = parameters.value(SEQUENCE)?.whole;
        let hash = der::dotted(parameters.inside(SEQUENCE)?.content(der::OBJECT_IDENTIFIER)?);
        let algorithm = match hash.as_str() {
            "1.2.840.113549.2.9" => hmac::HMAC_SHA256,
            "1.2.840.113549.2.10" => hmac::HMAC_SHA384,
            "1.2.840.113549.2.11" => hmac::HMAC_SHA512,
            _ => return Err(Error::Unknown(hash)),
        };
        (algorithm, pbkdf2_key(derivation, password, algorithm.digest_algorithm().output_len())?)
    } else {
        let (algorithm, hash) = match identifier.as_str() {
            "1.3.14.3.2.26" => (hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, &digest::SHA1_FOR_LEGACY_USE_ONLY),
            "2.16.840.1.101.3.4.2.1" => (hmac::HMAC_SHA256, &digest::SHA256),
            "2.16.840.1.101.3.4.2.2" => (hmac::HMAC_SHA384, &digest::SHA384),
            "2.16.840.1.101.3.4.2.3" => (hmac::HMAC_SHA512, &digest::SHA512),
            _ => return Err(Error::Unknown(identifier)),
        };
        let salt = seal.content(der::OCTET_STRING)?;
        let rounds = rounds(if seal.is_empty() { 1 } else { seal.number()? })?;
        (algorithm, derive(hash, Purpose::Mac, password, salt, rounds, hash.output_len()))
    };
    hmac::verify(&hmac::Key::new(algorithm, &key), content, expected).map_err(|_| Error::WrongPassword)
}

#[derive(Clone, Copy)]
enum Purpose {
    Key = 1,
    InitialVector = 2,
    Mac = 3,
}

/// Derives key material from a password by the PKCS#12 algorithm (RFC 7292, appendix B.2).
fn derive(
    hash: &'static digest::Algorithm,
    purpose: Purpose,
    password: &str,
    salt: &[u8],
    rounds: NonZeroU32,
    len: usize,
) -> Vec<u8> {
    let block_bytes = hash.block_len(); // RFC 7292 calls the block length v.
    let password: Vec<u8> = match password {
        NO_BYTES => Vec::new(),
        _ => password.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect(),
    };
    let filled = |part: &[u8]| -> Vec<u8> {
        part.iter().copied().cycle().take(part.len().next_multiple_of(block_bytes)).collect()
    };
    let mut state = [filled(salt), filled(&password)].concat(); // RFC 7292 calls this value I.
    let mut derived = Vec::new();
    loop {
        let begun = [vec![purpose as u8; block_bytes], state.clone()].concat();
        let mut block = digest::digest(hash, &begun); // RFC 7292 calls this hash A.
        for _ in 1..rounds.get() {
            block = digest::digest(hash, block.as_ref());
        }
        derived.extend_from_slice(block.as_ref());
        if derived.len() >= len {
            derived.truncate(len);
            return derived;
        }
        // RFC 7292 calls this value B.
        let added: Vec<u8> = block.as_ref().iter().copied().cycle().take(block_bytes).collect();
        for part in state.chunks_mut(block_bytes) {
            // Computes `part + added + 1` on big-endian integers, in place.
            let mut carry = 1;
            for (byte, added) in part.iter_mut().zip(&added).rev() {
                let sum = u16::from(*byte) + u16::from(*added) + carry;
                (*byte, carry) = (sum as u8, sum >> 8);
            }
        }
    }
}
