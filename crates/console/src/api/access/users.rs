//! Lists, creates, changes and deletes SCRAM users. A password goes into no response, error or command.
use client::admin::permissions;
use client::admin::users::{self, Credential, mechanism_name};
use security::sasl::ScramHash;
use serde::{Deserialize, Deserializer, Serialize};

use crate::{ApiError, Caller, Change, Command, NoArguments, Outcome, Page, Paging};

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ScramUser {
    name: String,
    credentials: Vec<ScramCredential>,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct ScramCredential {
    mechanism: &'static str,
    iterations: i32,
}

#[derive(Clone, Copy, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
enum ScramMechanism {
    #[serde(rename = "SCRAM-SHA-256")]
    Sha256,
    #[serde(rename = "SCRAM-SHA-512")]
    Sha512,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewPassword {
    /// The user's name, without `User:`.
    name: String,
    /// A dry run needs none.
    #[serde(default, deserialize_with = "secret")]
    password: String,
    /// By default those that the user has, and both for a new user.
    #[serde(default)]
    mechanisms: Vec<ScramMechanism>,
    /// From 4096 to 16384. By default those that the user has, else 4096.
    iterations: Option<i32>,
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct UserName {
    name: String,
}

/// Reads a string. Serde's own error would repeat a password that was sent as a number.
fn secret<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    String::deserialize(deserializer).map_err(|_| serde::de::Error::custom("the password must be a string"))
}

pub async fn list(caller: Caller, _: NoArguments, paging: Paging) -> Result<Page<ScramUser>, ApiError> {
    let credentials = users::list(&caller.session).await?;
    let user = |own: &[Credential]| {
        let credential =
            |it: &Credential| ScramCredential { mechanism: mechanism_name(it.mechanism), iterations: it.iterations };
        ScramUser { name: own[0].user.clone(), credentials: own.iter().map(credential).collect() }
    };
    let users = credentials.chunk_by(|one, next| one.user == next.user).filter(|own| paging.matches(&own[0].user));
    paging.page(users.map(user).collect(), &[("name", |a, b| a.name.cmp(&b.name))])
}

pub async fn create(caller: Caller, wanted: NewPassword) -> Result<Outcome, ApiError> {
    set_password(caller, wanted, true).await
}

pub async fn set(caller: Caller, wanted: NewPassword) -> Result<Outcome, ApiError> {
    set_password(caller, wanted, false).await
}

async fn set_password(caller: Caller, wanted: NewPassword, must_be_new: bool) -> Result<Outcome, ApiError> {
    let NewPassword { name, password, mechanisms, iterations } = wanted;
    let hash = |mechanism| match mechanism {
        ScramMechanism::Sha256 => ScramHash::Sha256,
        ScramMechanism::Sha512 => ScramHash::Sha512,
    };
    let mechanisms: Vec<ScramHash> = mechanisms.into_iter().map(hash).collect();
    let change = users::plan_password(&caller.session, &name, &mechanisms, iterations).await?;
    if must_be_new && !change.old.is_empty() {
        return Err(ApiError::conflict(format!("user {name} exists already")).remedy("change the password instead"));
    }
    if !caller.is_dry_run {
        users::set_password(&caller.session, &change.new, &password).await?;
    } else if !password.is_empty() {
        users::check_password(&password)?;
    }
    let mut command = Command::new(if must_be_new { "user create" } else { "user set" });
    for credential in change.new.iter().filter(|_| !mechanisms.is_empty()) {
        command = command.flag("--mechanism", mechanism_name(credential.mechanism));
    }
    if let Some(iterations) = iterations {
        command = command.flag("--iterations", iterations);
    }
    let changes = change.new.iter().map(|new| Change {
        subject: subject(new),
        before: change.old.iter().find(|old| old.mechanism == new.mechanism).map(|old| state("the old password", old)),
        after: Some(state("a new password", new)),
    });
    let summary = if change.old.is_empty() {
        format!("Create the user {name}.")
    } else {
        format!("Change the password of {name}.")
    };
    Ok(Outcome::new(&caller, summary, command.arguments([&name])).changes(changes).warnings(change.warnings()))
}

pub async fn delete(caller: Caller, UserName { name }: UserName) -> Result<Outcome, ApiError> {
    let mut credentials = users::list(&caller.session).await?;
    credentials.retain(|credential| credential.user == name);
    if credentials.is_empty() {
        return Err(ApiError::not_found(format!("there is no user {name}")));
    }
    match caller.is_dry_run {
        true => permissions::check_cluster_alter(&caller.session).await?,
        false => users::delete(&caller.session, &credentials).await?,
    }
    let changes = credentials.iter().map(|it| Change {
        subject: subject(it),
        before: Some(state("a password", it)),
        after: None,
    });
    let warning = "The user's ACLs and quotas stay, and Kafka connections that are open stay authenticated.".to_owned();
    let outcome =
        Outcome::new(&caller, format!("Delete the user {name}."), Command::new("user delete").arguments([&name]));
    Ok(outcome.changes(changes).warnings([warning]))
}

fn subject(credential: &Credential) -> String {
    format!("{} of {}", mechanism_name(credential.mechanism), credential.user)
}

fn state(password: &str, credential: &Credential) -> String {
    format!("{password}, {} iterations", credential.iterations)
}
