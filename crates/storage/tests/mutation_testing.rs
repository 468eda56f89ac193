//! Mutation tests: the exhaustive crash tests must detect each deliberately planted bug. Prints how many operation
//! sequences that took. `OTTLA_MUTANT=RetrySyncAfterError` tests only that bug.
#![cfg(feature = "mutants")]

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use storage::Mutant;

use crate::crash_model::{Bounds, Op, Report, enumerate, sample, set_mutant};

/// Pairs of a sequence length and the number of random operation sequences of that length to try.
const SAMPLES: [(usize, u64); 3] = [(3, 400), (4, 300), (5, 200)];
/// Further samples for a bug that the first ones did not detect.
const SAMPLES_MORE: [(usize, u64); 2] = [(5, 1500), (4, 2500)];

#[test]
fn the_search_for_planted_bugs_finds_nothing_without_one() {
    let mut report = Report::default();
    assert_eq!(find(&mut report, &SAMPLES), None);
    println!("nothing planted: {report}, nothing found");
}

/// This is the longest test in CI, so it uses every core. Each thread plants its own bug.
#[test]
fn every_planted_bug_is_found() {
    let asked = std::env::var("OTTLA_MUTANT").ok();
    let is_asked = |mutant: &Mutant| asked.as_ref().is_none_or(|asked| *asked == format!("{mutant:?}"));
    let mutants: Vec<Mutant> = Mutant::ALL.into_iter().filter(is_asked).collect();
    assert!(!mutants.is_empty(), "OTTLA_MUTANT names none of {:?}", Mutant::ALL);
    let next = AtomicUsize::new(0);
    let search = || {
        let taken = std::iter::from_fn(|| mutants.get(next.fetch_add(1, Ordering::Relaxed)).copied());
        taken.filter(|mutant| !is_found(*mutant)).collect::<Vec<_>>()
    };
    let cores = thread::available_parallelism().map_or(1, usize::from);
    let lost: Vec<Mutant> = thread::scope(|scope| {
        let threads: Vec<_> = (0..cores).map(|_| scope.spawn(search)).collect();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    assert!(lost.is_empty(), "not found: {lost:?}");
}

fn is_found(mutant: Mutant) -> bool {
    set_mutant(Some(mutant));
    let mut report = Report::default();
    let found = find(&mut report, &SAMPLES).or_else(|| find(&mut report, &SAMPLES_MORE));
    let what = found.as_deref().unwrap_or("NOT FOUND");
    println!("planted bug {mutant:?}: after {} sequences, {} recoveries: {what}", report.sequences, report.recoveries);
    found.is_some()
}

/// Runs crash tests until one fails. Returns the failure message, or `None` if all pass.
fn find(report: &mut Report, samples: &[(usize, u64)]) -> Option<String> {
    let bounds = Bounds { outcomes_max: 6, second_crashes: 1, seed: 11 };
    for length in 1..=2 {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| enumerate(&Op::ALL, length, &bounds, report))) {
            return Some(words(&*panic));
        }
    }
    for &(length, count) in samples {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| sample(&Op::ALL, length, count, &bounds, report))) {
            return Some(words(&*panic));
        }
    }
    None
}

fn words(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned())).unwrap_or_default();
    text.lines().next().unwrap_or_default().chars().take(160).collect()
}
