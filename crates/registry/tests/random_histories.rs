//! Random writes, compactions and losses. A compacted topic must give the same state, and an id must keep its schema.
use std::collections::BTreeMap;

use serde_json::json;

use crate::host::Host;

const SEEDS: u64 = 40;
const STEPS: usize = 150;
const SUBJECTS: [&str; 4] = ["a", "b", ":.c:a", ":.c:d"];

#[test]
fn compaction_changes_nothing_and_no_id_has_two_schemas() {
    for seed in 0..SEEDS {
        assert_eq!(run(seed), Ok(()), "seed {seed}");
    }
}

#[cfg(feature = "mutants")]
#[test]
fn the_histories_find_each_planted_bug() {
    for &mutant in registry::Mutant::ALL {
        registry::plant(Some(mutant));
        let failure = (0..SEEDS).filter_map(|seed| run(seed).err()).find(|failure| failure.contains("two schemas"));
        registry::plant(None);
        assert!(failure.is_some(), "{mutant:?}");
    }
}

fn run(seed: u64) -> Result<(), String> {
    let mut state = seed;
    let mut below = |bound: usize| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) as usize % bound
    };
    let mut host = Host::new();
    host.run(r#"PUT /config/:.__GLOBAL: {"compatibility":"NONE"} => 200"#);
    let mut guids = BTreeMap::new();
    // The ends of the batches that compaction has not touched, to which a loss can go back.
    let mut ends = vec![host.next_offset];
    // Half of the histories lose records. The others lose the reservations, so that compaction could free an id.
    let has_losses = seed.is_multiple_of(2);
    for _ in 0..STEPS {
        let (subject, version) = (SUBJECTS[below(SUBJECTS.len())], 1 + below(4));
        let call = match below(20) {
            0..6 => {
                let schema = json!({"type": "fixed", "name": format!("F{}", below(8)), "size": 1}).to_string();
                let reference = json!({"name": "other", "subject": SUBJECTS[below(2)], "version": -1});
                let references = if below(6) == 0 { vec![reference] } else { Vec::new() };
                format!("POST /subjects/{subject}/versions {}", json!({"schema": schema, "references": references}))
            }
            6..8 => format!("DELETE /subjects/{subject}/versions/{version}"),
            8..10 => format!("DELETE /subjects/{subject}/versions/{version}?permanent=true"),
            10..12 => format!("DELETE /subjects/{subject}"),
            12..14 => format!("DELETE /subjects/{subject}?permanent=true"),
            14 => format!(r#"PUT /config/{subject} {{"normalize":{}}}"#, below(2) == 0),
            15 => "DELETE /contexts/c".to_owned(),
            16 => {
                respell(&mut host, subject, version, below(3));
                "GET /".to_owned()
            }
            17 if has_losses => {
                ends.truncate(1 + below(ends.len()));
                host.lose(ends[ends.len() - 1]);
                continue;
            }
            17 => {
                host.reserved_ids.clear();
                continue;
            }
            _ => {
                let before = observe(&mut host);
                ends.drain(..below(ends.len()));
                host.compact(ends[0]);
                let after = observe(&mut host);
                if before != after {
                    return Err(format!("compaction changed {before:#?} to {after:#?}"));
                }
                continue;
            }
        };
        let response = host.json(&call);
        ends.push(host.next_offset);
        if let Some(id) = response["id"].as_i64() {
            let known = guids.entry((subject.starts_with(':'), id)).or_insert_with(|| response["guid"].clone());
            if *known != response["guid"] {
                return Err(format!("the id {id} has two schemas after {call}"));
            }
        }
    }
    Ok(())
}

/// Writes a version again under another spelling of its key.
fn respell(host: &mut Host, subject: &str, version: usize, node: usize) {
    let entry = host.json(&format!("GET /subjects/{subject}/versions/{version}?deleted=true"));
    if entry["subject"] == subject {
        let key = json!({"keytype": "SCHEMA", "subject": subject, "version": version, "node": node});
        host.append(key.to_string().as_bytes(), Some(entry.to_string().as_bytes()));
    }
}

fn observe(host: &mut Host) -> Vec<String> {
    let mut calls = ["GET /schemas?deleted=true&subjectPrefix=:*:", "GET /contexts"].map(str::to_owned).to_vec();
    for subject in SUBJECTS {
        calls.push(format!("GET /config/{subject}"));
        calls.push(format!("GET /subjects/{subject}/versions/latest/referencedby?deleted=true"));
    }
    let mut seen: Vec<String> = calls.iter().map(|call| host.call(call).body).collect();
    seen.push(format!("{:?}", host.registry.counts()));
    seen
}
