//! The libFuzzer target that feeds arbitrary bytes to the codec of every message.
#![no_main]

#[path = "../codec.rs"]
mod codec;

libfuzzer_sys::fuzz_target!(|data: &[u8]| codec::check(data));
