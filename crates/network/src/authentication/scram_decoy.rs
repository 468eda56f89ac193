//! Fakes the SCRAM challenge for an unknown user, to prevent user enumeration. The fake depends only on the metadata,
//! so it is the same on all nodes and after a restart, and it resembles the challenges of real users.
use metadata::{ScramCredentials, ScramMechanism, ScramShape};
use security::sasl::scram::ITERATIONS_MIN;
use security::sasl::{DecoyCredential, ScramHash};

/// The maximum number of shapes (iteration count and salt length) to imitate. It bounds unauthenticated work.
const SHAPES_MAX: usize = 64;
const SALT_BYTES_MAX: usize = 1024;

/// Derives the fake salt and iteration count for a user. `own_secret` is used until the cluster has a decoy secret.
pub fn decoy(
    credentials: &ScramCredentials,
    own_secret: &[u8],
    mechanism: ScramMechanism,
    user: &str,
    is_by_token: bool,
) -> DecoyCredential {
    let secret = credentials.decoy_secret().map_or(own_secret, str::as_bytes);
    // Real salts differ per mechanism and between users and token ids, so fake salts must differ in the same way.
    let name = [&[mechanism.code() as u8, u8::from(is_by_token)], user.as_bytes()].concat();
    let seed = ScramHash::Sha256.hmac(secret, &name);

    // All delegation tokens have the default iteration count and salt length.
    let shapes = credentials.shapes().filter(|(shape, _)| shape.mechanism == mechanism && !is_by_token);
    let drawn = u64::from_be_bytes(*seed.first_chunk().expect("this hash has 32 bytes"));
    let shape = choose(&shapes.take(SHAPES_MAX).collect::<Vec<_>>(), drawn);
    let iterations = shape.map_or(0, |shape| shape.iterations.unsigned_abs()).max(ITERATIONS_MIN);
    let blocks = (0_u32..).map(|block| ScramHash::Sha256.hmac(&seed, format!("{iterations} {block}").as_bytes()));
    let salt = match shape.and_then(|shape| shape.salt_bytes) {
        Some(bytes) => blocks.flatten().take(bytes.min(SALT_BYTES_MAX)).collect(),
        None => salt_of_java(blocks.flatten().take(17).collect()),
    };
    DecoyCredential { salt, iterations }
}

/// Picks a credential shape, weighted by how many users have it. A new user changes the pick for few values of `drawn`.
fn choose(shapes: &[(ScramShape, u64)], drawn: u64) -> Option<ScramShape> {
    let total: u64 = shapes.iter().map(|(_, count)| count).sum();
    let mut position = ((u128::from(drawn) * u128::from(total)) >> u64::BITS) as u64;
    for &(shape, count) in shapes {
        match position.checked_sub(count) {
            Some(rest) => position = rest,
            None => return Some(shape),
        }
    }
    None
}

/// Formats 130 bits of these 17 bytes in base 36, like Kafka's `ScramFormatter.secureRandomString`.
fn salt_of_java(mut number: Vec<u8>) -> Vec<u8> {
    number[0] &= 0b11;
    let mut digits = Vec::new();
    while number.iter().any(|byte| *byte != 0) {
        let mut remainder = 0;
        for byte in &mut number {
            let dividend = remainder << 8 | usize::from(*byte);
            (*byte, remainder) = ((dividend / 36) as u8, dividend % 36);
        }
        digits.insert(0, b"0123456789abcdefghijklmnopqrstuvwxyz"[remainder]);
    }
    digits
}
