//! Compares two registries, and lists the changes that give the target what only the source has. It writes nothing.
use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use super::contents::{Contents, StoredVersion, VersionKey};
use super::settings::{IMPORT, READ_WRITE, Scope, Settings, context_of};
use crate::Error;
use crate::registry::{Entry, Reference, RegistryClient, RegistryError, Version, path};

/// The fields of a config that Ottla's registry acts on.
const CONFIG_FIELDS: [&str; 11] = [
    "alias",
    "compatibilityGroup",
    "compatibilityLevel",
    "compatibilityPolicy",
    "defaultMetadata",
    "defaultRuleSet",
    "normalize",
    "overrideMetadata",
    "overrideRuleSet",
    "validateFields",
    "validateNewSchemas",
];

#[derive(Default)]
pub struct CopyPlan {
    /// They must be applied in this order, and only if there are no conflicts.
    pub steps: Vec<Step>,
    pub conflicts: Vec<Error>,
    /// What differs between the registries, and stays so.
    pub warnings: Vec<String>,
}

#[derive(Clone, Debug)]
pub enum Step {
    Import(Box<StoredVersion>),
    SetConfig { scope: Scope, fields: Map<String, Value> },
    SetMode { scope: Scope, mode: String },
    SoftDelete { subject: String, version: i32, id: i32 },
}

impl CopyPlan {
    /// `registry` is the one that has `target`. Without `overwrites_settings`, a setting that it has already stays.
    pub async fn new(
        source: &Contents,
        target: &Contents,
        registry: &RegistryClient,
        overwrites_settings: bool,
    ) -> Result<CopyPlan, RegistryError> {
        let mut plan = CopyPlan::default();
        plan.find_conflicts(source, target, registry).await?;
        plan.add_versions(source, target);

        // A mode may forbid the changes of configs, so the modes come last.
        let unset = Settings::default();
        let pairs =
            || source.settings.iter().map(|(scope, it)| (scope, it, target.settings.get(scope).unwrap_or(&unset)));
        for (scope, wanted, present) in pairs() {
            plan.add_config(scope, wanted, present, overwrites_settings);
        }
        for (scope, wanted, present) in pairs() {
            plan.add_mode(scope, wanted, present, overwrites_settings);
        }

        let hidden =
            |subject| format!("the source hides the versions of {subject} behind an alias, so they are not copied");
        plan.warnings.extend(source.hidden_subjects.iter().map(hidden));
        Ok(plan)
    }

    async fn find_conflicts(
        &mut self,
        source: &Contents,
        target: &Contents,
        registry: &RegistryClient,
    ) -> Result<(), RegistryError> {
        let by_id: BTreeMap<_, _> = target.versions.values().map(|version| (version.qualified_id(), version)).collect();
        for (key, wanted) in &source.versions {
            let Entry { subject, version, id, .. } = &wanted.entry;
            let what = format!("version {version} of the subject {subject} has the id {id} in the source");
            let delete = |Entry { subject, version, .. }: &Entry| {
                format!(
                    "if no record uses the target's schema, remove it with `ottla schema delete {subject}:{version} \
                     --permanent`; otherwise copy into a registry that has no schemas of its own"
                )
            };

            if target.settings.get(&Scope(subject.clone())).is_some_and(Settings::is_alias) {
                let error = Error::new(format!("{what}, but that subject is an alias in the target"));
                self.conflicts
                    .push(error.hint(format!("remove the alias with DELETE {}", path("config", Some(subject)))));
            } else if let Some(present) = target.versions.get(key).filter(|present| present.entry.id != *id) {
                let error = Error::new(format!("{what}, but the id {} in the target", present.entry.id));
                self.conflicts.push(error.hint(delete(&present.entry)));
            } else if let Some(present) = target.versions.get(key).or(by_id.get(&wanted.qualified_id()).copied())
                && !is_same_schema(wanted, present, registry).await?
            {
                let Entry { subject, version, .. } = &present.entry;
                let owner = format!("version {version} of the subject {subject}");
                let error = Error::new(format!("{what}, but in the target that id has another schema, in {owner}"));
                self.conflicts.push(error.hint(delete(&present.entry)));
            }
        }
        Ok(())
    }

    fn add_versions(&mut self, source: &Contents, target: &Contents) {
        let mut later_deletions = Vec::new();
        for wanted in references_first(source) {
            let Entry { subject, version, id, is_deleted, .. } = &wanted.entry;
            let deletion =
                is_deleted.then(|| Step::SoftDelete { subject: subject.clone(), version: *version, id: *id });
            match target.versions.get(&wanted.key()) {
                None => {
                    self.add_import(wanted, source, target);
                    self.steps.extend(deletion);
                }
                Some(present) if !present.entry.is_deleted => later_deletions.extend(deletion),
                Some(_) if *is_deleted => {}
                Some(_) => self.warnings.push(format!(
                    "version {version} of the subject {subject} is soft-deleted only in the target, and stays so"
                )),
            }
        }

        // A version cannot be deleted while a live one refers to it. An import may refer to a deleted one.
        self.steps.splice(..0, later_deletions.into_iter().rev());
    }

