//! Creates and verifies the signatures of JSON web tokens, with the algorithms of RFC 7518.
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    self, ECDSA_P256_SHA256_FIXED, ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED, ECDSA_P521_SHA512_FIXED,
    EcdsaKeyPair, RSA_PKCS1_SHA256, RsaKeyPair, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey,
};
use env::tls::PublicKey;

use crate::keystore::Error;
use crate::{pem, pkcs12};

pub fn verify(algorithm: &str, key: &PublicKey, message: &[u8], signature: &[u8]) -> bool {
    match key {
        PublicKey::Rsa { modulus, exponent } => {
            let parameters: &RsaParameters = match algorithm {
                "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
                "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
                "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
                "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
                "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
                "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
                _ => return false,
            };
            RsaPublicKeyComponents { n: modulus, e: exponent }.verify(parameters, message, signature).is_ok()
        }
        PublicKey::Ec { curve, x, y } => {
            // Each ECDSA algorithm allows exactly one curve (RFC 7518, 3.4).
            let (parameters, coordinate_bytes) = match (algorithm, curve.as_str()) {
                ("ES256", "P-256") => (&ECDSA_P256_SHA256_FIXED, 32),
                ("ES384", "P-384") => (&ECDSA_P384_SHA384_FIXED, 48),
                ("ES512", "P-521") => (&ECDSA_P521_SHA512_FIXED, 66),
                _ => return false,
            };
            if x.len() != coordinate_bytes || y.len() != coordinate_bytes {
                return false;
            }
            let point = [&[4], x.as_slice(), y].concat(); // The prefix 4 marks an uncompressed point.
            UnparsedPublicKey::new(parameters, point).verify(message, signature).is_ok()
        }
        PublicKey::Ed25519(key) => {
            algorithm == "EdDSA" && UnparsedPublicKey::new(&signature::ED25519, key).verify(message, signature).is_ok()
        }
    }
}

/// Signs a message with a PEM-encoded private key. The error text is written to follow the name of the key file.
pub fn sign(algorithm: &str, key: &str, key_password: Option<&str>, message: &[u8]) -> Result<Vec<u8>, String> {
    let key = private_key(key, key_password)?;
    let unfit = |_| {
        format!("has no key for {algorithm}: RS256 takes an RSA key of 2048 bits or more, ES256 one of the curve P-256")
    };
    match algorithm {
        "RS256" => {
            let pair = RsaKeyPair::from_pkcs8(&key).or_else(|_| RsaKeyPair::from_der(&key)).map_err(unfit)?;
            let mut signature = vec![0; pair.public_modulus_len()];
            let signed = pair.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), message, &mut signature);
            signed.map(|()| signature).map_err(|_| "has a key that cannot sign".to_owned())
        }
        "ES256" => {
            let pair = EcdsaKeyPair::from_private_key_der(&ECDSA_P256_SHA256_FIXED_SIGNING, &key).map_err(unfit)?;
            let signature = pair.sign(&SystemRandom::new(), message);
            signature.map(|signature| signature.as_ref().to_vec()).map_err(|_| "has a key that cannot sign".to_owned())
        }
        _ => Err(format!("cannot sign by {algorithm}: use RS256 or ES256")),
    }
}

/// Extracts the private key from PEM text, and decrypts it if necessary.
fn private_key(text: &str, password: Option<&str>) -> Result<Vec<u8>, String> {
    let blocks = pem::blocks(text).map_err(|error| format!("is broken: {error}"))?;
    let block = blocks.into_iter().find(|block| block.label.ends_with("PRIVATE KEY")).ok_or("has no private key")?;
    let rewrite = "convert it with `openssl pkcs8 -topk8 -in KEY -out NEW`";
    let content = block.content.ok_or_else(|| format!("is encrypted in the format of old OpenSSL: {rewrite}"))?;
    match (block.label, password) {
        ("ENCRYPTED PRIVATE KEY", Some(password)) => {
            pkcs12::decrypt_key(&content, password).map_err(|error| match error {
                Error::WrongPassword | Error::WrongKeyPassword => "cannot be decrypted with its password".to_owned(),
                Error::Unknown(scheme) => format!("is encrypted in a way that is not supported ({scheme}): {rewrite}"),
                Error::Malformed => "is encrypted and cannot be read: copy it again".to_owned(),
            })
        }
        ("ENCRYPTED PRIVATE KEY", None) => Err("is encrypted, and no password is set".to_owned()),
        _ => Ok(content),
    }
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::KeyPair;

    use super::*;
    use crate::der::{INTEGER, Reader, SEQUENCE};

    fn text(name: &str) -> String {
        std::fs::read_to_string(format!("{}/tests/stores/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
    }

    fn public(key: &[u8]) -> PublicKey {
        if let Ok(pair) = EcdsaKeyPair::from_private_key_der(&ECDSA_P256_SHA256_FIXED_SIGNING, key) {
            let point = pair.public_key().as_ref();
            return PublicKey::Ec { curve: "P-256".to_owned(), x: point[1..33].to_vec(), y: point[33..].to_vec() };
        }
        let pair = RsaKeyPair::from_der(key).unwrap();
        let mut numbers = Reader::new(pair.public_key().as_ref()).inside(SEQUENCE).unwrap();
        let mut number = || numbers.content(INTEGER).unwrap().iter().copied().skip_while(|byte| *byte == 0).collect();
        PublicKey::Rsa { modulus: number(), exponent: number() }
    }

    #[test]
    fn the_public_key_verifies_a_signature() {
        for (algorithm, name, password) in [
            ("RS256", "key-pkcs1.pem", None),
            ("ES256", "server.pem", None),
            ("ES256", "key-sec1.pem", None),
            ("ES256", "key-pbes2.pem", Some("keypass")),
        ] {
            let signature = sign(algorithm, &text(name), password, b"message").unwrap();
            let key = public(&private_key(&text(name), password).unwrap());
            assert!(verify(algorithm, &key, b"message", &signature), "{name}");
            assert!(!verify(algorithm, &key, b"massage", &signature), "{name}");
        }
    }

    #[test]
    fn a_key_that_cannot_sign_is_refused_with_the_reason() {
        for (algorithm, name, password, why) in [
            ("RS256", "server.pem", None, "RS256 takes an RSA key"),
            ("ES256", "key-pkcs1.pem", None, "ES256 one of the curve P-256"),
            ("ES256", "authority.pem", None, "has no private key"),
            ("ES256", "key-pbes2.pem", None, "no password is set"),
            ("ES256", "key-pbes2.pem", Some("storepass"), "cannot be decrypted with its password"),
            ("ES256", "key-old-openssl.pem", Some("keypass"), "old OpenSSL"),
            ("HS256", "server.pem", None, "use RS256 or ES256"),
        ] {
            let error = sign(algorithm, &text(name), password, b"message").unwrap_err();
            assert!(error.contains(why), "{algorithm} {name}: {error}");
        }
    }
}
