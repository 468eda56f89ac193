//! The kernel's random number generator (`getrandom`), which is cryptographically secure.
use rustix::rand::{GetRandomFlags, getrandom};

#[derive(Clone, Copy, Debug, Default)]
pub struct Rng;

impl crate::Rng for Rng {
    fn fill(&self, mut bytes: &mut [u8]) {
        while !bytes.is_empty() {
            match getrandom(&mut *bytes, GetRandomFlags::empty()) {
                Ok(filled) => bytes = &mut bytes[filled..],
                Err(rustix::io::Errno::INTR) => {}
                Err(error) => panic!("getrandom failed: {error}"),
            }
        }
    }
}
