//! The kernel's random number generator, which is cryptographically secure.

#[derive(Clone, Copy, Debug, Default)]
pub struct Rng;

impl crate::Rng for Rng {
    fn fill(&self, bytes: &mut [u8]) {
        crate::os::fill_random(bytes).expect("the kernel provides random numbers");
    }
}

#[cfg(test)]
mod tests {
    use crate::Rng as _;

    #[test]
    fn every_part_of_a_long_buffer_is_filled() {
        let mut bytes = [0; 1000];
        super::Rng.fill(&mut bytes);
        assert!(bytes.chunks(20).all(|part| part != [0; 20]));
    }
}
