//! The responses to the requests that change nothing.
use std::collections::BTreeSet;

use private_api::registry::RegistryResponse;
use schemas::json::Json;
use schemas::{Format, TextStyle};

use crate::config::LEVEL;
use crate::content::LATEST;
use crate::errors::{ErrorCode, Refusal};
use crate::json_fields::{number, object, text};
use crate::lookup::invalid;
use crate::permissions::{Operation, Permission};
use crate::problems::Problem;
use crate::request::{Read, Request, Route, Shape, schema_not_found};
use crate::state::{Entry, Id, Registry};
use crate::subject::{Context, Subject};

/// The bounds of the response to `GET /schemas`.
const SCHEMAS_MAX: usize = 1_000;
const SCHEMAS_BYTES_MAX: usize = 32 << 20;
/// How many of an id's versions are tried to find one that the caller may see.
const USERS_TRIED_MAX: usize = 16;

pub struct Caller<'a> {
    /// Whether the caller's ACLs grant a permission.
    pub allows: &'a dyn Fn(Permission<'_>) -> bool,
    /// The id of the Kafka cluster that the caller has reached.
    pub cluster_id: &'a str,
}

impl Registry {
    /// Authorizes and answers a read. The state must have caught up with the leader since the request arrived.
    pub fn read(&self, request: &Request, caller: &Caller<'_>) -> RegistryResponse {
        let Route::Read(read) = &request.route else {
            return ErrorCode::StoreFailed.response("A write was taken for a read.");
        };
        if let Err(response) = self.authorize(request, caller.allows) {
            return response;
        }
        let subject = if request.follows_alias() { self.unaliased(&request.subject) } else { request.subject.clone() };
        let reading = Reading { registry: self, request, caller, subject, with_deleted: request.flag("deleted") };
        reading.body(read).map_or_else(Refusal::response, |body| RegistryResponse { status: 200, body })
    }

    /// Answers a read from a state that may be behind the leader's, if newer records could not give another schema.
    pub fn read_if_known(&self, request: &Request, caller: &Caller<'_>) -> Option<RegistryResponse> {
        if matches!(request.route, Route::Read(Read::ById(id, _)) if self.is_context_in_doubt(id, &request.subject)) {
            return None;
        }
        request.allows_stale_success().then(|| self.read(request, caller)).filter(|response| response.status == 200)
    }

    /// Each context has its own schema for a number, and a version that has not arrived yet may decide the context.
    pub(crate) fn is_context_in_doubt(&self, id: i32, subject: &Subject) -> bool {
        let subject = self.unaliased(subject);
        self.version_with_id(id, &subject).is_none()
            && self.namesakes(&subject).any(|namesake| self.has_subject(&namesake, true))
    }
}

struct Reading<'a> {
    registry: &'a Registry,
    request: &'a Request,
    caller: &'a Caller<'a>,
    /// The request's subject, or the target of that alias.
    subject: Subject,
    with_deleted: bool,
}

