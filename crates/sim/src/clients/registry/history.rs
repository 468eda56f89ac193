//! What the clients of the schema registry have seen, and the rules that it must keep. Time is a counter that each
//! request and each response advances.
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::ops::Range;

use env::sim::SeededRng;

use super::RegistryCounts;
use crate::operator::Failure;

pub const READS: &str = "reads";
pub const ROUNDS: &str = "rounds with a registration";

#[derive(Default)]
pub struct History {
    now: u64,
    pub schemas: u64,
    /// For each context and id, the schemas that it has stood for, each with the moment of the first such response.
    ids: BTreeMap<(&'static str, i64), BTreeMap<u64, u64>>,
    entries: Vec<Entry>,
    deletions: Vec<Deletion>,
    pub reads: Vec<Read>,
    pub counts: RegistryCounts,
}

/// A live version that a broker has acknowledged or served. Either promises that it is committed.
#[derive(Clone, Debug)]
pub struct Entry {
    pub subject: &'static str,
    pub version: i64,
    pub id: i64,
    pub schema: u64,
    pub during: Range<u64>,
    /// Whether this is the schema's first registration. Only then does a disk that has the schema have this version.
    pub is_first: bool,
}

/// A request that deletes a version, or without one the subject. It has no end while its outcome is unknown.
struct Deletion {
    subject: &'static str,
    version: Option<i64>,
    during: Range<u64>,
}

pub struct Read {
    pub broker: SocketAddr,
    pub subject: &'static str,
    pub found: Found,
    pub during: Range<u64>,
}

#[derive(Debug)]
pub enum Found {
    Latest(i64),
    /// A 404 for this id in the subject's context.
    NoId(i64),
    /// A 404 for the subject counts as an empty list.
    Versions(Vec<i64>),
}

/// What an outage may have destroyed, after which too few nodes had their own disks.
pub struct Loss {
    /// For each schema that was sent before the nodes came back, the brokers that have brought it back in time.
    pub holders: Vec<Vec<i32>>,
    /// From this moment on, all controllers that stored the reservation of an id may have gone back, unnoticed.
    pub reservations_since: Option<u64>,
}

/// The subject's prefix, which is empty in the default context.
pub fn context_of(subject: &str) -> &str {
    subject.rfind(':').map_or("", |last| &subject[..=last])
}

impl History {
    pub fn tick(&mut self) -> u64 {
        self.now += 1;
        self.now
    }

    pub fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    pub fn new_schema(&mut self) -> u64 {
        self.schemas += 1;
        self.schemas - 1
    }

    pub fn any_entry(&self, chance: &mut SeededRng) -> Option<Entry> {
        (!self.entries.is_empty()).then(|| chance.pick(&self.entries).clone())
    }

    pub fn add_id(&mut self, subject: &'static str, id: i64, schema: u64) {
        self.ids.entry((context_of(subject), id)).or_default().entry(schema).or_insert(self.now);
    }

    pub fn add_entry(&mut self, entry: Entry) {
        self.add_id(entry.subject, entry.id, entry.schema);
        self.entries.push(entry);
    }

    pub fn begin_deletion(&mut self, subject: &'static str, version: Option<i64>) -> usize {
        let during = self.tick()..u64::MAX;
        self.deletions.push(Deletion { subject, version, during });
        self.deletions.len() - 1
    }

    pub fn end_deletion(&mut self, deletion: usize) {
        self.deletions[deletion].during.end = self.tick();
    }

    /// The earliest moment at which the entry may have been deleted.
    fn lasts_until(&self, entry: &Entry) -> u64 {
        let may_hit = |it: &&Deletion| {
            it.during.end > entry.during.start
                && it.version.is_none_or(|version| version == entry.version)
                && it.subject == entry.subject
        };
        self.deletions.iter().find(may_hit).map_or(u64::MAX, |deletion| deletion.during.start)
    }

