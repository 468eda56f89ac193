//! `ottla user` lists, creates, changes and deletes the users of SASL/SCRAM. A password comes from a prompt or from
//! stdin, because every user of a machine can see a command line.
use clap::{Args, Subcommand};
use client::admin::permissions;
use client::admin::users::{self, Credential, MECHANISMS, PASSWORD_BYTES_MAX, mechanism_name};
use env::Env;
use security::sasl::ScramHash;

use crate::change_args::ChangeArgs;
use crate::command_error::Failure;
use crate::completions;
use crate::connection_args::{ConnectionArgs, one_of};
use crate::standard_streams::Console;
use crate::table_output::{Output, Table};

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// List the users and their SCRAM mechanisms
    List(List),
    /// Create a user; asks for the password, or reads it from stdin
    Create(Set),
    /// Change the password of a user, who is created if necessary; asks for it, or reads it from stdin
    Set(Set),
    /// Delete users, after showing them and asking for confirmation. Their ACLs and quotas stay
    Delete(Delete),
}

#[derive(Args, Debug)]
pub struct List {
    /// Users to show [default: all]
    #[arg(add = completions::users())]
    users: Vec<String>,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Args, Debug)]
pub struct Set {
    /// User name, without `User:`
    #[arg(add = completions::users())]
    user: String,

    /// Mechanisms, separated by commas [default: those that the user has; both for a new user]
    #[arg(short, long, value_delimiter = ',', ignore_case = true, value_parser = one_of(MECHANISMS, mechanism_name))]
    mechanism: Vec<ScramHash>,

    /// Iterations of the hash function, from 4096 to 16384 [default: those that the user has, else 4096]
    #[arg(long, value_name = "COUNT")]
    iterations: Option<i32>,

    /// Only check the change and show it; needs no password
    #[arg(short = 'd', long)]
    dry_run: bool,

    /// Output format: a table or JSON
    #[arg(short, long, value_enum, default_value_t)]
    output: Output,

    #[command(flatten)]
    connect: ConnectionArgs,
}

#[derive(Args, Debug)]
#[command(mut_arg("dry_run", |arg| arg.help("Only show which credentials would be deleted")))]
pub struct Delete {
    /// Users to delete
    #[arg(required = true, add = completions::users())]
    users: Vec<String>,

    /// Delete only the credential of this mechanism
    #[arg(short, long, ignore_case = true, value_parser = one_of(MECHANISMS, mechanism_name))]
    mechanism: Option<ScramHash>,

    /// Do not fail if a user does not exist
    #[arg(long)]
    if_exists: bool,

    #[command(flatten)]
    change: ChangeArgs,

    #[command(flatten)]
    connect: ConnectionArgs,
}

pub async fn run(command: UserCommand, env: Env, console: &mut Console) -> Result<(), Failure> {
    match command {
        UserCommand::List(list) => list.run(env, console).await,
        UserCommand::Create(set) => set.run(true, env, console).await,
        UserCommand::Set(set) => set.run(false, env, console).await,
        UserCommand::Delete(delete) => delete.run(env, console).await,
    }
}

impl List {
    async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let mut credentials = users::list(&self.connect.session(&env, console)?).await?;
        credentials.retain(|credential| self.users.is_empty() || self.users.contains(&credential.user));
        table(&credentials).print(self.output, console)?;
        console.end(missing(&self.users, &credentials, None))
    }
}

impl Set {
    async fn run(self, must_be_new: bool, env: Env, console: &mut Console) -> Result<(), Failure> {
        let (session, user) = (self.connect.session(&env, console)?, &self.user);
        let change = users::plan_password(&session, user, &self.mechanism, self.iterations).await?;
        if must_be_new && !change.old.is_empty() {
            return Err(
                Failure::new(format!("user {user} exists already")).remedy("`ottla user set` changes a password")
            );
        }
        change.warnings().into_iter().for_each(|warning| console.warn_once(warning));
        let done = if change.old.is_empty() { "created user" } else { "changed the password of" };
        if self.dry_run {
            console.say(&format!("would have {done} {user}"));
        } else {
            let password = read_password(&env, console).await?;
            users::set_password(&session, &change.new, &password).await?;
            console.say(&format!("{done} {user}"));
        }
        table(&change.new).print(self.output, console)
    }
}

impl Delete {
    async fn run(self, env: Env, console: &mut Console) -> Result<(), Failure> {
        let session = self.connect.session(&env, console)?;
        let mut credentials = users::list(&session).await?;
        credentials.retain(|it| self.users.contains(&it.user) && self.mechanism.is_none_or(|one| one == it.mechanism));
        let failures = if self.if_exists { Vec::new() } else { missing(&self.users, &credentials, self.mechanism) };
        table(&credentials).print(self.change.output, console)?;
        console.flush()?;
        permissions::check_cluster_alter(&session).await?;
        if self.change.dry_run || credentials.is_empty() {
            console.say("nothing was deleted");
            return console.end(failures);
        }
        console.confirm(&env, self.change.yes, "delete these credentials?", "nothing was deleted").await?;
        users::delete(&session, &credentials).await?;
        console.say("deleted; connections that are open stay authenticated");
        console.end(failures)
    }
}

fn table(credentials: &[Credential]) -> Table {
    Table::of(&["USER", "MECHANISM", "ITERATIONS"], credentials)
}

/// Returns a failure for each of the users that has none of the credentials.
fn missing(users: &[String], credentials: &[Credential], mechanism: Option<ScramHash>) -> Vec<Failure> {
    let with = mechanism.map(|mechanism| format!(" with {}", mechanism_name(mechanism))).unwrap_or_default();
    let users = users.iter().filter(|user| credentials.iter().all(|credential| credential.user != **user));
    let failure = |user| Failure::not_found(format!("there is no user {user}{with}"));
    users.map(|user| failure(user).remedy("`ottla user list` lists the users")).collect()
}

async fn read_password(env: &Env, console: &mut Console) -> Result<String, Failure> {
    if console.input_is_terminal {
        return ask_twice(env, console).await;
    }
    // The limit leaves room for UTF-16.
    let text = console.all_input(env, 4 * PASSWORD_BYTES_MAX).await?;
    let password = text.trim_end_matches(['\r', '\n']);
    let problem = match password {
        "" => "stdin has no password",
        _ if password.contains(['\r', '\n']) => "stdin has several lines, but a password is one",
        _ => return Ok(password.to_owned()),
    };
    Err(Failure::usage(problem).remedy("give it as in: ottla user set alice < password.txt"))
}

async fn ask_twice(env: &Env, console: &mut Console) -> Result<String, Failure> {
    // Ctrl-C must not end the process at once, or the terminal would stay without echo.
    let mut interrupted = console.interrupted();
    let _hidden =
        env::process::hide_input().map_err(|error| Failure::new(format!("cannot hide the password: {error}")))?;
    let (mut input, mut answers) = (console.input(env), Vec::new());
    for question in ["Password: ", "Repeat it: "] {
        console.prompt(question);
        // Each read of a terminal returns one line.
        let line = tokio::select! { biased;
            () = &mut interrupted => Err(Failure::interrupted()),
            line = input.recv() => line.and_then(Result::ok).ok_or_else(|| Failure::new("no password was entered")),
        };
        console.say("");
        let password = crate::text_encoding::decode(&line?, "the password")?.trim_end_matches(['\r', '\n']).to_owned();
        users::check_password(&password)?;
        answers.push(password);
    }
    let password = answers.pop().filter(|second| *second == answers[0]);
    password.ok_or_else(|| Failure::new("the two passwords differ; nothing was changed"))
}
