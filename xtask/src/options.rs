//! The options of `cargo xtask test`, `ci` and `long`.
use crate::tiers::{Action, Step, Tier};

/// The first seed of a resumable run, which must be the same each time. The other tiers use the seeds below it.
const RESUMABLE_FROM: u64 = 1001;

#[derive(Default)]
pub struct Options {
    pub list: bool,
    pub complete: bool,
    pub record_costs: bool,
    pub only: Vec<String>,
    pub tests: Vec<String>,
    pub suites: Option<String>,
    pub minutes: Option<u64>,
    pub seeds: Option<u64>,
    pub from: Option<u64>,
    pub progress: Option<String>,
}

impl Options {
    pub fn parse(tier: Tier, arguments: &[String]) -> Result<Self, String> {
        let complete = std::env::var("OTTLA_TEST_COMPLETE").as_deref() == Ok("1");
        let mut options = Self { complete, ..Self::default() };

        let mut rest = arguments.iter();
        while let Some(option) = rest.next() {
            let mut value = || rest.next().cloned().ok_or_else(|| format!("{option} needs a value"));
            let list = |text: String| text.split(',').map(str::to_owned).collect();
            let number = |text: String| match text.parse::<u64>() {
                Ok(number) if number > 0 || option == "--from" => Ok(Some(number)),
                _ => Err(format!("{option} needs a positive number, not {text}")),
            };
            match option.as_str() {
                "--list" => options.list = true,
                "--complete" => options.complete = true,
                "--only" => options.only = list(value()?),
                "--tests" => options.tests = list(value()?),
                "--suites" => options.suites = Some(value()?),
                "--record-costs" if tier != Tier::Long => options.record_costs = true,
                "--minutes" if tier == Tier::Long => options.minutes = number(value()?)?,
                "--seeds" if tier == Tier::Long => options.seeds = number(value()?)?,
                "--from" if tier == Tier::Long => options.from = number(value()?)?,
                "--progress" if tier == Tier::Long => options.progress = Some(value()?),
                // Every run without `--minutes` takes all parts, which is what this option asks for.
                "--restart" if tier == Tier::Long => {}
                other => return Err(format!("there is no option {other}")),
            }
        }

        if options.progress.is_some() {
            options.from.get_or_insert(RESUMABLE_FROM);
        }
        options.check(tier).map(|()| options)
    }

    fn check(&self, tier: Tier) -> Result<(), String> {
        let steps = tier.steps();
        if let Some(unknown) = self.only.iter().find(|name| !steps.iter().any(|step| step.is_named(name))) {
            let names: Vec<&str> = steps.iter().map(|step| step.0).collect();
            return Err(format!("there is no step {unknown}; the steps are {}", names.join(", ")));
        }
        if self.record_costs && !(self.only.is_empty() && self.are_steps_whole()) {
            return Err("--record-costs needs the whole tier; leave out --only, --tests and --suites".to_owned());
        }
        if self.progress.is_some() && self.seeds.is_none() {
            return Err("--progress needs the number of seeds; add --seeds COUNT".to_owned());
        }
        Ok(())
    }

    /// Whether each step runs as the tier defines it. No other run is recorded.
    pub fn are_steps_whole(&self) -> bool {
        self.tests.is_empty() && self.suites.is_none() && self.seeds.is_none() && self.from.is_none()
    }

    pub fn steps(&self, tier: Tier) -> Vec<&'static Step> {
        let mut steps = tier.steps();
        steps.retain(|step| self.only.is_empty() || self.only.iter().any(|name| step.is_named(name)));

        // The named suites replace those of all parts of a step, and run once.
        if self.suites.is_some() {
            steps
                .dedup_by(|next, first| next.family() == first.family() && matches!(next.2, [Action::SomeClients(..)]));
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(tier: Tier, line: &str) -> Result<Options, String> {
        Options::parse(tier, &line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn wrong_options_are_refused_with_a_remedy() {
        let refusal = |tier, line| parsed(tier, line).err().unwrap();
        assert!(refusal(Tier::Test, "--only unit,clippy").contains("no step clippy; the steps are format"));
        assert!(refusal(Tier::Test, "--only unit --record-costs").contains("needs the whole tier"));
        assert!(refusal(Tier::Long, "--minutes 0").contains("needs a positive number"));
        assert_eq!(parsed(Tier::Ci, "--only oracle,clippy").unwrap().only, ["oracle", "clippy"]);
    }

    #[test]
    fn seeds_are_new_unless_a_run_is_to_be_resumed() {
        assert_eq!(parsed(Tier::Long, "").unwrap().from, None);
        assert_eq!(parsed(Tier::Long, "--seeds 9 --progress file").unwrap().from, Some(RESUMABLE_FROM));
        assert_eq!(parsed(Tier::Long, "--seeds 9 --progress file --from 7").unwrap().from, Some(7));
    }

    #[test]
    fn the_name_of_a_step_stands_for_all_its_parts() {
        let names = |line: &str| -> Vec<&str> {
            parsed(Tier::Long, line).unwrap().steps(Tier::Long).iter().map(|step| step.0).collect()
        };
        assert_eq!(names("--only operators"), ["operators/incidents", "operators/moves"]);
        assert_eq!(names("--only balancing,operators/moves"), ["operators/moves", "balancing"]);
        assert_eq!(names("--only clients --suites flink").len(), 1);
    }

    #[test]
    fn a_shortened_or_repeated_run_is_not_recorded() {
        let is_recorded = |line: &str| parsed(Tier::Long, line).unwrap().are_steps_whole();
        assert!(["", "--only seeds", "--minutes 30"].into_iter().all(is_recorded));
        assert!(!["--seeds 5", "--from 7", "--tests tls", "--suites flink"].into_iter().any(is_recorded));
    }
}