    pub fn verify(&mut self, loss: Option<&Loss>) -> Result<(), Failure> {
        if let Some(Loss { holders, reservations_since: Some(since) }) = loss {
            self.count("checks with reservations that may be lost");
            for schemas in self.ids.values_mut() {
                schemas.retain(|schema, seen| *seen < *since || *schema >= holders.len() as u64);
            }
        }
        if let Some((id, schemas)) = self.ids.iter().find(|(_, schemas)| schemas.len() > 1) {
            return Err(Failure::new("an id stands for two schemas", format!("{id:?} has {schemas:?}")));
        }
        let may_be_lost = |entry: &Entry| {
            loss.is_some_and(|it| !entry.is_first || it.holders.get(entry.schema as usize).is_some_and(Vec::is_empty))
        };
        let mut kept: Vec<(&Entry, u64)> =
            self.entries.iter().filter(|entry| !may_be_lost(entry)).map(|it| (it, self.lasts_until(it))).collect();
        kept.sort_by_key(|(entry, _)| (entry.subject, entry.version));
        for version in
            kept.chunk_by(|(one, _), (other, _)| (one.subject, one.version) == (other.subject, other.version))
        {
            for (index, (one, until)) in version.iter().enumerate() {
                let conflicts = |(other, other_until): &&(&Entry, u64)| {
                    (one.id, one.schema) != (other.id, other.schema)
                        && other.during.end < *until
                        && one.during.end < *other_until
                };
                if let Some((other, _)) = version[..index].iter().find(conflicts) {
                    return Err(Failure::new("a version stands for two schemas", format!("{other:?} and {one:?}")));
                }
            }
        }
        for read in &self.reads {
            let is_due = |entry: &Entry, until: u64| entry.during.end < read.during.start && read.during.end < until;
            if let Some((entry, _)) = kept.iter().find(|(entry, until)| is_due(entry, *until) && read.misses(entry)) {
                let Read { broker, found, during, .. } = read;
                let details = format!("{broker} responds with {found:?} during {during:?}, after {entry:?}");
                return Err(Failure::new("a read misses a registration", details));
            }
        }
        Ok(())
    }

    /// Keeps the versions that were served after this moment, which must survive from now on, and forgets all others.
    pub fn settle(&mut self, since: u64) -> Result<(), Failure> {
        // A later schema may have got both the version and the id of a lost one, if its reservation is lost too.
        let key = |entry: &Entry| (entry.subject, entry.version, entry.id, entry.schema);
        let served: BTreeSet<_> = self.entries.iter().filter(|entry| entry.during.start > since).map(key).collect();
        let is_lost = |it: &&Entry| it.is_first && !served.contains(&key(it)) && self.lasts_until(it) == u64::MAX;
        (0..self.entries.iter().filter(is_lost).count()).for_each(|_| self.count("registrations excused as lost"));
        self.entries.retain(|entry| entry.during.start > since || entry.is_first && served.contains(&key(entry)));
        self.reads.clear();
        match [READS, ROUNDS].into_iter().find(|what| !self.counts.contains_key(what)) {
            Some(what) => Err(Failure::new("the registry was not tested", format!("there were no {what}"))),
            None => Ok(()),
        }
    }
}

impl Read {
    fn misses(&self, entry: &Entry) -> bool {
        match &self.found {
            Found::Latest(version) => entry.subject == self.subject && *version < entry.version,
            Found::NoId(id) => *id == entry.id && context_of(entry.subject) == context_of(self.subject),
            Found::Versions(versions) => entry.subject == self.subject && !versions.contains(&entry.version),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn register(history: &mut History, version: i64, id: i64) {
        let (schema, during) = (history.new_schema(), history.tick()..history.tick());
        history.add_entry(Entry { subject: "s", version, id, schema, during, is_first: true });
    }

    fn verdict(history: &mut History, loss: Option<Loss>) -> Result<(), &'static str> {
        history.verify(loss.as_ref()).map_err(|failure| failure.kind)
    }

    #[test]
    fn a_deletion_or_a_loss_frees_a_version_but_only_lost_reservations_free_an_id() {
        let check = |id, is_deleted: bool, loss| {
            let mut history = History::default();
            register(&mut history, 1, 1);
            if is_deleted {
                history.begin_deletion("s", Some(1));
            }
            register(&mut history, 1, id);
            verdict(&mut history, loss)
        };
        let loss = |holders, reservations_since| Some(Loss { holders: vec![holders], reservations_since });
        assert_eq!(check(2, false, None), Err("a version stands for two schemas"));
        assert_eq!(check(2, false, loss(vec![1], None)), Err("a version stands for two schemas"));
        assert_eq!(check(2, true, None).and(check(2, false, loss(vec![], None))), Ok(()));
        assert_eq!(check(1, true, loss(vec![], None)), Err("an id stands for two schemas"));
        assert_eq!(check(1, true, loss(vec![], Some(3))), Err("an id stands for two schemas"));
        assert_eq!(check(1, true, loss(vec![], Some(0))), Ok(()));
    }

    #[test]
    fn only_a_read_that_begins_after_the_acknowledgement_must_see_it() {
        for found in [Found::Latest(1), Found::NoId(7), Found::Versions(vec![1, 3])] {
            let mut history = History::default();
            let earlier = history.begin_deletion("s", Some(2));
            history.end_deletion(earlier);
            register(&mut history, 2, 7);
            history.reads.push(Read { broker: ([0; 4], 0).into(), subject: "s", found, during: 3..6 });
            assert_eq!(verdict(&mut history, None), Ok(()));
            history.reads[0].during.start = 5;
            assert_eq!(verdict(&mut history, None), Err("a read misses a registration"));
        }
    }

    #[test]
    fn a_run_without_registrations_fails() {
        assert!(History::default().settle(0).is_err());
    }
}
