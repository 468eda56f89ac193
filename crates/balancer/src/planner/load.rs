//! How much of one resource each broker carries, and the score that says how uneven that is.
//!
//! The score is the sum of the squared loads, each divided by the broker's share. It is lowest when the loads follow the
//! shares. Shares and scale depend only on totals, which no move between targets changes, so the score is the same
//! function in every round.

use planted_bugs::planted;

/// The fixed-point unit of levels and shares: a broker with an average share has the share `ONE`.
pub const ONE: u64 = 1 << 20;

/// Levels are capped at this, so that a sum of a few of their squares fits into an `i64`.
const LEVEL_MAX: u64 = ONE << 9;

/// A broker that is this close to the mean counts as balanced.
const TOLERANCE: u64 = ONE / 10;

/// Converts amounts of one resource into levels, on which brokers of different size can be compared.
#[derive(Clone, Copy)]
pub struct Scale {
    /// The amount that is the level `ONE` on an average broker, as its reciprocal with 64 fractional bits.
    reciprocal: u128,
    mean_level: u64,
}

/// A broker's amount of a resource, and the reciprocal of its share.
#[derive(Clone, Copy)]
pub struct Holding {
    pub amount: u64,
    pub inverse_share: u64,
}

impl Scale {
    /// A mean below `mean_min` counts as `mean_min`, which makes differences between small amounts negligible.
    pub fn new(total: u64, brokers: usize, mean_min: u64) -> Self {
        let brokers = brokers.max(1) as u128;
        let scaled_total = u128::from(total).max(u128::from(mean_min.max(1)) * brokers);
        Self {
            reciprocal: (brokers << 64).div_ceil(scaled_total),
            mean_level: (u128::from(total) * u128::from(ONE) / scaled_total) as u64,
        }
    }

    pub fn level(&self, holding: Holding) -> u64 {
        (self.relative(holding.amount) * holding.inverse_share / ONE).min(LEVEL_MAX)
    }

    /// By how much the level is further from the mean than is tolerated.
    pub fn excess(&self, level: u64) -> u64 {
        planted!(NoHysteresis => return level.abs_diff(self.mean_level));
        level.abs_diff(self.mean_level).saturating_sub(TOLERANCE)
    }

    pub fn is_above(&self, level: u64) -> bool {
        level > self.mean_level && self.excess(level) > 0
    }

    pub fn is_below(&self, level: u64) -> bool {
        level < self.mean_level && self.excess(level) > 0
    }

    /// Whether one of two levels is too far from the mean, and they are too far from each other. The second condition
    /// is the hysteresis of brokers that cannot reach the mean, such as those of a larger rack.
    pub fn is_gap(&self, from: u64, to: u64) -> bool {
        planted!(NoHysteresis if from > to => return true);
        (self.is_above(from) || self.is_below(to)) && from > to + TOLERANCE
    }

    /// Whether moving `amount` narrows a gap, and reverses at most a third of it. So gaps below one partition are left
    /// alone, and a huge partition does not move for a small gain.
    pub fn calls_for(&self, from: Holding, to: Holding, amount: u64) -> bool {
        let (high, low) = (self.level(from), self.level(to));
        let reversed = || self.level(to.plus(amount)).saturating_sub(self.level(from.minus(amount)));
        planted!(NoHysteresis => return amount > 0 && self.is_gap(high, low));
        amount > 0 && self.is_gap(high, low) && reversed() <= (high - low) / 3
    }

    /// By how much the score falls if `amount` moves.
    pub fn gain(&self, from: Holding, to: Holding, amount: u64) -> i64 {
        self.score(from) - self.score(from.minus(amount)) + self.score(to) - self.score(to.plus(amount))
    }

    /// The unit of `part` as a fraction of this scale's unit, in fixed point and at most `ONE`.
    pub fn part_of(&self, part: &Scale) -> i64 {
        let [whole, part] = [self, part].map(|scale| (scale.reciprocal >> 24) as u64);
        (whole * ONE / part.max(1)).min(ONE) as i64
    }

    fn score(&self, holding: Holding) -> i64 {
        (self.relative(holding.amount) * self.level(holding)) as i64
    }

    fn relative(&self, amount: u64) -> u64 {
        ((u128::from(amount) * self.reciprocal) >> 44).min(u128::from(LEVEL_MAX)) as u64
    }
}

impl Holding {
    pub fn plus(self, amount: u64) -> Self {
        Self { amount: self.amount.saturating_add(amount), ..self }
    }

    pub fn minus(self, amount: u64) -> Self {
        Self { amount: self.amount.saturating_sub(amount), ..self }
    }
}

/// One resource on all brokers.
pub struct Load {
    pub scale: Scale,
    pub holdings: Vec<Holding>,
}

impl Load {
    pub fn level(&self, broker: usize) -> u64 {
        self.scale.level(self.holdings[broker])
    }

    pub fn calls_for(&self, from: usize, to: usize, amount: u64) -> bool {
        self.scale.calls_for(self.holdings[from], self.holdings[to], amount)
    }

    pub fn gain(&self, from: usize, to: usize, amount: u64) -> i64 {
        self.scale.gain(self.holdings[from], self.holdings[to], amount)
    }

    /// Whether `amount` more would put the broker too far above the mean.
    pub fn would_overload(&self, broker: usize, amount: u64) -> bool {
        amount > 0 && self.scale.is_above(self.scale.level(self.holdings[broker].plus(amount)))
    }

    /// Whether the broker has at least the mean even without `amount`.
    pub fn can_spare(&self, broker: usize, amount: u64) -> bool {
        self.scale.level(self.holdings[broker].minus(amount)) >= self.scale.mean_level
    }

    pub fn is_above_mean(&self, broker: usize) -> bool {
        self.level(broker) > self.scale.mean_level + 1 // Both are rounded.
    }

    pub fn transfer(&mut self, from: usize, to: usize, amount: u64) {
        self.holdings[from] = self.holdings[from].minus(amount);
        self.holdings[to] = self.holdings[to].plus(amount);
    }
}
