//! Compares this codec with the independent `kafka-protocol` crate. That crate follows an older Kafka release, so only
//! the versions that it knows are compared.

use bytes::{Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey as TheirKey, RequestKind, ResponseKind};
use protocol::{ApiKey, MessageKind};

use crate::random_messages::{Rng, random_message};

const MESSAGES_PER_VERSION: usize = 6;

fn kind(name: &str) -> MessageKind {
    *MessageKind::ALL.iter().find(|kind| kind.name() == name).expect("every API has a request and a response")
}

#[test]
fn the_kafka_protocol_crate_decodes_what_we_encode_and_encodes_what_we_decode() {
    let mut rng = Rng::new(4);
    // The `kafka-protocol` crate writes unknown tagged fields out of order, so they are left out here.
    rng.with_unknown_tags = false;
    let (mut judged, mut unknown, mut apis_unknown) = (0, 0, Vec::new());
    for &api_key in ApiKey::ALL {
        let Ok(their_key) = TheirKey::try_from(api_key.code()) else {
            apis_unknown.push(api_key.name());
            continue;
        };
        let (request, response) = (kind(&format!("{api_key}Request")), kind(&format!("{api_key}Response")));
        let theirs = their_key.valid_versions();
        for version in api_key.versions().filter(|version| (theirs.min..=theirs.max).contains(version)) {
            for _ in 0..MESSAGES_PER_VERSION {
                let verdicts = [
                    judge(request, version, &mut rng, |bytes, out| {
                        RequestKind::decode(their_key, bytes, version)?.encode(out, version)
                    }),
                    judge(response, version, &mut rng, |bytes, out| {
                        ResponseKind::decode(their_key, bytes, version)?.encode(out, version)
                    }),
                ];
                judged += verdicts.iter().filter(|known| **known).count();
                unknown += verdicts.iter().filter(|known| !**known).count();
            }
        }
    }
    println!("{judged} messages judged, {unknown} of a version and {apis_unknown:?} not known to the crate");
    assert!(judged > 3000 && unknown < judged / 20);
}

/// Round-trips a random message through `kafka-protocol`. Returns false if that crate lacks the version.
fn judge<E: std::fmt::Debug>(
    kind: MessageKind,
    version: i16,
    rng: &mut Rng,
    theirs: impl FnOnce(&mut Bytes, &mut BytesMut) -> Result<(), E>,
) -> bool {
    let ours = random_message(kind, rng, version);
    let context = || format!("{} v{version}: {ours:02x?}", kind.name());
    let (mut rest, mut encoded) = (Bytes::from(ours.clone()), BytesMut::new());
    if let Err(error) = theirs(&mut rest, &mut encoded) {
        let error = format!("{error:?}");
        assert!(error.contains("specified version not supported"), "{error} {}", context());
        return false;
    }
    assert!(rest.is_empty(), "{rest:02x?} not read of {}", context());
    assert_eq!(encoded, ours, "{}", context());
    assert_eq!(kind.reencode(version, version, &encoded), Ok(Ok(ours.clone())), "{}", context());
    true
}
