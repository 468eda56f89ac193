//! A copy-on-write view of a group together with the records that an operation is going to write. Each record is
//! applied to the view at once, so that later parts of the operation see it.

use std::borrow::Cow;
use std::ops::Deref;

use crate::runtime::{StateMachine, Step};

use crate::group::GroupRecord;

/// The persistent state of a consumer, share or streams group, and the records that change it.
pub(crate) trait ModernGroup: Clone + Default {
    type Change;

    fn apply(&mut self, change: &Self::Change);

    fn record(group_id: &str, change: Self::Change) -> GroupRecord;
}

pub(crate) struct GroupDraft<'a, G: ModernGroup> {
    group_id: &'a str,
    group: Cow<'a, G>,
    changes: Vec<G::Change>,
}

impl<G: ModernGroup> Deref for GroupDraft<'_, G> {
    type Target = G;

    fn deref(&self) -> &G {
        &self.group
    }
}

impl<'a, G: ModernGroup> GroupDraft<'a, G> {
    /// Starts a draft of an existing group, or of a new group if `group` is `None`.
    pub fn of(group_id: &'a str, group: Option<&'a G>) -> GroupDraft<'a, G> {
        let group = group.map_or_else(|| Cow::Owned(G::default()), Cow::Borrowed);
        GroupDraft { group_id, group, changes: Vec::new() }
    }

    pub fn group_id(&self) -> &'a str {
        self.group_id
    }

    pub fn write(&mut self, change: G::Change) {
        self.group.to_mut().apply(&change);
        self.changes.push(change);
    }

    pub fn commit<M: StateMachine<Record = GroupRecord> + ?Sized>(self, step: &mut Step<M>) {
        for change in self.changes {
            step.record(G::record(self.group_id, change));
        }
    }
}
