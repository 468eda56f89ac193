//! Why the directories of a node are not converted.
use std::fmt;
use std::path::{Path, PathBuf};

use serde::Serialize;
use storage::kafka_logs::{ConversionError, Finding};

/// How many refusals a message shows. Each partition may have one.
const SHOWN_MAX: usize = 20;

#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
pub struct Refusal {
    /// A stable name for the kind of problem.
    pub code: &'static str,
    pub path: PathBuf,
    pub problem: String,
    pub remedy: String,
}

/// At least one refusal.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Refusals(pub Vec<Refusal>);

/// The remedy for a message that quotes EACCES. The storage engine's errors keep only the text of their cause.
pub fn permission_remedy(message: &str) -> Option<&'static str> {
    message.contains("(os error 13)").then_some(
        "run as the owner of these files, or give the whole directory to this user with `chown -R`, as is needed after \
         a run as root",
    )
}

impl Refusal {
    pub(crate) fn new(code: &'static str, path: &Path, problem: impl ToString, remedy: impl ToString) -> Refusal {
        let problem = problem.to_string();
        let remedy = permission_remedy(&problem).map_or_else(|| remedy.to_string(), str::to_owned);
        Refusal { code, path: path.to_owned(), problem, remedy }
    }

    pub(super) fn io(path: &Path, error: impl ToString) -> Refusal {
        Refusal::new("io", path, error, "check the disk's free space and the permissions of this user, and try again")
    }
}

impl Refusals {
    pub(crate) fn check(all: Vec<Refusal>) -> Result<(), Refusals> {
        if all.is_empty() { Ok(()) } else { Err(Refusals(all)) }
    }
}

/// Names the file of an I/O error.
pub(super) trait At<T> {
    fn at(self, path: &Path) -> Result<T, Refusal>;
}

impl<T> At<T> for std::io::Result<T> {
    fn at(self, path: &Path) -> Result<T, Refusal> {
        self.map_err(|error| Refusal::io(path, error))
    }
}

impl From<Finding> for Refusal {
    fn from(Finding { kind, path, problem, remedy }: Finding) -> Refusal {
        Refusal::new(kind.name(), &path, problem, remedy)
    }
}

impl From<ConversionError> for Refusal {
    fn from(error: ConversionError) -> Refusal {
        Refusal::io(&error.path, &error.error)
    }
}

impl From<Refusal> for Refusals {
    fn from(refusal: Refusal) -> Refusals {
        Refusals(vec![refusal])
    }
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The names of files may have characters that a terminal would act on.
        let text = format!("{}: {}; {}", self.path.display(), self.problem, self.remedy);
        f.write_str(&text.replace(client::shell_words::is_invisible, "\u{fffd}"))
    }
}

impl fmt::Display for Refusals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lines: Vec<String> = self.0.iter().take(SHOWN_MAX).map(ToString::to_string).collect();
        f.write_str(&lines.join("\n"))?;
        match self.0.len() - lines.len() {
            0 => Ok(()),
            more => write!(f, "\nThere are {more} more."),
        }
    }
}

impl std::error::Error for Refusals {}
