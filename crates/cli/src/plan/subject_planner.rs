//! Plans the changes of subjects. It sends requests, since only a registry can say whether a subject has a schema already,
//! and whether it would take a new one.
use std::collections::{BTreeMap, BTreeSet};

use client::ErrorKind;
use client::registry::{Definition, Entry, RegistryClient, RegistryError, Version, found};
use schemas::{Policy, Validation};

use super::change::{Action, Change, Operation, Setting};
use super::desired_state::{DesiredState, Place, Prune};
use super::planner::Plan;
use super::subject_entries::DesiredSubject;
use crate::command_error::Failure;
use crate::schema::incompatible;
use crate::table_output::counted;

pub struct SubjectChange {
    /// The registry that the change was planned against.
    registry: RegistryClient,
    pub subject: String,
    pub action: Action,
    pub request: SubjectRequest,
}

pub enum SubjectRequest {
    SetLevel(&'static str),
    /// A reference to the latest version means one that the plan registers before.
    Register(Definition),
    SoftDelete,
}

impl SubjectChange {
    pub async fn apply(&self) -> Result<(), RegistryError> {
        let SubjectChange { registry, subject, .. } = self;
        match &self.request {
            SubjectRequest::SetLevel(level) => registry.set_level(Some(subject), Some(level)).await,
            SubjectRequest::Register(schema) => {
                let schema = registry.pinned(subject, schema.clone()).await?;
                registry.register(subject, &schema, false).await.map(drop)
            }
            SubjectRequest::SoftDelete => registry.delete(subject, None, false).await.map(drop),
        }
    }
}

struct SubjectPlanner<'a> {
    registry: &'a RegistryClient,
    plan: &'a mut Plan,
    /// The versions that have the files' schemas already.
    registered: BTreeMap<String, i32>,
    /// The schemas that the plan registers.
    pending: BTreeMap<String, Definition>,
}

pub async fn add(
    registry: &RegistryClient,
    desired: &DesiredState,
    prunes: bool,
    plan: &mut Plan,
) -> Result<(), RegistryError> {
    let (listed, mut others): (Vec<String>, Vec<String>) =
        registry.subjects(false).await?.into_iter().partition(|name| desired.subjects.contains_key(name));
    others.retain(|name| desired.scope.has(&[name]));
    let latest = registry.latest(&listed, false).await?;
    let latest: BTreeMap<&str, &Entry> = latest.iter().map(|entry| (&*entry.subject, entry)).collect();
    let mut planner = SubjectPlanner { registry, plan, registered: BTreeMap::new(), pending: BTreeMap::new() };
    let referenced = |name: &String, only_latest: bool| -> BTreeSet<String> {
        let references = desired.subjects[name].schema.iter().flat_map(|schema| &schema.references);
        references
            .filter(|it| !only_latest || it.version == Version::Latest)
            .map(|it| it.qualified_subject(name))
            .collect()
    };
    let (order, cyclic) = ordered(desired.subjects.keys().map(|name| (name.clone(), referenced(name, true))).collect());
    for name in cyclic {
        let failure =
            desired.subjects[&name].place.failure(format!("the references of subject {name} lead in a circle"));
        planner.plan.refusals.push(failure.remedy("remove one of them, or give it the number of an existing version"));
    }
    for name in &order {
        let wanted = &desired.subjects[name];
        match Box::pin(planner.subject(name, wanted, latest.get(&**name).copied())).await {
            Ok(()) => {}
            Err(error) if error.cause.kind == ErrorKind::Unreachable => return Err(error),
            Err(error) => {
                let failure = Failure::from(error);
                let what = format!("{}: subject {name}: {}", wanted.place, failure.what);
                planner.plan.refusals.push(Failure { what, ..failure });
            }
        }
    }
    if prunes {
        let needed =
            desired.subjects.keys().flat_map(|name| referenced(name, false).into_iter().map(move |it| (it, name)));
        let needed: BTreeMap<String, &String> = needed.collect();
        Box::pin(planner.prune(&others, &needed)).await?;
    } else if !others.is_empty() {
        plan.kept.insert(Prune::Subjects, others.len() as u64);
    }
    plan.changes.sort_by_key(Change::rank);
    Ok(())
}

