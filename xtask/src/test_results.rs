//! The results of tests, added up for a step or for a whole run.

#[derive(Debug, Default)]
pub struct Outcome {
    pub passed: u64,
    /// The name of each failure, with its reason if that is short.
    pub failed: Vec<String>,
    /// The name of each test that could not run, with the reason.
    pub skipped: Vec<String>,
}

impl Outcome {
    pub fn passed() -> Self {
        Self { passed: 1, ..Self::default() }
    }

    pub fn failed(what: String) -> Self {
        Self { failed: vec![what], ..Self::default() }
    }

    pub fn skipped(what: String) -> Self {
        Self { skipped: vec![what], ..Self::default() }
    }

    pub fn add(&mut self, other: Self) {
        self.passed += other.passed;
        self.failed.extend(other.failed);
        self.skipped.extend(other.skipped);
    }

    pub fn totals(&self) -> String {
        format!("{} passed, {} failed, {} skipped", self.passed, self.failed.len(), self.skipped.len())
    }
}
