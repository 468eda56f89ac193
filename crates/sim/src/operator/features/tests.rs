//! Shows that seeds draw everything, and that the checks of health, recoverable records, ACLs and quotas can fail.
use clap::{Parser, ValueEnum};

use super::remedies::Remedy;
use super::remedy_table::{Action, Choice};
use super::*;

#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    options: Options,
}

fn plan(seed: u64, options: &str) -> Result<Plan, String> {
    Arguments::parse_from(["sim"].into_iter().chain(options.split_whitespace())).options.plan(seed)
}

fn run_fault(fault: &str) -> (Result<(), Failure>, EventLog) {
    run_seed(1, fault)
}

fn run_seed(seed: u64, fault: &str) -> (Result<(), Failure>, EventLog) {
    let plan = plan(seed, &format!("--only idempotent-records --timers short --faults {fault}")).unwrap();
    let event_log = EventLog::default();
    let settings = plan.world_settings(seed);
    let (result, _) = sim_cluster::simulate(settings, |world| run(world, seed, Shape::PLAIN, plan, event_log.clone()));
    (result, event_log)
}

#[test]
fn seeds_draw_every_pair_of_features_with_both_timers_and_no_open_fault() {
    let plans: Vec<Plan> = (1..=3_000).map(|seed| plan(seed, "").unwrap()).collect();
    for timers in [Timers::Default, Timers::Short] {
        for one in Feature::value_variants() {
            for other in Feature::value_variants() {
                assert!(plans.iter().any(|plan| plan.timers == timers && plan.has(*one) && plan.has(*other)));
            }
        }
    }
    for fault in Fault::value_variants() {
        assert_eq!(plans.iter().any(|plan| plan.faults.contains(fault)), fault.is_drawn(), "{fault:?}");
    }
}

#[test]
fn the_printed_options_give_the_same_plan() {
    for seed in 1..=50 {
        let drawn = plan(seed, "").unwrap();
        assert_eq!(plan(seed, &drawn.to_string()), Ok(drawn));
    }
}

#[test]
fn faults_that_exclude_each_other_are_refused() {
    assert!(plan(1, "--faults zombie,long-absence").unwrap_err().starts_with("zombie needs"));
}

#[test]
fn an_unreadable_record_in_a_healthy_cluster_fails_the_seed() {
    assert_eq!(run_fault("unannounced-trim").0.unwrap_err().kind, health_check::FALSELY_HEALTHY);
}

#[test]
fn an_unreadable_record_that_health_reports_passes() {
    let (result, event_log) = run_fault("long-store-outage");
    result.unwrap();
    assert!(event_log.counts().contains_key(health_check::REPORTED));
}

#[test]
fn a_repair_that_deletes_the_last_intact_copy_fails_the_seed() {
    assert_eq!(run_fault("deleted-last-copy").0.unwrap_err().kind, record_census::FEWER_RECORDS);
}

#[test]
fn a_remedy_that_is_unknown_or_misleading_is_refused() {
    let full = storage::Shortage::Bytes.describe("/data");
    let on_node = |action| Remedy::Action { action, node: Some(2), place: None };
    let expected = [Action::LowerRetention, Action::RepairDisk].map(on_node);
    assert_eq!(Remedy::all_in(&format!("Node 2: {full}.")), Ok(expected.into()));

    let unknown = Remedy::all_in(&format!("Node 2: {full}, or delete some segments."));
    assert!(unknown.unwrap_err().contains("\"delete some segments.\" is not in"));

    let misleading = Remedy::all_in(&storage::Shortage::Descriptors.describe("/data"));
    assert!(misleading.unwrap_err().contains("although no limit is reached"));
}

#[test]
fn a_command_with_a_condition_is_a_choice_about_the_broker_that_it_names() {
    let remedies = Remedy::all_in("If the broker is gone for good, run `ottla broker remove 3`.");
    assert_eq!(remedies, Ok([Remedy::Choice { choice: Choice::RemoveBroker, node: Some(3), place: None }].into()));
}

#[test]
fn seeds_draw_an_alternative_that_no_fault_waits_for() {
    let raises_segment_bytes = |seed| {
        let (result, event_log) = run_seed(seed, "full-disks");
        result.unwrap();
        event_log.counts().contains_key("remedy: RaiseSegmentBytes")
    };
    assert!((1..=30).any(raises_segment_bytes));
}

#[test]
fn a_banned_principal_that_is_served_fails_the_seed() {
    assert_eq!(run_fault("removed-acl").0.unwrap_err().kind, access_control::NOT_DENIED);
}

#[test]
fn a_producer_that_is_not_throttled_fails_the_seed() {
    assert_eq!(run_fault("removed-quota").0.unwrap_err().kind, quotas::NOT_THROTTLED);
}
