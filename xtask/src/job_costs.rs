//! The recorded cost of each job that takes a while. The scheduler orders and admits jobs by these figures, so a wrong or
//! missing one makes a run slower, and changes no result.
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

const FILE: &str = "xtask/job-costs.txt";
const HEADER: &str = "\
# The tier, the elapsed seconds and the CPU seconds of each slow job, by which the scheduler orders the jobs.
# `cargo xtask test --record-costs` and `cargo xtask ci --record-costs` write their lines of this file.
";
/// Quicker jobs are not recorded.
const RECORDED_SECONDS_MIN: f64 = 3.0;
/// What a job without a record is taken to cost.
const UNKNOWN: Cost = Cost { seconds: 2.0, cpu_seconds: 0.8 };

#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cost {
    pub seconds: f64,
    pub cpu_seconds: f64,
}

impl Cost {
    /// How many cores the job keeps busy on average.
    pub fn cores(self) -> f64 {
        self.cpu_seconds / self.seconds
    }
}

/// The costs by tier and job.
#[derive(Debug, PartialEq)]
pub struct JobCosts(BTreeMap<(String, String), Cost>);

impl JobCosts {
    pub fn read(root: &Path) -> Result<Self, String> {
        Self::parse(&fs::read_to_string(root.join(FILE)).map_err(|error| format!("{FILE}: {error}"))?)
    }

    fn parse(text: &str) -> Result<Self, String> {
        let entry = |line: &str| {
            let [tier, seconds, cpu_seconds, job] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else { return None };
            let cost = Cost { seconds: seconds.parse().ok()?, cpu_seconds: cpu_seconds.parse().ok()? };
            Some(((tier.to_owned(), job.to_owned()), cost))
        };
        let refusal = |line: &str| format!("{FILE}: `{line}` is not `TIER SECONDS CPU_SECONDS JOB`; remove the line");

        let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
        lines.map(|line| entry(line).ok_or_else(|| refusal(line))).collect::<Result<_, _>>().map(Self)
    }

    pub fn of(&self, tier: &str, job: &str) -> Cost {
        self.0.get(&(tier.to_owned(), job.to_owned())).copied().unwrap_or(UNKNOWN)
    }

    /// Replaces all records of the tier.
    pub fn replace<'a>(&mut self, tier: &str, measured: impl Iterator<Item = (&'a str, Cost)>) {
        self.0.retain(|(of_tier, _), _| of_tier != tier);
        let slow = measured.filter(|(_, cost)| cost.seconds >= RECORDED_SECONDS_MIN);
        self.0.extend(slow.map(|(job, cost)| ((tier.to_owned(), job.to_owned()), cost)));
    }

    pub fn write(&self, root: &Path) -> Result<(), String> {
        fs::write(root.join(FILE), self.text()).map_err(|error| format!("{FILE}: {error}"))
    }

    fn text(&self) -> String {
        let mut text = HEADER.to_owned();
        for ((tier, job), Cost { seconds, cpu_seconds }) in &self.0 {
            text += &format!("{tier} {seconds:.0} {cpu_seconds:.1} {job}\n");
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_replaces_the_records_of_its_own_tier() {
        let mut costs = JobCosts::parse("test 9 4.5 storage a::b\nci 7 1.0 renamed\n").unwrap();
        let slow = Cost { seconds: 20.0, cpu_seconds: 2.0 };
        costs.replace("ci", [("slow", slow), ("quick", Cost { seconds: 0.1, cpu_seconds: 0.1 })].into_iter());

        let costs = JobCosts::parse(&costs.text()).unwrap();
        assert_eq!(["slow", "quick", "renamed"].map(|job| costs.of("ci", job)), [slow, UNKNOWN, UNKNOWN]);
        assert_eq!(costs.of("test", "storage a::b").cores(), 0.5);
        assert!(JobCosts::parse("<<<<<<< HEAD").unwrap_err().ends_with("remove the line"));
    }
}
