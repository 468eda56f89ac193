//! Decides the id and the version of a submitted schema.
use schemas::Guid;
use schemas::json::Json;

use crate::batch::Batch;
use crate::candidate::Candidate;
use crate::config::Mode;
use crate::content::{Content, LATEST};
use crate::data_contract::VERSION_PROPERTY;
use crate::equality::Purpose;
use crate::errors::{ErrorCode, Refusal};
use crate::json_fields::{number, object};
use crate::lookup::invalid;
use crate::request::{Request, Submission};
use crate::state::{Entry, Id, Registry};
use crate::subject::{Context, Subject};
use crate::topic_records::{Key, Value};

/// A context keeps its highest id for ever, even after it is deleted.
const CONTEXTS_MAX: usize = 10_000;

impl Registry {
    /// `POST /subjects/S/versions`
    pub(crate) fn register(
        &self,
        subject: &Subject,
        submission: &Submission,
        request: &Request,
        batch: &mut Batch<'_>,
    ) -> Result<Json, Refusal> {
        let is_import = self.mode(subject) == Mode::Import;
        let config = self.config(subject);
        let mut candidate = self.candidate(subject, submission, (!is_import).then_some(&config))?;
        let given_id = submission.id.filter(|id| is_import || *id > 0);
        let live: Vec<Entry<'_>> = self.versions_of(subject, false).rev().collect();

        // A request that names a version is answered only by that version, so it can bring back an earlier schema.
        let given_version = submission.version.filter(|number| *number != LATEST);
        let wanted_version = match submission.version {
            Some(LATEST) if !is_import => live.first().map(|entry| entry.number),
            _ => given_version,
        };
        let fits = |entry: &Entry<'_>| {
            given_id.is_none_or(|id| id == entry.version.id)
                && wanted_version.is_none_or(|number| number == entry.number)
        };
        let fitting: Vec<Entry<'_>> = live.iter().copied().filter(fits).collect();
        if let Some(entry) = self.find_equal(&candidate, &fitting, Purpose::Registration) {
            return self.stored_response(&entry.id(), entry.number, request);
        }

        self.check_writable(subject)?;
        self.check_new_subject(subject)?;
        candidate.check()?;
        candidate.content.contract.check_new()?;
        candidate.submitted.contract.check_submitted_rules()?;

        let version = self.new_version(subject, given_version, is_import)?;
        let contract = &mut candidate.content.contract;
        if !is_import && (submission.version.is_some() || contract.property(VERSION_PROPERTY).is_some()) {
            // The property gives the version an id of its own, as in Confluent's registry.
            *contract = contract.with_version(version);
        }

        let id = match (is_import, given_id) {
            (true, Some(id)) => {
                self.check_import(subject, version, id, &candidate)?;
                batch.take_id(&subject.context, Some(id))?
            }
            (true, None) => {
                let message = format!("Subject '{subject}' is in IMPORT mode, so the request needs an id.");
                return Err(ErrorCode::NotPermitted.because(message));
            }
            (false, Some(_)) => {
                let message = format!("Subject '{subject}' is not in import mode, so the request may not have an id.");
                return Err(ErrorCode::NotPermitted.because(message));
            }
            (false, None) => {
                let messages = self.incompatibilities(&candidate, &live, &config)?;
                if !messages.is_empty() {
                    return Err(ErrorCode::Incompatible.because(format!(
                        "Schema being registered is incompatible with an earlier schema for subject \"{subject}\". The \
                         compatibility level is {}. {}",
                        config.level(),
                        messages.join(" ")
                    )));
                }
                let mut ids = self.ids_with_guid(candidate.content.guid());
                match ids.find(|id| id.0 == subject.context && *self.schemas[*id].content == candidate.content) {
                    Some((_, id)) => *id,
                    None => batch.take_id(&subject.context, None)?,
                }
            }
        };

