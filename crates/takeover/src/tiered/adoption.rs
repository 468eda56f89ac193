//! Refuses an adoption after which records would be neither on the node's disks nor in its bucket.
use std::path::Path;
use std::sync::Arc;

use env::Env;
use node_config::Config;
use storage::kafka_logs::{FindingKind, TieredLog};
use tier::TierSettings;
use tier::format::{Fit, Head, LogFacts, PartitionKey};

use super::bucket;
use crate::conversion::{Refusal, Refusals};

const COPY: &str = "start Kafka again, and run `ottla takeover copy-tier` with this node's ottla.tier.url";

/// It only reads, and asks the store only if a log has remote records.
pub async fn check_adoption(env: &Env, config: &Config, cluster_id: &str, logs: &[TieredLog]) -> Result<(), Refusals> {
    let logs: Vec<&TieredLog> = logs.iter().filter(|log| log.start < log.local_start).collect();
    let Some(first) = logs.first() else { return Ok(()) };
    let tier = bucket::open(env, config, cluster_id, TierSettings::default()).await;
    let tier = tier.map_err(|error| unreadable(&first.folder, &error))?;
    let keys = logs.iter().map(|log| PartitionKey { topic: log.topic_id, index: log.partition }).collect();
    let heads = bucket::load_heads(&tier, keys).await;
    let refusal = |(log, head): (&TieredLog, Result<Arc<Head>, String>)| match head {
        Ok(head) => misfit(log, &head),
        Err(error) => Some(unreadable(&log.folder, &error)),
    };
    Refusals::check(logs.into_iter().zip(heads).filter_map(refusal).collect())
}

fn misfit(log: &TieredLog, head: &Head) -> Option<Refusal> {
    let TieredLog { start, local_start, end, .. } = *log;
    let facts = LogFacts { start, local_start, end, epochs: log.epochs.clone(), ..LogFacts::default() };
    let Fit::Conflict(how) = head.fit(&facts, None, None) else { return None };
    Some(Refusal::new("tier-copy", &log.folder, how.trim_end_matches('.'), COPY))
}

fn unreadable(folder: &Path, error: &str) -> Refusal {
    let problem = format!("the older records of this log must be in the bucket. {}", error.trim_end_matches('.'));
    Refusal::new(FindingKind::TieredStorage.name(), folder, problem, "correct that, or start Kafka again")
}

#[cfg(test)]
mod tests {
    use record::{Offset, TopicId};

    use super::*;

    #[test]
    fn the_bucket_must_reach_the_local_start() {
        let (start, local_start, end) = (Offset(5), Offset(20), Offset(30));
        let (folder, topic_id, epochs) = ("/data/t-0".into(), TopicId([1; 16]), Default::default());
        let log = TieredLog { folder, topic_id, partition: 0, start, local_start, end, epochs };
        let problem = |end| misfit(&log, &Head { tiered_end: Offset(end), ..Head::default() }).map(|it| it.problem);
        assert_eq!(problem(0).unwrap(), "The offsets 5 to 19 are neither in the bucket nor on this disk");
        assert!(problem(19).is_some());
        assert_eq!([20, 25, 40].map(problem), [None, None, None]);
    }
}
