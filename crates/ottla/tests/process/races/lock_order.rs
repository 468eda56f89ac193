//! Reads the order in which nodes have taken their locks from their logs, and finds cycles in it.
use std::collections::BTreeSet;

/// The type of a lock that was held, and that of a lock that was then taken.
pub type Pair<'a> = (&'a str, &'a str);

pub fn parse(logs: &str) -> BTreeSet<Pair<'_>> {
    logs.lines().filter_map(|line| line.split_once("lock order: ")?.1.split_once(" -> ")).collect()
}

/// Returns the pairs on and between cycles. Holding two locks of one type counts as a cycle.
pub fn on_cycles<'a>(order: &BTreeSet<Pair<'a>>) -> BTreeSet<Pair<'a>> {
    let mut left = order.clone();
    loop {
        let (outers, inners): (BTreeSet<&str>, BTreeSet<&str>) = left.iter().copied().unzip();
        let count = left.len();
        left.retain(|(outer, inner)| inners.contains(outer) && outers.contains(inner));
        if left.len() == count {
            return left;
        }
    }
}

#[test]
fn only_the_pairs_of_a_cycle_are_reported() {
    let chain = "INFO started\nlock order: A -> B\nlock order: B -> C\nlock order: A -> C\nlock order: C -> D\n";
    assert_eq!(on_cycles(&parse(chain)), BTreeSet::new());
    assert_eq!(on_cycles(&parse(&format!("{chain}lock order: C -> B"))), BTreeSet::from([("B", "C"), ("C", "B")]));
    assert_eq!(on_cycles(&parse("lock order: A -> A")), BTreeSet::from([("A", "A")]));
}