impl<'a> Reading<'a> {
    fn body(&self, read: &Read) -> Result<String, Refusal> {
        let Reading { registry, request, subject, .. } = self;
        let json = match read {
            Read::ByGuid(guid) => {
                let id = registry.ids_with_guid(*guid).next().ok_or_else(|| schema_not_found(guid))?;
                self.by_id(id)?
            }
            Read::ById(id, Shape::BareText) => return self.text(&self.id(*id)?),
            Read::ById(id, Shape::Entry) => self.by_id(&self.id(*id)?)?,
            Read::ByMetadata => self.entry(self.by_metadata()?)?,
            Read::ByVersion(version, Shape::BareText) => return self.text(&self.version(*version)?.id()),
            Read::ByVersion(version, Shape::Entry) => self.entry(self.version(*version)?)?,
            Read::ClusterId => {
                let clusters = vec![
                    ("kafka-cluster", text(self.caller.cluster_id)),
                    ("schema-registry-cluster", text("schema-registry")),
                ];
                object(vec![("scope", object(vec![("path", Json::Array(Vec::new())), ("clusters", object(clusters))]))])
            }
            Read::Compatibility(version, submission) => {
                registry.test_compatibility(subject, *version, submission, request.flag("verbose"))?
            }
            Read::Config => match registry.configs.get(subject) {
                _ if self.inherits() => registry.config(subject).to_json(LEVEL),
                Some(own) => registry.config(subject).level_only().updated(own).to_json(LEVEL),
                None => return Err(self.has_no(ErrorCode::SubjectHasNoConfig, "compatibility level")),
            },
            Read::Constant(body) => return Ok((*body).to_owned()),
            Read::Contexts => {
                let has_versions = |context: &Context| registry.versions_in(&context.subject("")).next().is_some();
                let others = registry
                    .contexts
                    .iter()
                    .filter(|(it, state)| !it.is_default() && (state.is_declared || has_versions(it)));
                self.page(&mut [text(".")].into_iter().chain(others.map(|(context, _)| text(&context.to_string()))))
            }
            Read::IdsOfGuid(guid) => {
                registry.ids_with_guid(*guid).next().ok_or_else(|| schema_not_found(guid))?;
                let pair =
                    |(context, id): &Id| object(vec![("context", text(&context.to_string())), ("id", number(*id))]);
                self.page(&mut registry.ids_with_guid(*guid).map(pair))
            }
            Read::LookUp(submission) => self.entry(registry.look_up(subject, submission, self.with_deleted)?)?,
            Read::Mode => match registry.modes.get(subject) {
                _ if self.inherits() => registry.mode(subject).to_json(),
                Some(own) => own.to_json(),
                None => return Err(self.has_no(ErrorCode::SubjectHasNoMode, "mode")),
            },
            Read::Problems => problems_json(&registry.problems()),
            Read::ReferencedBy(version) => {
                let target = registry.required_version(subject, *version, *version != LATEST)?;
                let referrers = registry.referrers_of(target).filter(|entry| self.is_listed(entry));
                let ids: BTreeSet<i32> = referrers.map(|entry| entry.version.id).collect();
                self.page(&mut ids.into_iter().map(number))
            }
            Read::Schemas => self.schemas()?,
            Read::Subjects => {
                let only_deleted = request.flag("deletedOnly");
                let is_wanted = |subject: &&Subject| match registry.has_subject(subject, false) {
                    true => !only_deleted,
                    false => only_deleted || self.with_deleted,
                };
                let subjects = distinct_subjects(self.with_prefix(":*:")).filter(is_wanted);
                self.page(&mut subjects.filter(|it| self.may_describe(it)).map(|it| text(&it.to_string())))
            }
            Read::SubjectsOfId(id) => {
                let users = registry.users_of(&self.id(*id)?).filter(|entry| self.is_listed(entry));
                self.page(&mut distinct_subjects(users).map(|subject| text(&subject.to_string())))
            }
            Read::Versions => {
                let only_deleted = request.flag("deletedOnly");
                let mut entries = registry.versions_of(subject, self.with_deleted || only_deleted).peekable();
                entries.peek().ok_or_else(|| subject.not_found())?;
                self.page(&mut entries.filter(|it| it.version.is_deleted || !only_deleted).map(|it| number(it.number)))
            }
            Read::VersionsOfId(id) => {
                let users = registry.users_of(&self.id(*id)?).filter(|entry| self.is_listed(entry));
                self.page(&mut users.map(|entry| object(place(entry))))
            }
        };
        Ok(json.to_string())
    }

    fn id(&self, id: i32) -> Result<Id, Refusal> {
        self.registry.find_id(id, &self.subject).ok_or_else(|| schema_not_found(&id))
    }

