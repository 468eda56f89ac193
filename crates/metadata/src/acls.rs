//! The ACLs and delegation tokens of a metadata image. ACLs are indexed by id and by resource. The authorizer evaluates
//! them.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::Uuid;
use protocol::access_control_entry_record::AccessControlEntryRecord;
use protocol::delegation_token_record::DelegationTokenRecord;

use crate::acl_types::{ANY_NAME, PatternType, ResourceType};
use crate::copy_on_write_map::PersistentMap;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Acls {
    by_id: PersistentMap<Uuid, Arc<AccessControlEntryRecord>>,
    /// An index of the ACLs by resource type, pattern type and resource name.
    by_resource: Arc<BTreeMap<(i8, i8), ByName>>,
}

type ByName = PersistentMap<Arc<str>, Entries>;

/// The ACLs of one resource pattern, sorted by [`compare_entries`] and then by id.
type Entries = Arc<Vec<Arc<AccessControlEntryRecord>>>;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct DelegationTokens(PersistentMap<String, Arc<DelegationTokenRecord>>);

impl Acls {
    /// All ACLs, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<AccessControlEntryRecord>> + use<'_> {
        self.by_id.iter().map(|(_, entry)| entry)
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// Whether one of the two is an unchanged clone of the other. This takes constant time.
    pub fn is_clone_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.by_resource, &other.by_resource)
    }

    pub fn has(&self, id: &Uuid) -> bool {
        self.by_id.get(id).is_some()
    }

    /// Whether an ACL exists that equals `entry` in everything but its id.
    pub fn contains_equivalent(&self, entry: &AccessControlEntryRecord) -> bool {
        let of_type = self.by_resource.get(&(entry.resource_type, entry.pattern_type));
        let entries = of_type.and_then(|resources| resources.get(&*entry.resource_name));
        entries.is_some_and(|entries| entries.binary_search_by(|one| compare_entries(one, entry)).is_ok())
    }

    /// The ACLs that apply to a resource: one slice each for its exact name, for [`ANY_NAME`], and for every matching
    /// prefix.
    pub fn covering<'a>(
        &'a self,
        resource: ResourceType,
        name: &'a str,
    ) -> impl Iterator<Item = &'a [Arc<AccessControlEntryRecord>]> + use<'a> {
        let of_type = |pattern: PatternType| self.by_resource.get(&(resource.code(), pattern.code()));
        let literal = of_type(PatternType::Literal);
        let own = literal.and_then(|resources| resources.get(name));
        let all = literal.filter(|_| name != ANY_NAME).and_then(|resources| resources.get(ANY_NAME));
        let prefix_matches =
            of_type(PatternType::Prefixed).into_iter().flat_map(|patterns| prefix_matches(patterns, name));
        own.into_iter().chain(all).chain(prefix_matches).map(|entries| &***entries)
    }

    /// All ACLs for one resource type, grouped by resource pattern.
    pub fn of_type(
        &self,
        resource: ResourceType,
    ) -> impl Iterator<Item = (PatternType, &str, &[Arc<AccessControlEntryRecord>])> + use<'_> {
        [PatternType::Literal, PatternType::Prefixed].into_iter().flat_map(move |pattern| {
            let resources = self.by_resource.get(&(resource.code(), pattern.code()));
            let resources = resources.into_iter().flat_map(PersistentMap::iter);
            resources.map(move |(name, entries)| (pattern, &**name, &***entries))
        })
    }

    pub(crate) fn iter_from(&self, id: &Uuid) -> impl Iterator<Item = &Arc<AccessControlEntryRecord>> + use<'_> {
        self.by_id.range_from(id).map(|(_, entry)| entry)
    }

    pub(crate) fn insert(&mut self, entry: AccessControlEntryRecord) {
        let entry = Arc::new(entry);
        if let Some(before) = self.by_id.insert(entry.id, entry.clone()) {
            self.unindex(&before);
        }
        let resources =
            Arc::make_mut(&mut self.by_resource).entry((entry.resource_type, entry.pattern_type)).or_default();
        match resources.get_mut(&*entry.resource_name) {
            Some(entries) => {
                let at =
                    entries.partition_point(|one| compare_entries(one, &entry).then(one.id.cmp(&entry.id)).is_lt());
                Arc::make_mut(entries).insert(at, entry);
            }
            None => drop(resources.insert((&*entry.resource_name).into(), Arc::new(vec![entry.clone()]))),
        }
    }

    /// Removes an ACL, and returns whether it existed.
    pub(crate) fn remove(&mut self, id: Uuid) -> bool {
        let removed = self.by_id.remove(&id);
        removed.iter().for_each(|entry| self.unindex(entry));
        removed.is_some()
    }

    /// Removes an ACL from the `by_resource` index.
    fn unindex(&mut self, entry: &AccessControlEntryRecord) {
        let by_resource = Arc::make_mut(&mut self.by_resource);
        let Some(resources) = by_resource.get_mut(&(entry.resource_type, entry.pattern_type)) else { return };
        let Some(entries) = resources.get_mut(&*entry.resource_name) else { return };
        Arc::make_mut(entries).retain(|one| one.id != entry.id);
        if entries.is_empty() {
            resources.remove(&*entry.resource_name);
        }
    }
}

