//! The response to a write and to its dry run: what changes, and the `ottla` command that does the same.
use std::fmt::Display;

use client::shell_words::quoted;
use serde::Serialize;

use crate::Caller;

/// The most changes that one response lists.
const CHANGES_MAX: usize = 1000;

/// What a write has done, or would do.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "OutcomeOf{T}"))]
pub struct Outcome<T = ()> {
    /// If it is true, nothing has changed.
    pub dry_run: bool,
    /// One sentence that is true of both, such as `Delete the topic orders.`
    pub summary: String,
    /// The command that does the same, quoted for a shell.
    pub command: String,
    /// The first 1,000 changes.
    pub changes: Vec<Change>,
    pub change_count: usize,
    /// What is lost or at risk.
    pub warnings: Vec<String>,
    pub details: T,
}

/// One line of a diff. `before` is null for what is created, and `after` for what is deleted.
#[derive(Debug, Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Change {
    pub subject: String,
    pub before: Option<String>,
    pub after: Option<String>,
}

impl Outcome {
    pub fn new(caller: &Caller, summary: impl Into<String>, command: Command) -> Outcome {
        let (dry_run, summary, command) = (caller.is_dry_run, summary.into(), command.0);
        Outcome { dry_run, summary, command, changes: Vec::new(), change_count: 0, warnings: Vec::new(), details: () }
    }

    pub fn changes(mut self, changes: impl IntoIterator<Item = Change>) -> Outcome {
        for change in changes {
            self.change_count += 1;
            if self.changes.len() < CHANGES_MAX {
                self.changes.push(change);
            }
        }
        self
    }

    pub fn warnings(mut self, warnings: impl IntoIterator<Item = String>) -> Outcome {
        self.warnings.extend(warnings);
        self
    }

    pub fn details<T>(self, details: T) -> Outcome<T> {
        let Outcome { dry_run, summary, command, changes, change_count, warnings, details: () } = self;
        Outcome { dry_run, summary, command, changes, change_count, warnings, details }
    }
}

/// A command line of `ottla` in which users' text stays one word and is never taken for a flag.
#[derive(Clone, Debug)]
pub struct Command(String);

impl Command {
    /// `words` follow `ottla`, as in `topic delete`.
    pub fn new(words: &str) -> Command {
        Command(format!("ottla {words}"))
    }

    /// Adds a flag without a value, such as `--force`. Flags must be added before arguments.
    pub fn switch(self, flag: &str, is_on: bool) -> Command {
        if is_on { Command(self.0 + " " + flag) } else { self }
    }

    pub fn flag(self, flag: &str, value: impl Display) -> Command {
        let value = value.to_string();
        let separator = if value.starts_with('-') { "=" } else { " " };
        Command(self.0 + " " + flag + separator + &*quoted(&value))
    }

    /// Adds all positional arguments, which end the command.
    pub fn arguments(mut self, arguments: impl IntoIterator<Item = impl Display>) -> Command {
        let arguments: Vec<String> = arguments.into_iter().map(|argument| argument.to_string()).collect();
        if arguments.iter().any(|argument| argument.starts_with('-')) {
            self.0 += " --";
        }
        for argument in arguments {
            self.0 = self.0 + " " + &*quoted(&argument);
        }
        self
    }

    pub fn into_string(self) -> String {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_not_read_as_flags_or_as_shell_syntax() {
        let command = Command::new("group seek").flag("--by", -5).switch("--yes", true).arguments(["--all; reboot"]);
        assert_eq!(command.into_string(), "ottla group seek --by=-5 --yes -- '--all; reboot'");
    }
}
