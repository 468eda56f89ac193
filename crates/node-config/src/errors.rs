//! The problems of a configuration, in words that tell the reader what to write instead.
use std::fmt;

/// One problem. It reads as a sentence: subject, rule; remedy.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Problem {
    /// The key with its value and its place.
    pub subject: String,
    /// A predicate: "must be ...".
    pub rule: String,
    pub remedy: String,
}

/// All problems of a configuration, so that nobody has to start five times.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ConfigErrors {
    pub problems: Vec<Problem>,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}; {}", self.subject, self.rule, self.remedy)
    }
}

impl fmt::Display for ConfigErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, problem) in self.problems.iter().enumerate() {
            if index > 0 {
                f.write_str("\n")?;
            }
            write!(f, "{problem}")?;
        }
        Ok(())
    }
}

impl std::error::Error for ConfigErrors {}
