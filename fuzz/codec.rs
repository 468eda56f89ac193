//! The invariants that the protocol codec must keep for arbitrary input; a violation panics. Both the libFuzzer target
//! and `crates/protocol/tests/malformed_input.rs` call this module.

use protocol::{ApiKey, EncodeError, MessageKind, RequestFrame, decode_response_header};

/// Checks one fuzz input. Byte 0 selects the message type, byte 1 its version, byte 2 the version to re-encode at, and
/// the rest is the message. The whole input is also parsed as a frame.
pub fn check(data: &[u8]) {
    frame(data);
    let [kind, version, other, bytes @ ..] = data else { return };
    let kind = MessageKind::ALL[usize::from(*kind) % MessageKind::ALL.len()];
    message(kind, version_of(kind, *version), version_of(kind, *other), bytes);
}

/// Checks that a successfully parsed header has the input's API key, and that the body is the remainder of the input.
fn frame(data: &[u8]) {
    if let Ok(frame) = RequestFrame::parse(data) {
        assert!(data.ends_with(frame.body) && data.len() - frame.body.len() >= 8);
        assert_eq!(frame.api_key.code().to_be_bytes(), data[..2]);
    }
    for api_key in [ApiKey::ApiVersions, ApiKey::Metadata] {
        if let Ok((_, body)) = decode_response_header(api_key, 9, data) {
            assert!(data.ends_with(body));
        }
    }
}

/// Checks that a message that decodes has a stable re-encoding. Returns false if it does not decode.
pub fn message(kind: MessageKind, version: i16, other: i16, bytes: &[u8]) -> bool {
    let context = || format!("{} v{version}: {bytes:02x?}", kind.name());
    let Ok(rest) = kind.check(version, bytes) else { return false };
    assert!(bytes.ends_with(rest), "{}", context());
    match kind.reencode(version, version, bytes).unwrap_or_else(|error| panic!("{error}: {}", context())) {
        Ok(written) => {
            assert_eq!(kind.check(version, &written), Ok(&[][..]), "{}", context());
            assert_eq!(kind.reencode(version, version, &written), Ok(Ok(written.clone())), "{}", context());
        }
        // As in Kafka, duplicate or unordered tagged fields can be decoded but not encoded.
        Err(EncodeError::TagOrder(_)) => {}
        Err(error) => panic!("{error}: {}", context()),
    }
    if let Ok(written) = kind.reencode(version, other, bytes).expect("decoded above") {
        assert_eq!(kind.check(other, &written), Ok(&[][..]), "to v{other}: {}", context());
    }
    true
}

fn version_of(kind: MessageKind, byte: u8) -> i16 {
    let (low, high) = kind.versions().into_inner();
    low + i16::from(byte) % (high - low + 1)
}
