//! Reproduces the iteration order of Java's `HashMap`, on which some of Kafka's responses depend.

/// Computes Java's `String.hashCode`.
pub fn hash_code(text: &str) -> i32 {
    text.encode_utf16().fold(0i32, |hash, unit| hash.wrapping_mul(31).wrapping_add(i32::from(unit)))
}

/// The iteration order of a Java `HashMap`. Keys in one bucket keep their insertion order, so use a stable sort.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct HashOrder {
    buckets: usize,
}

impl HashOrder {
    /// The iteration order of a `HashMap` that started with the default capacity and grew to this many keys.
    pub fn grown(keys: usize) -> HashOrder {
        HashOrder { buckets: HashOrder::sized(keys).buckets.max(16) }
    }

    /// The iteration order of a `HashMap` that was presized for exactly this many keys.
    pub fn sized(keys: usize) -> HashOrder {
        // Java doubles the number of buckets whenever the load factor exceeds 0.75.
        HashOrder { buckets: keys.saturating_mul(4).div_ceil(3).next_power_of_two() }
    }

    /// Returns the index of the key's bucket. Java iterates over the keys in ascending order of this index.
    pub fn place(self, key: &str) -> usize {
        let hash = hash_code(key).cast_unsigned();
        (hash ^ hash >> 16) as usize & (self.buckets - 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ordered<'k>(order: HashOrder, keys: &[&'k str]) -> Vec<&'k str> {
        let mut keys = keys.to_vec();
        keys.sort_by_key(|key| order.place(key));
        keys
    }

    #[test]
    fn keys_come_in_the_order_of_java() {
        let names = ["alpha", "mid", "no.such", "other.thing", "zeta"];
        assert_eq!(ordered(HashOrder::grown(5), &names), ["zeta", "no.such", "alpha", "mid", "other.thing"]);
        // "Aa" and "BB" have the same hash code, so they keep their insertion order.
        assert_eq!(ordered(HashOrder::grown(2), &["Aa", "BB"]), ["Aa", "BB"]);
        assert_eq!(ordered(HashOrder::grown(2), &["BB", "Aa"]), ["BB", "Aa"]);
        let many: Vec<String> = (0..30).map(|number| format!("key.{number}")).collect();
        let many: Vec<&str> = many.iter().map(String::as_str).collect();
        assert_eq!(ordered(HashOrder::grown(30), &many)[0], "key.17");
    }

    #[test]
    fn a_map_that_is_made_for_its_keys_has_fewer_buckets() {
        let rates = ["producer_byte_rate", "consumer_byte_rate"];
        assert_eq!(ordered(HashOrder::sized(2), &rates), ["consumer_byte_rate", "producer_byte_rate"]);
        assert_eq!(ordered(HashOrder::grown(2), &rates), rates);
    }
}
