//! Lists, sets and deletes the SCRAM credentials of users (KIP-554). A password is hashed here, and is never sent.
use std::ops::RangeInclusive;

use env::collections::ColdSort;
use env::{Next, Worker};
use protocol::alter_user_scram_credentials_request::{
    AlterUserScramCredentialsRequest, ScramCredentialDeletion, ScramCredentialUpsertion,
};
use protocol::describe_user_scram_credentials_request::DescribeUserScramCredentialsRequest;
use security::sasl::{Mechanism, ScramHash};
use serde::{Serialize, Serializer};
use tokio::sync::oneshot;

use crate::request_routing::first_error;
use crate::{Error, Session};

pub const MECHANISMS: [ScramHash; 2] = [ScramHash::Sha256, ScramHash::Sha512];
/// The iteration counts that Kafka accepts. The lowest is also its default.
pub const ITERATIONS: RangeInclusive<i32> = 4096..=16384;
pub const PASSWORD_BYTES_MAX: usize = 4096;
const SALT_BYTES: usize = 32;

/// What a cluster reveals of a user's credential for one mechanism.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub struct Credential {
    pub user: String,
    #[serde(serialize_with = "serialize_mechanism")]
    pub mechanism: ScramHash,
    pub iterations: i32,
}

/// The credentials that a new password is planned for.
pub struct PasswordChange {
    pub old: Vec<Credential>,
    pub new: Vec<Credential>,
}

pub fn mechanism_name(mechanism: ScramHash) -> &'static str {
    Mechanism::Scram(mechanism).name()
}

fn serialize_mechanism<S: Serializer>(mechanism: &ScramHash, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(mechanism_name(*mechanism))
}

/// The code of Kafka's `ScramMechanism`.
fn code(mechanism: ScramHash) -> i8 {
    match mechanism {
        ScramHash::Sha256 => 1,
        ScramHash::Sha512 => 2,
    }
}

/// Returns all credentials, sorted by user and mechanism.
pub async fn list(session: &Session) -> Result<Vec<Credential>, Error> {
    let request = DescribeUserScramCredentialsRequest { users: None, ..Default::default() };
    let response = session.call_any(&request, 0..=0).await?;
    Error::check("the users", response.error_code, response.error_message.as_deref())?;
    let mut credentials = Vec::new();
    for result in response.results {
        Error::check(&format!("user {}", result.user), result.error_code, result.error_message.as_deref())?;
        credentials.extend(result.credential_infos.iter().filter_map(|info| {
            let mechanism = MECHANISMS.into_iter().find(|mechanism| code(*mechanism) == info.mechanism)?;
            Some(Credential { user: result.user.clone(), mechanism, iterations: info.iterations })
        }));
    }
    credentials.cold_sort();
    Ok(credentials)
}

/// Plans a new password. Without `mechanisms` it is for all that the user has, so that the old password stays valid for
/// none, and for both if the user is new. Without `iterations` each credential keeps its count.
pub async fn plan_password(
    session: &Session,
    user: &str,
    mechanisms: &[ScramHash],
    iterations: Option<i32>,
) -> Result<PasswordChange, Error> {
    super::check_name("a user", user)?;
    if let Some(count) = iterations.filter(|count| !ITERATIONS.contains(count)) {
        let (min, max) = ITERATIONS.into_inner();
        return Err(Error::invalid_argument(format!("the iterations must be from {min} to {max}, not {count}")));
    }
    let mut old = list(session).await?;
    old.retain(|credential| credential.user == user);
    super::permissions::check_cluster_alter(session).await?;
    let credential = |mechanism: ScramHash| {
        let before = old.iter().find(|credential| credential.mechanism == mechanism);
        let is_wanted =
            if mechanisms.is_empty() { old.is_empty() || before.is_some() } else { mechanisms.contains(&mechanism) };
        let iterations = iterations.or(before.map(|it| it.iterations)).unwrap_or(*ITERATIONS.start());
        is_wanted.then(|| Credential { user: user.to_owned(), mechanism, iterations })
    };
    Ok(PasswordChange { new: MECHANISMS.into_iter().filter_map(credential).collect(), old })
}

impl PasswordChange {
    /// Warns if the user keeps a credential with the old password, or if the name looks like a principal.
    pub fn warnings(&self) -> Vec<String> {
        let kept = self.old.iter().filter(|old| self.new.iter().all(|new| new.mechanism != old.mechanism));
        let kept = kept.map(|it| format!("{} keeps the old password for {}", it.user, mechanism_name(it.mechanism)));
        let prefixed = self.new.first().filter(|it| it.user.starts_with("User:"));
        kept.chain(prefixed.map(|it| format!("the principal of this user is User:{}", it.user))).collect()
    }
}

