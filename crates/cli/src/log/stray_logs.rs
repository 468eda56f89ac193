//! Predicts what the broker's next start will do with stray logs, which the cluster metadata does not list as its
//! replicas (`metadata::log_classifier`). Skips a log whose replica is in a directory that was not verified.
use metadata::log_classifier::{FoundLog, LogClassifier, StrayAction};
use metadata::{Image, MissingReplica};
use record::BrokerId;
use storage::offline_inspection::{Finding, LogReport, Remedy, Report};

/// Adds a finding for each stray log. `reports` has the report of each log directory of broker `node_id`.
pub fn find(image: &Image, node_id: BrokerId, reports: &mut [&mut Report]) {
    let logs = reports.iter().flat_map(|report| report.logs.iter().filter_map(|log| found(report, log)));
    let judge = LogClassifier::new(image, node_id, logs);
    for report in reports {
        let fates = report.logs.iter().filter_map(|log| Some((log, judge.fate(&found(report, log)?)?)));
        let findings: Vec<Finding> = fates.filter_map(|(log, fate)| finding(report, log, fate)).collect();
        report.findings.extend(findings);
    }
}

fn found(report: &Report, log: &LogReport) -> Option<FoundLog> {
    Some(FoundLog {
        directory: report.properties.as_ref()?.directory_id,
        log_id: log.log_id,
        topic_id: log.topic_id,
        partition: log.name.partition,
        log_end: log.log_end,
        is_copy: log.is_copy,
    })
}

fn finding(report: &Report, log: &LogReport, fate: StrayAction) -> Option<Finding> {
    let elsewhere = MissingReplica::Replica.reason();
    let (reason, remedy) = match fate {
        StrayAction::Copy => return None,
        StrayAction::Deleted(why) => (format!("the next start deletes it: {why}"), Remedy::Nothing),
        StrayAction::Reassigned => {
            let rule = "the broker deletes the log once a full ISR has confirmed its records, unless it may have the only copy of some";
            (format!("{elsewhere}; {rule}"), Remedy::Stray)
        }
        StrayAction::Kept(why) if report.drops_strays => {
            (format!("the next start deletes it, as drop-strays asks: {why}"), Remedy::Nothing)
        }
        StrayAction::Kept(why) => (why.to_owned(), Remedy::Stray),
    };
    Some(Finding {
        path: log.directory.clone(),
        positions: None,
        log: Some(log.name.clone()),
        offsets: Some(log.log_start..log.log_end),
        reason,
        remedy,
    })
}