    /// Deserializers ask for the references of a schema in another context by their plain names.
    fn version(&self, version: i32) -> Result<Entry<'a>, Refusal> {
        let Reading { registry, subject, with_deleted, .. } = self;
        registry.required_version(subject, version, *with_deleted).or_else(|refusal| {
            let mut namesakes = registry.namesakes(subject).take_while(|_| !registry.has_subject(subject, true));
            namesakes.find_map(|namesake| registry.version(&namesake, version, *with_deleted)).ok_or(refusal)
        })
    }

    fn by_metadata(&self) -> Result<Entry<'a>, Refusal> {
        let Reading { registry, request, subject, with_deleted, .. } = self;
        registry.required_version(subject, LATEST, *with_deleted)?;
        let found = registry.versions_of(subject, *with_deleted).rfind(|entry| {
            let contract = &registry.schema_of(*entry).content.contract;
            request.values("key").zip(request.values("value")).all(|(key, value)| contract.property(key) == Some(value))
        });
        let message = || format!("Schema not found. No version of the subject '{subject}' has that metadata.");
        found.ok_or_else(|| ErrorCode::SchemaNotFound.because(message()))
    }

    fn by_id(&self, id: &Id) -> Result<Json, Refusal> {
        let asked =
            self.registry.version_with_id(id.1, &Subject { context: id.0.clone(), name: self.subject.name.clone() });
        let mut users = asked.into_iter().chain(self.registry.users_of(id)).take(USERS_TRIED_MAX);
        let user = users.find(|entry| self.may_describe(entry.subject));
        let mut members = user.map(place).unwrap_or_default();
        members.extend(self.schema_members(id)?);
        members.extend(user.into_iter().flat_map(status));
        if self.request.flag("fetchMaxId") {
            members.push(("maxId", number(self.registry.contexts[&id.0].highest_id)));
        }
        Ok(object(members))
    }

    fn entry(&self, entry: Entry<'_>) -> Result<Json, Refusal> {
        let mut members = place(entry);
        members.push(("id", number(entry.version.id)));
        members.extend(self.schema_members(&entry.id())?);
        members.extend(status(entry));
        Ok(object(members))
    }

    fn schema_members(&self, id: &Id) -> Result<Vec<(&'static str, Json)>, Refusal> {
        let stored = &self.registry.schemas[id];
        let mut members = vec![("guid", Json::String(stored.guid.to_string()))];
        members.extend(stored.content.members(self.text(id)?));
        Ok(members)
    }

    /// The stored text, unless the parameter `format` applies to the schema's format.
    fn text(&self, id: &Id) -> Result<String, Refusal> {
        let content = &self.registry.schemas[id].content;
        match (content.format, self.request.text_style()) {
            (Format::Avro, Some(style @ TextStyle::Resolved))
            | (Format::Protobuf, Some(style @ TextStyle::Serialized)) => {
                Ok(self.registry.parsed(id).map_err(|reason| invalid(&reason))?.text(style))
            }
            _ => Ok(content.text.to_string()),
        }
    }

    fn schemas(&self) -> Result<Json, Refusal> {
        let only_latest = self.request.flag("latestOnly");
        let is_latest = |entry: &Entry<'_>| {
            self.registry.version(entry.subject, LATEST, self.with_deleted).is_some_and(|it| it.number == entry.number)
        };
        let entries = self.with_prefix("").filter(|entry| self.is_listed(entry) && (!only_latest || is_latest(entry)));
        let (offset, limit) = self.page_bounds();
        let entries: Vec<Entry<'_>> = entries.skip(offset).take(limit.min(SCHEMAS_MAX)).collect();
        if entries.iter().map(|it| self.registry.schema_of(*it).content.size_bytes()).sum::<usize>() > SCHEMAS_BYTES_MAX
        {
            return Err(ErrorCode::TooLarge.because(format!(
                "These schemas have more than {SCHEMAS_BYTES_MAX} bytes. Ask for fewer with the parameters limit and offset."
            )));
        }
        entries.into_iter().map(|entry| self.entry(entry)).collect::<Result<_, _>>().map(Json::Array)
    }

    /// The versions that match `subjectPrefix`. The prefix `:*:` stands for all contexts, unless the path has named one.
    fn with_prefix(&self, default: &str) -> impl Iterator<Item = Entry<'a>> + use<'a> {
        let (registry, context) = (self.registry, &self.subject.context);
        let prefix = self.request.value("subjectPrefix").unwrap_or(default);
        let prefixes = match prefix.strip_prefix(":*:") {
            Some(name) if context.is_default() => registry.contexts.keys().map(|it| it.subject(name)).collect(),
            Some(name) => vec![context.subject(name)],
            None => vec![Subject::parse(prefix, context)],
        };
        prefixes.into_iter().flat_map(move |prefix| registry.versions_with_prefix(prefix))
    }

    fn page(&self, items: &mut dyn Iterator<Item = Json>) -> Json {
        let (offset, limit) = self.page_bounds();
        Json::Array(items.skip(offset).take(limit).collect())
    }

    /// A negative limit means none.
    fn page_bounds(&self) -> (usize, usize) {
        let value = |name| self.request.value(name)?.parse().ok();
        (value("offset").unwrap_or(0), value("limit").unwrap_or(usize::MAX))
    }

    fn is_listed(&self, entry: &Entry<'_>) -> bool {
        (self.with_deleted || !entry.version.is_deleted) && self.may_describe(entry.subject)
    }

    fn may_describe(&self, subject: &Subject) -> bool {
        (self.caller.allows)(Permission::on(Operation::Describe, subject))
    }

    /// Whether the request asks for the config or mode in effect, and not for the subject's own.
    fn inherits(&self) -> bool {
        let is_global = self.subject == Subject::default() || self.subject == Context::global().subject("");
        is_global || self.request.flag("defaultToGlobal")
    }

    fn has_no(&self, code: ErrorCode, what: &str) -> Refusal {
        code.because(format!(
            "Subject '{}' does not have subject-level {what} configured. Add defaultToGlobal=true to get the one in effect.",
            self.subject
        ))
    }
}

fn place(entry: Entry<'_>) -> Vec<(&'static str, Json)> {
    vec![("subject", Json::String(entry.subject.to_string())), ("version", number(entry.number))]
}

fn status(entry: Entry<'_>) -> [(&'static str, Json); 2] {
    [("ts", number(entry.version.timestamp_ms)), ("deleted", Json::Bool(entry.version.is_deleted))]
}

fn distinct_subjects<'a>(entries: impl Iterator<Item = Entry<'a>>) -> impl Iterator<Item = &'a Subject> {
    let mut previous = None;
    entries.map(|entry| entry.subject).filter(move |subject| previous.replace(*subject) != Some(*subject))
}

pub(crate) fn problems_json(problems: &[Problem]) -> Json {
    let json = |it: &Problem| {
        object(vec![
            ("offset", number(it.offset)),
            ("reason", text(&it.reason)),
            ("blocksWrites", Json::Bool(it.blocks_writes)),
        ])
    };
    Json::Array(problems.iter().map(json).collect())
}