/// Orders two ACLs of the same resource by principal, host, operation and permission type.
fn compare_entries(one: &AccessControlEntryRecord, other: &AccessControlEntryRecord) -> Ordering {
    let rest = |entry: &AccessControlEntryRecord| (entry.operation, entry.permission_type);
    one.principal
        .cmp(&other.principal)
        .then_with(|| one.host.cmp(&other.host))
        .then_with(|| rest(one).cmp(&rest(other)))
}

/// Selects one principal's ACLs from the sorted ACLs of a resource pattern.
pub fn of_principal<'a>(
    entries: &'a [Arc<AccessControlEntryRecord>],
    (kind, name): (&str, &str),
) -> &'a [Arc<AccessControlEntryRecord>] {
    let compare =
        |entry: &AccessControlEntryRecord| entry.principal.bytes().cmp(kind.bytes().chain(*b":").chain(name.bytes()));
    let from = entries.partition_point(|entry| compare(entry).is_lt());
    let rest = &entries[from..];
    &rest[..rest.partition_point(|entry| compare(entry).is_eq())]
}

/// The ACLs of every prefixed pattern that matches `name`. Other patterns are skipped without being scanned.
fn prefix_matches<'a>(
    patterns: &'a PersistentMap<Arc<str>, Entries>,
    name: &'a str,
) -> impl Iterator<Item = &'a Entries> + use<'a> {
    let mut length = 0;
    std::iter::from_fn(move || {
        while length <= name.len() {
            let (pattern, entries) = patterns.range_from(&name[..length]).next()?;
            let common = pattern.bytes().zip(name.bytes()).take_while(|(one, other)| one == other).count();
            if common < length {
                return None; // This pattern sorts after `name`, and so do all that follow.
            }
            // All further patterns sort after this one, so a prefix of `name` among them is longer than the common part.
            length = common + 1;
            while !name.is_char_boundary(length) && length < name.len() {
                length += 1;
            }
            if common == pattern.len() {
                return Some(entries);
            }
        }
        None
    })
}

impl DelegationTokens {
    pub fn iter(&self) -> impl Iterator<Item = &Arc<DelegationTokenRecord>> + use<'_> {
        self.0.iter().map(|(_, token)| token)
    }

    pub fn find(&self, id: &str) -> Option<&DelegationTokenRecord> {
        self.0.get(id).map(|token| &**token)
    }

    pub(crate) fn iter_from(&self, id: &str) -> impl Iterator<Item = &Arc<DelegationTokenRecord>> + use<'_> {
        self.0.range_from(id).map(|(_, token)| token)
    }

    pub(crate) fn insert(&mut self, token: DelegationTokenRecord) {
        self.0.insert(token.token_id.clone(), Arc::new(token));
    }

    pub(crate) fn remove(&mut self, id: &str) {
        self.0.remove(id);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn entry(id: u8, resource_type: i8, pattern_type: i8, resource_name: &str) -> AccessControlEntryRecord {
        AccessControlEntryRecord {
            id: Uuid([id; 16]),
            resource_type,
            pattern_type,
            resource_name: resource_name.to_owned(),
            principal: format!("User:{}", id % 3),
            host: "*".to_owned(),
            operation: 3,
            permission_type: 3,
            ..Default::default()
        }
    }

    fn covers(entry: &AccessControlEntryRecord, name: &str) -> bool {
        match PatternType::of(entry.pattern_type) {
            Some(PatternType::Literal) => entry.resource_name == name || entry.resource_name == "*",
            _ => name.starts_with(&entry.resource_name),
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(256))]

        #[test]
        fn those_that_cover_a_resource_are_found(
            steps in proptest::collection::vec((any::<u8>(), 2i8..4, 3i8..5, "[abä*]{1,4}", any::<bool>()), 1..80),
            names in proptest::collection::vec("[abäc*]{0,6}", 1..8),
        ) {
            let (mut acls, mut all) = (Acls::default(), BTreeMap::new());
            for (id, resource_type, pattern_type, name, is_removal) in steps {
                if is_removal {
                    prop_assert_eq!(acls.remove(Uuid([id; 16])), all.remove(&id).is_some());
                } else {
                    let entry = entry(id, resource_type, pattern_type, &name);
                    acls.insert(entry.clone());
                    all.insert(id, entry);
                }
            }
            prop_assert_eq!(acls.len(), all.len());
            for name in &names {
                let mut found: Vec<Uuid> =
                    acls.covering(ResourceType::Topic, name).flatten().map(|entry| entry.id).collect();
                found.sort();
                let is_wanted = |entry: &&AccessControlEntryRecord| entry.resource_type == 2 && covers(entry, name);
                let wanted: Vec<Uuid> = all.values().filter(is_wanted).map(|entry| entry.id).collect();
                prop_assert_eq!(found, wanted, "{}", name);
            }
            for entry in all.values() {
                let same = AccessControlEntryRecord { id: Uuid::ZERO, ..entry.clone() };
                let other = AccessControlEntryRecord { operation: 4, ..entry.clone() };
                prop_assert_eq!((acls.contains_equivalent(&same), acls.contains_equivalent(&other)), (true, false));
            }
            let of_one = |principal| {
                let patterns = acls.of_type(ResourceType::Group);
                patterns.map(|(_, _, entries)| of_principal(entries, ("User", principal)).len()).sum::<usize>()
            };
            let groups = all.values().filter(|entry| entry.resource_type == 3);
            prop_assert_eq!(of_one("1"), groups.filter(|entry| entry.principal == "User:1").count());
        }
    }
}
