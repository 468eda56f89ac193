//! Finds the stored version that a submitted schema or an id stands for.
use std::cell::OnceCell;
use std::rc::Rc;

use schemas::json::Json;
use schemas::{Format, Guid, Schema, TEXT_BYTES_MAX, TextStyle, Validation};

use crate::config::Config;
use crate::content::{Content, LATEST, Reference, digest};
use crate::data_contract::DataContract;
use crate::errors::{ErrorCode, Refusal};
use crate::parsed_schemas::missing;
use crate::request::Submission;
use crate::state::{Entry, Id, Registry};
use crate::subject::Subject;

/// A submitted schema, as it would be stored in a subject.
pub struct Candidate<'a> {
    submitted: &'a Content,
    /// It has the printed text, fixed versions in its references, and the inherited metadata and rule set.
    pub content: Content,
    style: TextStyle,
    parsed: Rc<Parsed>,
    /// Why the schema may not be registered, though it parses as a stored one would.
    flaw: Option<Refusal>,
}

/// What follows from a candidate's text, references and style.
struct Parsed {
    /// A text that does not parse can still be equal to one that another registry has stored.
    schema: Result<Schema, Refusal>,
    text: Box<str>,
    flaw: Option<Refusal>,
    /// The digests of the print and of the resolved print, and the submitted JSON with sorted keys.
    forms: OnceCell<(Guid, Option<Guid>, Option<Json>)>,
}

/// A submission without references parses alike in every context. This has it as it is, and normalized.
type Parses = [Option<Rc<Parsed>>; 2];

/// One way in which a stored version can equal a candidate.
type Test<'a> = &'a dyn Fn(Entry<'_>, &Content) -> bool;

impl Candidate<'_> {
    pub fn valid_schema(&self) -> Result<&Schema, Refusal> {
        self.flaw.clone().map_or(self.parsed.schema.as_ref().map_err(Refusal::clone), Err)
    }

    fn has_references_of(&self, stored: &Content) -> bool {
        let own = &self.content.references;
        *own == stored.references || self.style == TextStyle::Normalized && *own == sorted(stored.references.clone())
    }
}