    fn add_import(&mut self, wanted: &StoredVersion, source: &Contents, target: &Contents) {
        let Entry { subject, version, id, .. } = &wanted.entry;
        let mut import = wanted.clone();
        for reference in &mut import.entry.definition.references {
            let key = referenced(source, subject, reference);
            reference.version = Version::Number(key.1);
            if !source.versions.contains_key(&key) && !target.versions.contains_key(&key) {
                let error = Error::new(format!(
                    "version {version} of the subject {subject}, with the id {id}, refers to version {} of the subject \
                     {}, which the source does not list",
                    key.1, key.0
                ));
                self.conflicts.push(error.hint("check that the source's user may read all subjects, and copy again"));
            }
        }
        self.steps.push(Step::Import(Box::new(import)));
    }

    fn add_config(&mut self, scope: &Scope, wanted: &Settings, present: &Settings, overwrites: bool) {
        let mut fields = Map::new();
        for (name, value) in &wanted.config {
            let is_known = CONFIG_FIELDS.contains(&name.as_str());
            match present.config.get(name) {
                _ if !is_known && (*value == false || name == "subject") => {}
                _ if !is_known => self.warnings.push(format!("{name} of {scope} is not copied, since Ottla lacks it")),
                Some(own) if own == value => {}
                Some(own) if !overwrites => self.warnings.push(kept(name, scope, &own.to_string(), &value.to_string())),
                None if *value == "" => {}
                _ => drop(fields.insert(name.clone(), value.clone())),
            }
        }
        if !fields.is_empty() {
            self.steps.push(Step::SetConfig { scope: scope.clone(), fields });
        }
    }

    fn add_mode(&mut self, scope: &Scope, wanted: &Settings, present: &Settings, overwrites: bool) {
        // Ottla takes no writes in the other modes either, and they cannot be set.
        let mode =
            wanted.mode.as_deref().map(|mode| if [IMPORT, READ_WRITE].contains(&mode) { mode } else { "READONLY" });
        match (mode, present.mode.as_deref()) {
            (mode, own) if mode == own => {}
            // The global mode says which of the two registries takes registrations, so each keeps its own.
            (Some(mode), Some(own)) if scope.0.is_empty() && mode != READ_WRITE => {
                self.warnings.push(format!("the source's global mode {mode} is not copied, and the target keeps {own}"));
            }
            _ if scope.is_whole_registry() => {}
            (None, Some(IMPORT)) => self.warnings.push(format!(
                "{scope} is in the mode IMPORT in the target, and so refuses new schemas; if an earlier copy was killed, \
                 send DELETE {}",
                scope.path("mode")
            )),
            (Some(mode), Some(own)) if !overwrites => self.warnings.push(kept("the mode", scope, own, mode)),
            (Some(mode), _) => self.steps.push(Step::SetMode { scope: scope.clone(), mode: mode.to_owned() }),
            (None, _) => {}
        }
    }
}

fn kept(setting: &str, scope: &Scope, own: &str, of_source: &str) -> String {
    format!("{setting} of {scope} is {of_source} in the source, and stays {own} without --overwrite-settings")
}

/// An import stores the text as the target prints it, so the target decides whether two different texts are one schema.
async fn is_same_schema(
    wanted: &StoredVersion,
    present: &StoredVersion,
    registry: &RegistryClient,
) -> Result<bool, RegistryError> {
    // A reference to the latest version was given a number when it was imported.
    let mut wanted = wanted.clone();
    for (reference, stored) in wanted.entry.definition.references.iter_mut().zip(&present.entry.definition.references) {
        if reference.version == Version::Latest {
            reference.version = stored.version;
        }
    }
    if wanted.schema_json() == present.schema_json() {
        return Ok(true);
    }

    let target = path("subjects", Some(&present.entry.subject)) + "?deleted=true";
    match registry.call("POST", target, Some(wanted.schema_json())).await {
        // The subject may have the same text under several ids.
        Ok(json) => Ok(Entry::read(&json)?.definition == present.entry.definition
            && (&json["metadata"], &json["ruleSet"]) == (&present.metadata, &present.rule_set)),
        Err(error) if error.is_not_found() || error.code == Some(42201) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns all versions, each after those that it refers to. A cycle is left for the target to refuse.
fn references_first(source: &Contents) -> Vec<&StoredVersion> {
    let mut ordered = Vec::new();
    let mut visited = BTreeSet::new();
    let mut pending: Vec<_> = source.versions.values().rev().map(|version| (version, false)).collect();
    while let Some((version, has_references_ordered)) = pending.pop() {
        if has_references_ordered {
            ordered.push(version);
        } else if visited.insert(version.key()) {
            pending.push((version, true));
            let keys =
                version.entry.definition.references.iter().map(|it| referenced(source, &version.entry.subject, it));
            pending.extend(keys.filter_map(|key| source.versions.get(&key)).map(|version| (version, false)));
        }
    }
    ordered
}

/// Returns the version that a reference in `referrer` names. A plain name is in the context of the referrer.
fn referenced(source: &Contents, referrer: &str, reference: &Reference) -> VersionKey {
    let subject = match context_of(&reference.subject) {
        "" => format!("{}{}", context_of(referrer), reference.subject),
        _ => reference.subject.strip_prefix(":.:").unwrap_or(&reference.subject).to_owned(),
    };
    let number = match reference.version {
        Version::Number(number) => number,
        Version::Latest => {
            let versions = source.versions.range((subject.clone(), 0)..=(subject.clone(), i32::MAX));
            let latest = versions.max_by_key(|((_, number), version)| (!version.entry.is_deleted, *number));
            latest.map_or(-1, |((_, number), _)| *number)
        }
    };
    (subject, number)
}
