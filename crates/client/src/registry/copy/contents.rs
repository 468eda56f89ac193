//! Reads all versions and settings of a registry, by the routes that every registry with Confluent's API has.
use std::collections::{BTreeMap, BTreeSet};

use env::join::{BoxedFuture, join_all};
use serde_json::Value;

use super::settings::{LEVEL, Scope, Settings, context_of, if_served};
use crate::registry::{Entry, PAGE_ENTRIES, RegistryClient, RegistryError, found, path, strings};

const CONCURRENT_SUBJECTS: usize = 8;

/// A subject and one of its versions.
pub(super) type VersionKey = (String, i32);
type ScopeResult = Result<(Settings, Vec<StoredVersion>), RegistryError>;

#[derive(Default)]
pub struct Contents {
    pub(super) versions: BTreeMap<VersionKey, StoredVersion>,
    pub(super) settings: BTreeMap<Scope, Settings>,
    /// The subjects whose versions cannot be read, because they have become aliases of others.
    pub(super) hidden_subjects: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct StoredVersion {
    pub entry: Entry,
    pub(super) metadata: Value,
    pub(super) rule_set: Value,
}

impl Contents {
    /// With `source`, this also reads the settings of that registry's scopes, which may have no versions here.
    pub async fn read(registry: &RegistryClient, source: Option<&Contents>) -> Result<Contents, RegistryError> {
        let subjects = subjects(registry).await?;
        let scopes = match source {
            Some(source) => source.settings.keys().cloned().collect(),
            None => scopes_without_versions(registry, &subjects).await?,
        };
        let scopes: BTreeSet<Scope> = scopes.into_iter().chain(subjects.iter().cloned().map(Scope)).collect();

        let mut contents = Contents::default();
        for chunk in Vec::from_iter(scopes).chunks(CONCURRENT_SUBJECTS) {
            let reads = chunk.iter().map(|scope| {
                Box::pin(read_scope(registry, scope, subjects.contains(&scope.0))) as BoxedFuture<'_, ScopeResult>
            });
            for (scope, read) in chunk.iter().zip(join_all(reads.collect()).await) {
                let (settings, versions) = read?;
                if settings.is_alias() && subjects.contains(&scope.0) {
                    contents.hidden_subjects.push(scope.0.clone());
                }
                contents.settings.insert(scope.clone(), settings);
                contents.versions.extend(versions.into_iter().map(|version| (version.key(), version)));
            }
        }
        contents.forget_inherited_levels();
        Ok(contents)
    }

    /// A registry reports a global level even if none is set. That must not count as a setting to copy or to keep.
    fn forget_inherited_levels(&mut self) {
        let mut inherited = Value::from("BACKWARD");
        for scope in [Scope::global(), Scope::default()] {
            let config = &mut self.settings.entry(scope).or_default().config;
            match config.get(LEVEL) {
                Some(level) if *level != inherited => inherited = level.clone(),
                _ => drop(config.remove(LEVEL)),
            }
        }
    }
}

impl StoredVersion {
    pub(super) fn key(&self) -> VersionKey {
        (self.entry.subject.clone(), self.entry.version)
    }

    /// Each context has ids of its own.
    pub(super) fn qualified_id(&self) -> (&str, i32) {
        (context_of(&self.entry.subject), self.entry.id)
    }

    /// Returns all that the id stands for, as the body of a request.
    pub(super) fn schema_json(&self) -> Value {
        let mut json = self.entry.definition.json();
        json["metadata"] = self.metadata.clone();
        json["ruleSet"] = self.rule_set.clone();
        json
    }
}

/// Some registries limit the length of this list, and others ignore the offset.
async fn subjects(registry: &RegistryClient) -> Result<BTreeSet<String>, RegistryError> {
    let mut subjects = BTreeSet::new();
    loop {
        let offset = subjects.len();
        subjects.extend(strings(&registry.get(format!("/subjects?deleted=true&offset={offset}")).await?)?);
        if subjects.len() == offset {
            return Ok(subjects);
        }
    }
}

/// Returns the contexts and the aliases. The API has no list of the other subjects that have settings and no versions.
async fn scopes_without_versions(
    registry: &RegistryClient,
    subjects: &BTreeSet<String>,
) -> Result<Vec<Scope>, RegistryError> {
    let mut scopes = vec![Scope::default(), Scope::global()];
    scopes.extend(subjects.iter().map(|subject| Scope(context_of(subject).to_owned())));
    if let Some(contexts) = if_served(registry.get("/contexts".to_owned()).await)? {
        scopes.extend(strings(&contexts)?.iter().filter(|name| *name != ".").map(|name| Scope(format!(":{name}:"))));
    }

    for offset in (0..subjects.len()).step_by(PAGE_ENTRIES) {
        let query = format!("aliases=true&latestOnly=true&subjectPrefix=:*:&offset={offset}&limit={PAGE_ENTRIES}");
        let Some(Value::Array(page)) = if_served(registry.get(format!("/schemas?{query}")).await)? else { break };
        scopes.extend(page.iter().flat_map(|entry| strings(&entry["aliases"])).flatten().map(Scope));
        if page.len() != PAGE_ENTRIES {
            break;
        }
    }
    Ok(scopes)
}

async fn read_scope(registry: &RegistryClient, scope: &Scope, has_versions: bool) -> ScopeResult {
    let settings = Settings::read(registry, scope).await?;
    if !has_versions || settings.is_alias() {
        return Ok((settings, Vec::new()));
    }

    // Not every registry says in a version whether it is deleted. The live ones are listed last, so that a version
    // which is registered in between does not look deleted.
    let subject = &scope.0;
    let all = found(registry.versions(subject, true).await)?.unwrap_or_default();
    let live = if_served(registry.versions(subject, false).await)?.unwrap_or_default();

    let mut versions = Vec::new();
    for version in all {
        let target = format!("{}/versions/{version}?deleted=true", path("subjects", Some(subject)));
        let Some(mut json) = found(registry.get(target).await)? else { continue };
        let is_deleted = !live.contains(&version);
        let entry = Entry { subject: subject.clone(), version, is_deleted, ..Entry::read(&json)? };
        if json["id"].as_i64() != Some(entry.id.into()) {
            return Err(crate::registry::unexpected(&format!("id for version {version} of the subject {subject}")));
        }
        versions.push(StoredVersion { entry, metadata: json["metadata"].take(), rule_set: json["ruleSet"].take() });
    }
    Ok((settings, versions))
}