impl Registry {
    /// Without a config the schema is imported: it inherits nothing, and is neither normalized nor strictly validated.
    pub(crate) fn candidate<'a>(
        &self,
        subject: &Subject,
        submission: &'a Submission,
        config: Option<&Config>,
    ) -> Result<Candidate<'a>, Refusal> {
        self.candidate_with(subject, submission, config, &mut Parses::default())
    }

    fn candidate_with<'a>(
        &self,
        subject: &Subject,
        submission: &'a Submission,
        config: Option<&Config>,
        parses: &mut Parses,
    ) -> Result<Candidate<'a>, Refusal> {
        let submitted = &submission.content;
        let latest = self.version(subject, LATEST, false).map(|entry| &*self.schema_of(entry).content);
        let mut content = match (submitted.text.trim().is_empty(), latest) {
            (false, _) => submitted.clone(),
            // A request with only metadata or rules gives them to the latest schema.
            (true, Some(latest)) if submitted.contract != DataContract::default() => {
                Content { contract: submitted.contract.clone(), ..latest.clone() }
            }
            (true, _) => return Err(invalid("The field 'schema' is missing or empty.")),
        };
        if let Some(config) = config {
            let DataContract { metadata, rule_set } = content.contract;
            let own = DataContract {
                metadata: metadata.or_else(|| latest?.contract.metadata.clone()),
                rule_set: rule_set.or_else(|| latest?.contract.rule_set.clone()),
            };
            let [defaults, overrides] = config.contracts();
            content.contract = DataContract::merge([&defaults, &own, &overrides]);
        }
        let mut flaw = None;
        for reference in &mut content.references {
            match self.version(&Subject::parse(&reference.subject, &subject.context), reference.version, false) {
                Some(entry) => reference.version = entry.number,
                None if config.is_some() || reference.version == LATEST => flaw = Some(invalid(&missing(reference))),
                None => {}
            }
        }
        let normalizes = config.is_some_and(|config| submission.normalizes || config.normalizes());
        let style = if normalizes { TextStyle::Normalized } else { TextStyle::Canonical };
        let is_alike = content.references.is_empty() && !submitted.text.trim().is_empty();
        let parse = || Rc::new(self.parse_submitted(subject, &content, style, config.is_some()));
        let parsed = if is_alike { parses[usize::from(normalizes)].get_or_insert_with(parse).clone() } else { parse() };
        content.text.clone_from(&parsed.text);
        let flaw = parsed.flaw.clone().or(flaw).or(check_size(&content.text).err());
        if normalizes {
            content.references = sorted(content.references);
        }
        Ok(Candidate { submitted, content, style, parsed, flaw })
    }

    fn parse_submitted(&self, subject: &Subject, content: &Content, style: TextStyle, is_strict: bool) -> Parsed {
        let mut flaw = None;
        let parse = |validation| {
            check_size(&content.text)?;
            let references = self.resolve(&content.references, &subject.context).map_err(|reason| invalid(&reason))?;
            Schema::parse(content.format, &content.text, &references, validation).map_err(|error| invalid(&error.0))
        };
        let schema = match is_strict.then(|| parse(Validation::Strict)) {
            Some(Ok(schema)) => Ok(schema),
            Some(Err(refusal)) => {
                flaw = Some(refusal);
                parse(Validation::Lenient)
            }
            None => parse(Validation::Lenient),
        };
        let text = schema.as_ref().map_or_else(|_| content.text.clone(), |schema| schema.text(style).into());
        Parsed { schema, text, flaw, forms: OnceCell::new() }
    }

    /// Returns the first of `entries` that equals the candidate. An equal text comes before an equal print, and the
    /// metadata as it was submitted before the inherited one.
    pub(crate) fn find_equal<'a>(&self, candidate: &Candidate<'_>, entries: &[Entry<'a>]) -> Option<Entry<'a>> {
        let Candidate { submitted, content, style, parsed, .. } = candidate;
        let (print, resolved, by_key) = parsed.forms.get_or_init(|| {
            let is_self_contained_avro = content.format == Format::Avro && content.references.is_empty();
            let resolved = parsed.schema.as_ref().ok().filter(|_| is_self_contained_avro);
            let resolved = resolved.map(|schema| digest(schema.text(TextStyle::Resolved).as_bytes()));
            let json = (content.format != Format::Protobuf).then(|| Json::parse_with_comments(&submitted.text).ok());
            let mut by_key = json.flatten();
            by_key.iter_mut().for_each(sort_keys);
            (digest(content.text.as_bytes()), resolved, by_key)
        });
        let first_key = by_key.as_ref().and_then(Json::as_object).and_then(<[_]>::first).map(|(key, _)| key);
        let tests: [Test<'_>; 5] = [
            &|_, stored| candidate.has_references_of(stored) && stored.text == content.text,
            &|_, stored| candidate.has_references_of(stored) && stored.text == submitted.text,
            &|entry, stored| {
                candidate.has_references_of(stored) && self.print_digest(&entry.id(), *style) == Some(*print)
            },
            // Serializers send an Avro schema with the types of its references written out.
            &|entry, stored| {
                resolved.is_some()
                    && !stored.references.is_empty()
                    && self.print_digest(&entry.id(), TextStyle::Resolved) == *resolved
            },
            // Karapace stores JSON with sorted keys, and its clients go on sending their own order. The first key spares
            // most texts the parser.
            &|_, stored| {
                first_key.is_some_and(|key| stored.text.split('"').nth(1) == Some(key.as_str()))
                    && candidate.has_references_of(stored)
                    && Json::parse(&stored.text).ok() == *by_key
            },
        ];
        let inherited = Some(&content.contract).filter(|contract| **contract != submitted.contract);
        [Some(&submitted.contract), inherited].into_iter().flatten().find_map(|contract| {
            tests.iter().find_map(|test| {
                entries.iter().copied().find(|entry| {
                    let stored = &self.schema_of(*entry).content;
                    stored.format == content.format && stored.contract == *contract && test(*entry, stored)
                })
            })
        })
    }

    /// `POST /subjects/S`
    pub(crate) fn look_up(
        &self,
        subject: &Subject,
        submission: &Submission,
        with_deleted: bool,
    ) -> Result<Entry<'_>, Refusal> {
        let mut parses = Parses::default();
        let mut look_up_in = |subject: &Subject| {
            let mut entries: Vec<Entry<'_>> = self.versions_of(subject, with_deleted).rev().collect();
            entries.sort_by_key(|entry| entry.version.is_deleted);
            if entries.is_empty() {
                return Err(subject.not_found());
            }
            let candidate = self.candidate_with(subject, submission, Some(&self.config(subject)), &mut parses)?;
            self.find_equal(&candidate, &entries).ok_or_else(|| {
                let message = format!("Schema not found. No version of the subject '{subject}' is equal to it.");
                candidate.parsed.schema.as_ref().err().cloned().unwrap_or(ErrorCode::SchemaNotFound.because(message))
            })
        };
        look_up_in(subject)
            .or_else(|refusal| self.namesakes(subject).find_map(|it| look_up_in(&it).ok()).ok_or(refusal))
    }

    /// The id is sought in `subject`, then in its namesakes, and then in the rest of its context.
    pub(crate) fn find_id(&self, number: i32, subject: &Subject) -> Option<Id> {
        let mut subjects = [subject.clone()].into_iter().chain(self.namesakes(subject));
        let owner = subjects.find(|subject| self.version_with_id(number, subject).is_some());
        Some((owner.as_ref().unwrap_or(subject).context.clone(), number)).filter(|id| self.schemas.contains_key(id))
    }

    pub(crate) fn version_with_id(&self, id: i32, subject: &Subject) -> Option<Entry<'_>> {
        self.versions_with_id(id, subject.clone()).take_while(|entry| entry.subject == subject).last()
    }
}

fn sorted(mut references: Box<[Reference]>) -> Box<[Reference]> {
    references.sort();
    references
}

fn sort_keys(json: &mut Json) {
    match json {
        Json::Array(items) => items.iter_mut().for_each(sort_keys),
        Json::Object(members) => {
            members.sort_unstable_by(|(left, _), (right, _)| left.cmp(right));
            members.iter_mut().for_each(|(_, value)| sort_keys(value));
        }
        _ => {}
    }
}

fn check_size(text: &str) -> Result<(), Refusal> {
    if text.len() <= TEXT_BYTES_MAX {
        return Ok(());
    }
    Err(ErrorCode::TooLarge.because(format!(
        "The schema has {} bytes, and the limit is {TEXT_BYTES_MAX}. Split it into schemas that refer to each other.",
        text.len()
    )))
}

pub fn invalid(reason: &str) -> Refusal {
    ErrorCode::InvalidSchema.because(format!("Invalid schema. {reason}"))
}
