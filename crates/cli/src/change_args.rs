//! The options of a command that shows a change, asks, and then makes it.
use clap::Args;

use crate::table_output::Output;

/// A command words the help of `dry_run` for itself with `mut_arg`.
#[derive(Args, Debug)]
pub struct ChangeArgs {
    /// Only show what would be deleted
    #[arg(short = 'd', long)]
    pub dry_run: bool,

    /// Do not ask for confirmation
    #[arg(short, long)]
    pub yes: bool,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    pub output: Output,
}
