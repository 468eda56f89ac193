//! The settings in which the nodes of tests differ from a user's. They are variables, so child processes inherit them.

#[derive(Clone, Copy)]
pub enum NodeSettings {
    Test,
    /// Tests of crashes and of disks keep the default sizes of a node's files.
    DefaultFiles,
    /// The node gets no test setting.
    Defaults,
}

type Variable = (&'static str, &'static str);

/// These make a node independent of the machine's cores.
const NODE_VARIABLES: &[Variable] = &[
    // Servers run many tasks at once, but on two cores a node would by default run one.
    ("KAFKA_OTTLA_TASK_THREADS", "4"),
];

/// These make a new node write less.
const SMALL_FILES: &[Variable] = &[("KAFKA_OTTLA_JOURNAL_FILE_BYTES", "1048576")];

impl NodeSettings {
    pub fn variables(self) -> Vec<Variable> {
        match self {
            Self::Test => [NODE_VARIABLES, SMALL_FILES].concat(),
            Self::DefaultFiles => NODE_VARIABLES.to_vec(),
            Self::Defaults => Vec::new(),
        }
    }
}
