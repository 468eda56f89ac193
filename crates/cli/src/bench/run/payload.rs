//! Makes the records of a load, and reads their stamps back. A value is a stamp followed by a piece of JSON text. The
//! text is generated once, so a record costs only a copy.
use std::fmt::Write;
use std::ops::Range;
use std::sync::Arc;

use client::producer::ProducerRecord;
use env::Instant;

use super::load::Load;
use super::random::Random;

/// The text is twice as long as the largest batch, so that a codec finds no repetition of it.
const TEXT_BYTES: usize = 2 << 20;
/// Every value begins like this, with hexadecimal digits in place of the zeros.
const STAMP: &[u8] = br#"{"id":"0000000000000000","due":"0000000000000000"}"#;
const ID_DIGITS: Range<usize> = 7..23;
const DUE_DIGITS: Range<usize> = 32..48;
/// An id has the producer's index above this many bits of the record's number.
const NUMBER_BITS: u32 = 48;
const KEY: &[u8] = b"user-00000";
const KEY_DIGITS: Range<usize> = 5..10;
const DIFFERENT_KEYS: u64 = 100_000;

/// The records of one producer.
pub struct Payload {
    text: Arc<[u8]>,
    /// The position in `text` at which the next value begins.
    position: usize,
    producer: u16,
    record: ProducerRecord,
    random: Random,
}

/// What a record says about itself.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Stamp {
    /// No two records of a run have the same id.
    pub id: u64,
    /// The time from which the record's latencies count. Producers and consumers share this process's clock.
    pub due: Instant,
}

impl Payload {
    pub fn new(load: &Load, producer: u16, text: Arc<[u8]>, mut random: Random) -> Payload {
        let mut value = STAMP.to_vec();
        assert!((STAMP.len()..text.len()).contains(&load.value_bytes), "a value is a stamp and a part of the text");
        value.resize(load.value_bytes, 0);

        let key = load.has_keys.then(|| KEY.to_vec());
        let record = ProducerRecord { key, value: Some(value), ..ProducerRecord::default() };
        Payload { position: random.below(text.len() as u64) as usize, text, producer, record, random }
    }

    /// The size of each record's key and value.
    pub fn record_bytes(load: &Load) -> usize {
        load.value_bytes + if load.has_keys { KEY.len() } else { 0 }
    }

    pub fn next(&mut self, due: Instant, timestamp_ms: i64) -> (&ProducerRecord, Stamp) {
        self.record.number += 1;
        self.record.timestamp_ms = Some(timestamp_ms);
        if let Some(key) = &mut self.record.key {
            write_hex(self.random.below(DIFFERENT_KEYS), &mut key[KEY_DIGITS]);
        }

        let id = u64::from(self.producer) << NUMBER_BITS | self.record.number;
        let value = self.record.value.as_mut().expect("every record has a value");
        write_hex(id, &mut value[ID_DIGITS]);
        write_hex(due.0, &mut value[DUE_DIGITS]);

        let piece = &mut value[STAMP.len()..];
        let start = if self.position + piece.len() <= self.text.len() { self.position } else { 0 };
        self.position = start + piece.len();
        piece.copy_from_slice(&self.text[start..self.position]);
        (&self.record, Stamp { id, due })
    }
}

impl Stamp {
    /// Returns `None` for a value that no [`Payload`] has made.
    pub fn of(value: &[u8]) -> Option<Stamp> {
        let number = |digits| u64::from_str_radix(str::from_utf8(value.get(digits)?).ok()?, 16).ok();
        Some(Stamp { id: number(ID_DIGITS)?, due: Instant(number(DUE_DIGITS)?) })
    }
}

/// Generates the events of a shop, with random ids and amounts among field names and words that repeat.
pub fn generate_text(mut random: Random) -> Arc<[u8]> {
    const STATES: [&str; 5] = ["created", "paid", "packed", "shipped", "returned"];
    const COUNTRIES: [&str; 8] = ["US", "DE", "IN", "BR", "JP", "FR", "GB", "NG"];
    const CHANNELS: [&str; 3] = ["web", "mobile-app", "partner-api"];

    let mut text = String::with_capacity(TEXT_BYTES);
    let mut time_ms = 1_790_000_000_000;
    while text.len() < TEXT_BYTES {
        time_ms += random.below(50);
        let order = random.next_u64();
        let customer = random.below(DIFFERENT_KEYS);
        let product = random.below(5000);
        let quantity = 1 + random.below(4);
        let cents = random.below(50_000);
        let [state, country, channel] =
            [&STATES[..], &COUNTRIES, &CHANNELS].map(|words| words[random.below(words.len() as u64) as usize]);

        write!(
            text,
            concat!(
                r#"{{"order_id":"{:016x}","timestamp":{},"status":"{}","customer":{{"id":{},"country":"{}"}},"#,
                r#""channel":"{}","items":[{{"sku":"SKU-{}","quantity":{}}}],"total_cents":{},"currency":"EUR"}}"#
            ),
            order, time_ms, state, customer, country, channel, product, quantity, cents
        )
        .expect("a string takes every write");
    }
    text.into_bytes().into()
}

fn write_hex(mut number: u64, digits: &mut [u8]) {
    for digit in digits.iter_mut().rev() {
        *digit = b"0123456789abcdef"[(number & 0xf) as usize];
        number >>= 4;
    }
}

#[cfg(test)]
mod tests {
    use record::Compression;

    use super::super::load::LoadName;
    use super::*;

    struct Ones;

    impl env::Rng for Ones {
        fn fill(&self, bytes: &mut [u8]) {
            bytes.fill(1);
        }
    }

    #[test]
    fn values_keep_their_stamps_and_a_batch_of_them_compresses_as_json_does() {
        let load = Load::named(LoadName::Zstd);
        let mut payload = Payload::new(&load, 999, generate_text(Random::seeded(&Ones)), Random::seeded(&Ones));
        let mut batch = Vec::new();
        while batch.len() < load.batch_bytes {
            let (record, stamp) = payload.next(Instant(batch.len() as u64), 0);
            let value = record.value.as_deref().unwrap();
            assert_eq!(Stamp::of(value), Some(stamp));
            batch.extend(value);
        }

        let mut compressed = Vec::new();
        Compression::Zstd.compress(None, &batch, &mut compressed);
        let ratio = batch.len() as f64 / compressed.len() as f64;
        assert!((4.0..8.0).contains(&ratio), "{ratio}");
    }
}
