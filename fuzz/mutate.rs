//! A small mutation fuzzer for `cargo test`. It mutates the inputs of a corpus and passes them to a function that
//! panics if an invariant is broken. The failing input is saved to a file.
//!
//! `OTTLA_FUZZ_SECONDS` sets the time per target, and `OTTLA_FUZZ_SEED` the random seed.
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The number of inputs per target if `OTTLA_FUZZ_SECONDS` is not set.
const INPUTS: u64 = 2000;
const TIME: Duration = Duration::from_secs(1);
const BYTES_MAX: usize = 32 << 10;

/// A function that repairs checksums after a mutation, so that the input passes checksum validation.
pub type Repair = fn(&mut [u8]);

/// Runs `check` on the corpus of `target` and then on mutated inputs. Returns the number of mutated inputs.
pub fn run(target: &str, repair: Repair, mut check: impl FnMut(&[u8])) -> u64 {
    let corpus = corpus(target);
    for (_, bytes) in &corpus {
        check(bytes);
    }
    let variable = |name: &str| std::env::var(name).ok().and_then(|text| text.parse::<u64>().ok());
    let seconds = variable("OTTLA_FUZZ_SECONDS");
    let mut rng = Rng(variable("OTTLA_FUZZ_SEED").unwrap_or(1) | 1);
    let began = Instant::now();
    let mut inputs = 0;
    let should_continue = |inputs: u64| match seconds {
        Some(seconds) => began.elapsed() < Duration::from_secs(seconds),
        None => inputs < INPUTS && began.elapsed() < TIME,
    };
    while should_continue(inputs) {
        let (_, seed) = &corpus[rng.below(corpus.len())];
        let mut bytes = seed.clone();
        for _ in 0..1 + rng.below(4) {
            let (_, other) = &corpus[rng.below(corpus.len())];
            mutate(&mut bytes, other, &mut rng);
        }
        bytes.truncate(BYTES_MAX);
        if rng.below(4) > 0 {
            repair(&mut bytes);
        }
        let guard = FailingInput { target, bytes: &bytes };
        check(&bytes);
        std::mem::forget(guard);
        inputs += 1;
    }
    println!("fuzz {target}: {} of the corpus, {inputs} mutants", corpus.len());
    inputs
}

fn seeds() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../fuzz/seeds")
}

fn corpus(target: &str) -> Vec<(String, Vec<u8>)> {
    let directory = seeds().join(target);
    let files = std::fs::read_dir(&directory).unwrap_or_else(|error| panic!("{}: {error}", directory.display()));
    let mut corpus: Vec<_> = files
        .map(|file| file.unwrap())
        .map(|file| (file.file_name().to_string_lossy().into_owned(), std::fs::read(file.path()).unwrap()))
        .collect();
    corpus.sort();
    assert!(!corpus.is_empty(), "{} is empty", directory.display());
    corpus
}

/// A guard that saves the current input to a file if it is dropped during a panic.
struct FailingInput<'a> {
    target: &'a str,
    bytes: &'a [u8],
}

impl Drop for FailingInput<'_> {
    fn drop(&mut self) {
        let path = std::env::temp_dir().join(format!("ottla-fuzz-{}-{:x}", self.target, fnv_hash(self.bytes)));
        let _ = std::fs::write(&path, self.bytes);
        eprintln!("the input is in {}; once the bug is fixed, add it to fuzz/seeds/{}", path.display(), self.target);
    }
}

fn fnv_hash(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

pub struct Rng(u64);

impl Rng {
    pub fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }

    pub fn below(&mut self, limit: usize) -> usize {
        (self.next() >> 33) as usize % limit.max(1)
    }
}

/// Boundary values that often expose bugs in length and offset fields.
const BOUNDARY_VALUES: [u64; 12] = [
    0,
    1,
    0x7f,
    0x80,
    0xff,
    0x7fff,
    0xffff,
    0x7fff_ffff,
    0x8000_0000,
    0xffff_ffff,
    0x7fff_ffff_ffff_ffff,
    0xffff_ffff_ffff_ffff,
];

fn mutate(bytes: &mut Vec<u8>, other: &[u8], rng: &mut Rng) {
    let at = rng.below(bytes.len());
    match rng.below(9) {
        0 | 1 if !bytes.is_empty() => bytes[at] ^= 1 << rng.below(8),
        2 if !bytes.is_empty() => bytes[at] = rng.next() as u8,
        3 => bytes.truncate(at),
        4 => {
            let end = (at + 1 + rng.below(64)).min(bytes.len());
            bytes.drain(at.min(end)..end);
        }
        5 => {
            let from = rng.below(other.len());
            let end = (from + 1 + rng.below(256)).min(other.len());
            let part = other[from.min(end)..end].to_vec();
            bytes.splice(at..at, part);
        }
        6 => {
            // Overwrites a field of 4 or 8 bytes with a boundary value.
            let width = if rng.below(2) == 0 { 4 } else { 8 };
            if let Some(field) = bytes.get_mut(at..at + width) {
                let value = BOUNDARY_VALUES[rng.below(BOUNDARY_VALUES.len())].to_be_bytes();
                field.copy_from_slice(&value[8 - width..]);
            }
        }
        7 => {
            let end = (at + 1 + rng.below(128)).min(bytes.len());
            let part = bytes[at.min(end)..end].to_vec();
            bytes.splice(at..at, part);
        }
        _ => {
            let last = bytes.len();
            let end = (at + 1 + rng.below(32)).min(last);
            bytes[at.min(end)..end].fill(0);
        }
    }
}