pub fn check_password(password: &str) -> Result<(), Error> {
    match password.len() {
        0 => Err(Error::invalid_argument("the password is empty")),
        1..=PASSWORD_BYTES_MAX => Ok(()),
        _ => Err(Error::invalid_argument(format!("the password has more than {PASSWORD_BYTES_MAX} bytes"))),
    }
}

/// Creates or replaces these credentials of one user.
pub async fn set_password(session: &Session, credentials: &[Credential], password: &str) -> Result<(), Error> {
    check_password(password)?;
    for (done, credential) in credentials.iter().enumerate() {
        let mut salt = vec![0; SALT_BYTES];
        session.env.rng.fill(&mut salt);
        let (sender, salted) = oneshot::channel();
        let hasher = PasswordHasher {
            credential: credential.clone(),
            password: password.to_owned(),
            salt: salt.clone(),
            sender: Some(sender),
        };
        session.env.spawn.worker("hash password", Box::new(hasher));
        let upsertion = ScramCredentialUpsertion {
            name: credential.user.clone(),
            mechanism: code(credential.mechanism),
            iterations: credential.iterations,
            salt: salt.into(),
            salted_password: salted.await.map_err(|_| Error::new("the password could not be hashed"))?.into(),
            ..Default::default()
        };
        let request = AlterUserScramCredentialsRequest { upsertions: vec![upsertion], ..Default::default() };
        alter(session, credential, &request).await.map_err(|error| partly(error, &credentials[..done], "set"))?;
    }
    await_listing(session, credentials, true).await;
    Ok(())
}

/// Deletes these credentials. Connections that have authenticated with them stay open.
pub async fn delete(session: &Session, credentials: &[Credential]) -> Result<(), Error> {
    for (done, credential) in credentials.iter().enumerate() {
        let (name, mechanism) = (credential.user.clone(), code(credential.mechanism));
        let deletions = vec![ScramCredentialDeletion { name, mechanism, ..Default::default() }];
        let request = AlterUserScramCredentialsRequest { deletions, ..Default::default() };
        alter(session, credential, &request).await.map_err(|error| partly(error, &credentials[..done], "deleted"))?;
    }
    await_listing(session, credentials, false).await;
    Ok(())
}

/// Sends the request for one credential. Kafka refuses a request that names a user twice.
async fn alter(
    session: &Session,
    credential: &Credential,
    request: &AlterUserScramCredentialsRequest,
) -> Result<(), Error> {
    let response =
        session.call_controller(request, 0..=0, |it| first_error(it.results.iter().map(|it| it.error_code))).await?;
    let subject = format!("user {}", credential.user);
    let result =
        response.results.first().ok_or_else(|| Error::new(format!("the broker's response lacks {subject}")))?;
    Error::check(&subject, result.error_code, result.error_message.as_deref())
}

/// Adds to an error which credentials were changed before it.
fn partly(error: Error, done: &[Credential], verb: &str) -> Error {
    let names: Vec<String> = done.iter().map(|it| format!("{} of {}", mechanism_name(it.mechanism), it.user)).collect();
    match names.is_empty() {
        true => error,
        false => Error { message: format!("{}; already {verb}: {}", error.message, names.join(", ")), ..error },
    }
}

/// Waits for a few seconds until a broker shows the change, because brokers lag behind the controller.
async fn await_listing(session: &Session, credentials: &[Credential], are_listed: bool) {
    let deadline = session.propagation_deadline();
    while let Ok(listed) = list(session).await {
        if credentials.iter().all(|it| listed.contains(it) == are_listed) || !session.backoff(deadline).await {
            return;
        }
    }
}

/// Runs PBKDF2 on a thread of its own. It is slow on purpose, and the caller may be a broker's console.
struct PasswordHasher {
    credential: Credential,
    password: String,
    salt: Vec<u8>,
    sender: Option<oneshot::Sender<Vec<u8>>>,
}

impl Worker for PasswordHasher {
    fn step(&mut self) -> Next {
        let Credential { mechanism, iterations, .. } = self.credential;
        let salted = mechanism.salted(self.password.as_bytes(), &self.salt, iterations.unsigned_abs());
        let _ = self.sender.take().map(|sender| sender.send(salted));
        Next::Stop
    }
}