        let context_key = Key::Context(subject.context.clone());
        if !subject.context.is_default() && !self.has_value(&context_key) {
            batch.put(&context_key, &Value::Present);
        }
        let qualified_id = (subject.context.clone(), id);
        let (body, value) = match self.schemas.get(&qualified_id) {
            Some(stored) => (self.stored_response(&qualified_id, version, request)?, stored.value(id, false)),
            None => {
                let content = candidate.content;
                let text = self.new_text(&content, &subject.context, request)?;
                let body = response(id, version, content.guid(), &content, text);
                (body, Value::Schema { id, content, guid: None, is_deleted: false })
            }
        };
        batch.put(&Key::Schema(subject.clone(), version), &value);
        for entry in self.versions_of(subject, true).filter(|entry| entry.version.is_deleted && !is_import) {
            if entry.version.id == id && self.referrers_of(entry).next().is_none() {
                batch.delete(&entry.key());
            }
        }
        Ok(body)
    }

    fn stored_response(&self, id: &Id, version: i32, request: &Request) -> Result<Json, Refusal> {
        let stored = &self.schemas[id];
        Ok(response(id.1, version, stored.guid, &stored.content, self.stored_text(id, request)?))
    }

    /// The text of a schema that is not stored yet, in the format that the request asks for.
    fn new_text(&self, content: &Content, context: &Context, request: &Request) -> Result<String, Refusal> {
        let Some(style) = request.style_for(content.format)? else { return Ok(content.text.to_string()) };
        let schema = self.parse(content.format, &content.text, &content.references, context);
        Ok(schema.map_err(|reason| invalid(&reason))?.text(style))
    }

    fn check_new_subject(&self, subject: &Subject) -> Result<(), Refusal> {
        if self.has_subject(subject, true) {
            return Ok(());
        }
        if subject.name.is_empty() || subject.context == Context::global() {
            let message =
                format!("The subject '{subject}' is not valid. It needs a name, and a context other than .__GLOBAL.");
            return Err(ErrorCode::InvalidSubject.because(message));
        }
        if self.contexts.len() >= CONTEXTS_MAX && !self.contexts.contains_key(&subject.context) {
            let message =
                format!("The registry has had {CONTEXTS_MAX} contexts, which is the limit. Use one of those.");
            return Err(ErrorCode::TooLarge.because(message));
        }
        subject.check_new()
    }

    fn new_version(&self, subject: &Subject, given: Option<i32>, is_import: bool) -> Result<i32, Refusal> {
        let next = self.version(subject, LATEST, true).map_or(Some(1), |entry| entry.number.checked_add(1));
        match (given, next) {
            (Some(given), _) if is_import => Ok(given),
            (Some(given), Some(next)) if given != next => Err(invalid(&format!(
                "The request has the version {given}, but the next one of '{subject}' is {next}."
            ))),
            (_, Some(next)) => Ok(next),
            (_, None) => {
                Err(ErrorCode::InvalidVersion.because(format!("Subject '{subject}' has used up its versions.")))
            }
        }
    }

    /// An import overwrites neither an id nor a version.
    fn check_import(&self, subject: &Subject, version: i32, id: i32, candidate: &Candidate<'_>) -> Result<(), Refusal> {
        let user = self.users_of(&(subject.context.clone(), id)).next();
        if user.is_some_and(|user| self.find_equal(candidate, &[user], Purpose::Registration).is_none()) {
            return Err(ErrorCode::NotPermitted.because(format!(
                "Overwrite new schema with id {id} is not permitted. Another schema has that id, so import into another \
                 context."
            )));
        }
        match self.version(subject, version, true) {
            Some(entry) if entry.version.id != id => Err(ErrorCode::NotPermitted.because(format!(
                "Version {version} of the subject '{subject}' has the id {}. Delete it permanently first.",
                entry.version.id
            ))),
            _ => Ok(()),
        }
    }
}

fn response(id: i32, version: i32, guid: Guid, content: &Content, text: String) -> Json {
    let mut members = vec![("id", number(id)), ("version", number(version)), ("guid", Json::String(guid.to_string()))];
    members.extend(content.members(text));
    object(members)
}
