//! The routes of the screen Access: SCRAM users, ACLs, quotas, and the authorizer's decisions.
mod acls;
mod decisions;
mod own_permissions;
mod quotas;
mod users;

use crate::Routes;

pub fn routes(api: &mut Routes) {
    api.list("/users", "List the SCRAM users", users::list);
    api.write("/users/create", "Create a SCRAM user", users::create);
    api.write("/users/set", "Change the password of a SCRAM user, who is created if necessary", users::set);
    api.write("/users/delete", "Delete a SCRAM user", users::delete);
    api.list("/acls", "List the ACLs", acls::list);
    api.write("/acls/create", "Add ACLs", acls::create);
    api.write("/acls/delete", "Remove ACLs", acls::delete);
    api.list("/quotas", "List the client quotas", quotas::list);
    api.write("/quotas/set", "Set limits of a quota", quotas::set);
    api.write("/quotas/delete", "Remove limits of a quota", quotas::delete);
    api.read("/access/check", "Ask the authorizer what a principal may do with a resource, and why", decisions::check);
    api.read("/access/own", "List the operations that the caller lacks on a resource", own_permissions::describe);
    api.list("/access/denials", "List the requests that the brokers have denied lately", decisions::denials);
}