impl SubjectPlanner<'_> {
    fn add(&mut self, name: &str, action: Action, request: SubjectRequest, setting: Setting, place: Option<&Place>) {
        let change = SubjectChange { registry: self.registry.clone(), subject: name.to_owned(), action, request };
        let (operation, place) = (Operation::Subject(change), place.cloned());
        self.plan.changes.push(Change { operation, settings: vec![setting], place, precedes_defaults: false });
    }

    async fn subject(
        &mut self,
        name: &str,
        wanted: &DesiredSubject,
        latest: Option<&Entry>,
    ) -> Result<(), RegistryError> {
        let (place, state) = (Some(&wanted.place), latest.map(|it| format!("version {}, id {}", it.version, it.id)));
        self.plan.basis.extend(state.clone().map(|state| (format!("subject {name}"), state)));
        let old_level = self.registry.level(Some(name)).await?;
        self.plan.basis.extend(old_level.clone().map(|level| (format!("compatibility of subject {name}"), level)));
        let new_level = wanted.level.filter(|level| old_level.as_deref() != Some(level));
        let (first, mut is_new) = (self.plan.changes.len(), false);
        if let Some(level) = new_level {
            let setting = Setting::new("compatibility", old_level, Some(level));
            self.add(name, Action::Change, SubjectRequest::SetLevel(level), setting, place);
        }
        if let Some(schema) = &wanted.schema
            && let Some(schema) = self.unregistered(name, schema.clone(), latest).await?
        {
            let has_pending_reference = schema.references.iter().any(|it| it.version == Version::Latest);
            // The registry can judge only by the level and the references that it has now.
            let problems = match has_pending_reference || new_level.is_some() && latest.is_some() {
                true => self.check_here(name, &schema, new_level).await?,
                false => Some(self.registry.check(name, &schema, None, false).await?)
                    .filter(|it| !it.is_compatible)
                    .map(|it| it.messages),
            };
            if let Some(problems) = problems {
                let failure = incompatible(name, &problems);
                self.plan.refusals.push(Failure { what: format!("{}: {}", wanted.place, failure.what), ..failure });
            }
            let source = wanted.file.as_ref().map_or(wanted.place.to_string(), |(path, _)| path.display().to_string());
            let setting = Setting::new("schema", state, Some(format!("{} from {source}", schema.format.name())));
            self.pending.insert(name.to_owned(), schema.clone());
            is_new = latest.is_none();
            let action = if is_new { Action::Create } else { Action::Change };
            self.add(name, action, SubjectRequest::Register(schema), setting, place);
        }
        // A first version needs no level, and the diff shows the subject as new if that comes first.
        if is_new {
            self.plan.changes[first..].reverse();
        }
        Ok(())
    }

    /// Returns the schema unless the subject has it. Only its references to pending schemas lack a number then.
    async fn unregistered(
        &mut self,
        name: &str,
        mut schema: Definition,
        latest: Option<&Entry>,
    ) -> Result<Option<Definition>, RegistryError> {
        let mut has_pending_reference = false;
        for reference in schema.references.iter_mut().filter(|it| it.version == Version::Latest) {
            let subject = reference.qualified_subject(name);
            if self.pending.contains_key(&subject) {
                has_pending_reference = true;
                continue;
            }
            let version = match self.registered.get(&subject) {
                Some(version) => *version,
                None => self.registry.version(&subject, Version::Latest, false).await?.version,
            };
            self.plan.basis.insert(format!("the referenced version of subject {subject}"), version.to_string());
            reference.version = Version::Number(version);
        }
        let Some(latest) = latest.filter(|_| !has_pending_reference) else { return Ok(Some(schema)) };
        let version = match latest.definition == schema {
            true => latest.version,
            false => match self.registry.look_up(name, &schema, false).await? {
                Some(entry) => entry.version,
                None => return Ok(Some(schema)),
            },
        };
        if version != latest.version {
            self.plan.warnings.push(format!(
                "the file has version {version} of subject {name}, and the latest is {}; `ottla schema delete` deletes a version",
                latest.version
            ));
        }
        self.registered.insert(name.to_owned(), version);
        Ok(None)
    }

    /// Applies the registry's rules here. Returns why the schema is incompatible, if it is.
    async fn check_here(
        &self,
        name: &str,
        schema: &Definition,
        level: Option<&str>,
    ) -> Result<Option<Vec<String>>, RegistryError> {
        let registry = self.registry;
        let new = registry.parse(name, schema, &self.pending, Validation::Strict).await?;
        let level = match level {
            Some(level) => level.to_owned(),
            None => registry.effective_level(name).await?.unwrap_or_else(|| "BACKWARD".to_owned()),
        };
        let versions = found(registry.versions(name, false).await)?.filter(|_| level != "NONE").unwrap_or_default();
        let count = if level.ends_with("_TRANSITIVE") { versions.len() } else { 1 };
        for version in versions.into_iter().rev().take(count) {
            let entry = registry.version(name, Version::Number(version), false).await?;
            let old = registry.parse(name, &entry.definition, &BTreeMap::new(), Validation::Lenient).await?;
            let mut problems = Vec::new();
            for (reader, writer, role, skipped_by) in
                [(&new, &old, "writer", "FORWARD"), (&old, &new, "reader", "BACKWARD")]
            {
                if !level.starts_with(skipped_by) {
                    problems.extend(reader.check_reads(writer, Policy::Strict).into_iter().map(|it| {
                        format!("{} at {}, with version {version} as the {role}: {}", it.rule, it.path, it.description)
                    }));
                }
            }
            if !problems.is_empty() {
                return Ok(Some(problems));
            }
        }
        Ok(None)
    }

    /// Deletes `names`, each before those that it refers to. `needed` has the subjects that the files refer to, and which does.
    async fn prune(&mut self, names: &[String], needed: &BTreeMap<String, &String>) -> Result<(), RegistryError> {
        let (mut referrers, mut versions) = (BTreeMap::new(), BTreeMap::new());
        for name in names {
            let mut by: BTreeSet<String> = needed.get(name).map(|it| (*it).clone()).into_iter().collect();
            let numbers = self.registry.versions(name, false).await?;
            for version in &numbers {
                for id in self.registry.referenced_by(name, Version::Number(*version)).await? {
                    by.extend(self.registry.versions_of_id(id).await?.into_iter().map(|(subject, _)| subject));
                }
            }
            by.remove(name);
            if let Some(kept) = by.iter().find(|referrer| !names.contains(referrer)) {
                let failure = Failure::new(format!("subject {name} cannot be pruned, because {kept} refers to it"));
                self.plan.refusals.push(failure.remedy("add it to the file, or list it under `ignores`"));
            }
            let listed = crate::table_output::listed(&numbers);
            self.plan.basis.insert(format!("subject {name}"), format!("versions {listed}"));
            versions.insert(name, listed);
            referrers.insert(name.clone(), by);
        }
        let (order, cyclic) = ordered(referrers);
        for name in cyclic {
            let failure = Failure::new(format!("subject {name} cannot be pruned, because references lead in a circle"));
            self.plan.refusals.push(failure.remedy("delete the versions one by one with `ottla schema delete`"));
        }
        for name in &order {
            let setting = Setting::new("versions", versions.get(name), None::<i32>);
            self.add(name, Action::Delete, SubjectRequest::SoftDelete, setting, None);
        }
        self.plan.warnings.extend((!order.is_empty()).then(|| {
            let subjects = counted(order.len() as u64, "subject");
            format!(
                "--prune soft-deletes {subjects}: records stay readable, but producers that look up their schema fail"
            )
        }));
        Ok(())
    }
}

/// Orders the keys so that each follows those in its set. Also returns the keys that a cycle keeps from being ordered.
fn ordered(mut waiting: BTreeMap<String, BTreeSet<String>>) -> (Vec<String>, Vec<String>) {
    let mut order = Vec::new();
    loop {
        let ready = waiting.iter().filter(|(_, earlier)| !earlier.iter().any(|it| waiting.contains_key(it)));
        let ready: Vec<String> = ready.map(|(name, _)| name.clone()).collect();
        if ready.is_empty() {
            return (order, waiting.into_keys().collect());
        }
        waiting.retain(|name, _| ready.binary_search(name).is_err());
        order.extend(ready);
    }
}
