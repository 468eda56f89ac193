//! The members of a group, indexed by member id and by instance id, and the lookup of a heartbeat's sender.

use std::ops::Deref;
use std::sync::Arc;

use metadata::PersistentMap;

use super::HeartbeatError;

pub(crate) trait ModernMember: Clone + Default {
    fn instance_id(&self) -> Option<&str>;

    /// Whether a new process with the same instance id may replace this member.
    fn is_replaceable(&self) -> bool;
}

/// The members of a group. Cloning must be cheap, because every heartbeat that changes the group clones it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Members<M> {
    members: PersistentMap<Arc<str>, Arc<M>>,
    /// Maps the instance id of each static member to its id in `members`.
    static_members: PersistentMap<Box<str>, Arc<str>>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum HeartbeatSender {
    Member,
    New,
    /// A static member that replaces its previous incarnation, which had this member id.
    Returning(Arc<str>),
}

impl<M> Default for Members<M> {
    fn default() -> Self {
        Members { members: PersistentMap::default(), static_members: PersistentMap::default() }
    }
}

impl<M> Deref for Members<M> {
    type Target = PersistentMap<Arc<str>, Arc<M>>;

    fn deref(&self) -> &Self::Target {
        &self.members
    }
}

impl<M: ModernMember> Members<M> {
    /// Changes a member, creating it if it does not exist.
    pub fn change(&mut self, member_id: &str, change: impl FnOnce(&mut M)) {
        let id = self.id_of(member_id);
        if !self.members.contains_key(&*id) {
            self.members.insert(id.clone(), Arc::default());
        }
        let member = Arc::make_mut(self.members.get_mut(&*id).expect("the member exists by now"));
        let before: Option<Box<str>> = member.instance_id().map(Box::from);
        change(member);
        let instance_id = member.instance_id();
        if let Some(before) = before.filter(|before| Some(&**before) != instance_id) {
            forget_instance(&mut self.static_members, &before, member_id);
        }
        if let Some(instance_id) = instance_id
            && self.static_members.get(instance_id) != Some(&id)
        {
            self.static_members.insert(instance_id.into(), id);
        }
    }

    pub fn remove(&mut self, member_id: &str) {
        let removed = self.members.remove(member_id);
        if let Some(instance_id) = removed.as_ref().and_then(|member| member.instance_id()) {
            forget_instance(&mut self.static_members, instance_id, member_id);
        }
    }

    /// Returns the stored `Arc` of a member id, so that several maps share one allocation.
    pub fn id_of(&self, member_id: &str) -> Arc<str> {
        let known = self.members.get_key_value(member_id).map(|(id, _)| id.clone());
        known.unwrap_or_else(|| Arc::from(member_id))
    }

    pub fn static_member(&self, instance_id: &str) -> Option<&Arc<str>> {
        self.static_members.get(instance_id)
    }

    /// Finds the member that sent a heartbeat. The caller validates the member epoch.
    pub fn sender(
        &self,
        member_id: &str,
        instance_id: Option<&str>,
        joins: bool,
    ) -> Result<HeartbeatSender, HeartbeatError> {
        let known = instance_id.and_then(|instance_id| self.static_member(instance_id));
        match known {
            None if instance_id.is_none() && self.members.contains_key(member_id) => Ok(HeartbeatSender::Member),
            None if joins => Ok(HeartbeatSender::New),
            None if instance_id.is_some() => Err(HeartbeatError::UnknownInstance),
            None => Err(HeartbeatError::UnknownMember),
            Some(id) if joins && self.members[id].is_replaceable() => Ok(HeartbeatSender::Returning(id.clone())),
            Some(id) if joins => Err(HeartbeatError::UnreleasedInstance(id.clone())),
            Some(id) if **id != *member_id => Err(HeartbeatError::FencedInstance(id.clone())),
            Some(_) => Ok(HeartbeatSender::Member),
        }
    }

    /// Whether this member would make the group larger. A returning static member does not, even with a new member id.
    pub fn is_new_member(&self, member_id: &str, instance_id: Option<&str>) -> bool {
        let is_static = instance_id.is_some_and(|instance_id| self.static_members.contains_key(instance_id));
        !is_static && !self.members.contains_key(member_id)
    }

    /// Finds a leaving member. The instance id, if given, must belong to that member.
    pub fn leaving(&self, member_id: &str, instance_id: Option<&str>) -> Result<(&Arc<str>, &Arc<M>), HeartbeatError> {
        if let Some(instance_id) = instance_id {
            let known = self.static_member(instance_id).ok_or(HeartbeatError::UnknownInstance)?;
            if **known != *member_id {
                return Err(HeartbeatError::FencedInstance(known.clone()));
            }
        }
        self.members.get_key_value(member_id).ok_or(HeartbeatError::UnknownMember)
    }
}

/// Removes the mapping of an instance id, unless it already points to another member.
fn forget_instance(static_members: &mut PersistentMap<Box<str>, Arc<str>>, instance_id: &str, member_id: &str) {
    if static_members.get(instance_id).is_some_and(|known| **known == *member_id) {
        static_members.remove(instance_id);
    }
}
