//! The generator SplitMix64, for the numbers that each record needs. `env.rng` seeds it, since that makes a system call
//! for every number.
use env::Rng;

pub struct Random(u64);

impl Random {
    pub fn seeded(rng: &dyn Rng) -> Random {
        Random(rng.next_u64())
    }

    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        mix(self.0)
    }

    pub fn below(&mut self, bound: u64) -> u64 {
        self.next_u64() % bound
    }

    /// Draws from the exponential distribution with the mean 1.
    pub fn exponential(&mut self) -> f64 {
        let above_zero = (self.next_u64() >> 11) + 1;
        -(above_zero as f64 / (1u64 << 53) as f64).ln()
    }
}

/// Hashes a number. Different numbers have different hashes.
pub fn mix(number: u64) -> u64 {
    let number = (number ^ number >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let number = (number ^ number >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    number ^ number >> 31
}
