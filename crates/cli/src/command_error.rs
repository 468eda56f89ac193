//! The failure of a command: an error message, an optional remedy, and an exit code.
use std::fmt;
use std::io;

use client::registry::RegistryError;
use client::{Error, ErrorKind, Hint};

/// The exit codes of the commands. They are documented, so scripts may rely on them.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[repr(u8)]
pub enum Exit {
    Done = 0,
    Failed = 1,
    /// The command line is wrong. clap uses the same code.
    Usage = 2,
    NotFound = 3,
    NotAuthorized = 4,
    /// No broker responds, or a request has timed out.
    Unreachable = 5,
    /// The command has found corrupt data, an unhealthy cluster or an incompatible schema.
    Unhealthy = 10,
    /// The operation is refused now, but may be accepted later.
    NotNow = 11,
    /// The operation was started, but has ended before its goal.
    Unfinished = 12,
    Interrupted = 130,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Failure {
    pub what: String,
    pub remedy: Option<String>,
    pub exit: Exit,
    /// Whether to print no error message, because stdout's reader has gone or the output already explains the failure.
    pub silent: bool,
}

impl Failure {
    pub fn new(what: impl Into<String>) -> Failure {
        Failure { what: what.into(), remedy: None, exit: Exit::Failed, silent: false }
    }

    pub fn usage(what: impl Into<String>) -> Failure {
        Failure { exit: Exit::Usage, ..Failure::new(what) }
    }

    pub fn not_found(what: impl Into<String>) -> Failure {
        Failure { exit: Exit::NotFound, ..Failure::new(what) }
    }

    pub fn unfinished(what: impl Into<String>) -> Failure {
        Failure { exit: Exit::Unfinished, ..Failure::new(what) }
    }

    pub fn interrupted() -> Failure {
        Failure { exit: Exit::Interrupted, ..Failure::new("interrupted") }
    }

    pub fn remedy(mut self, remedy: impl Into<String>) -> Failure {
        self.remedy = Some(remedy.into());
        self
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let exit = match error.kind {
            ErrorKind::InvalidArgument => Exit::Usage,
            ErrorKind::NotAuthorized => Exit::NotAuthorized,
            ErrorKind::NotFound => Exit::NotFound,
            ErrorKind::Sink(kind @ io::ErrorKind::BrokenPipe) => return io::Error::from(kind).into(),
            ErrorKind::Other | ErrorKind::Sink(_) => Exit::Failed,
            ErrorKind::Unreachable => Exit::Unreachable,
        };
        Failure { what: error.message, remedy: error.hint.map(remedy), exit, silent: false }
    }
}

impl From<RegistryError> for Failure {
    fn from(error: RegistryError) -> Failure {
        let remedy = match error.code {
            _ if error.is_unsupported() => {
                return Failure::new("the brokers have no schema registry, since they run Kafka or an older release")
                    .remedy("--schema-registry names the URL of one");
            }
            Some(401 | 40100..40200) => "set basic.auth.user.info or bearer.auth.token in the file of --command-config",
            Some(404) => "check the URL of the schema registry",
            Some(40401) => "`ottla schema list` lists the subjects",
            Some(40402) => "`ottla schema list SUBJECT` lists the versions",
            _ => return Error::from(error).into(),
        };
        Failure::from(Error::from(error)).remedy(remedy)
    }
}

/// Converts a hint from the client library to advice that names commands and flags.
fn remedy(hint: Hint) -> String {
    let text = match hint {
        Hint::CheckBootstrapServers => "is a broker running there? -b host:port names another; `ottla` starts one",
        Hint::CheckSecuritySettings => {
            "check security.protocol, the truststore and the credentials in --command-config; `ottla doctor` says which is wrong"
        }
        Hint::CreateTopic(topic) => &format!(
            "`ottla topic create {topic}` creates it; the broker does not do so itself (auto.create.topics.enable)"
        ),
        Hint::DisableIdempotence => "--no-idempotence works without one",
        Hint::ListBrokers => "`ottla broker list` lists the brokers",
        Hint::ListGroups => "`ottla group list` lists the groups",
        Hint::ListTopics => "`ottla topic list` lists the topics",
        Hint::ListTransactions => "`ottla transaction list` lists the transactional ids",
        Hint::LowerReplicationFactor => "each replica needs a broker of its own; -r 1 works in every cluster",
        Hint::NameListener => "name the first of controller.listener.names with --listener",
        Hint::NameTopic => "--topic creates it, with offsets of that topic",
        Hint::RemoveVoter(id) => &format!("run `ottla cluster voter remove {id}` first"),
        Hint::SkipToOffset(offset) => {
            &format!("--offset {offset} continues after it; choose a larger offset if that one is damaged too")
        }
        Hint::StartController => {
            "start it as a controller of this cluster first; `ottla cluster info` lists it as an observer then"
        }
        Hint::Text(text) => return text,
        Hint::UpgradeCluster => "all nodes must run this release or a later one; `ottla partition move` works with any",
    };
    text.to_owned()
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Failure {
        // A closed pipe, as in `ottla consume | head`, is not an error.
        if error.kind() == io::ErrorKind::BrokenPipe {
            return Failure { exit: Exit::Done, silent: true, ..Failure::new("stdout is closed") };
        }
        Failure::new(format!("cannot write: {error}"))
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ottla: {}", self.what)?;
        match &self.remedy {
            Some(remedy) => write!(f, "\n  {remedy}"),
            None => Ok(()),
        }
    }
}
