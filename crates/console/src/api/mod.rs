//! All routes below `/api/v1`, in one module for each subject.
mod access;
mod brokers;
mod checklist;
mod clients;
mod configs;
mod groups;
mod history;
mod links;
mod overview;
mod records;
mod restorable;
mod schemas;
mod tables;
mod takeover;
mod tier;
mod topics;
mod transactions;
mod unprotected;

use crate::Routes;

pub fn routes() -> Routes {
    let mut api = Routes::default();
    access::routes(&mut api);
    brokers::routes(&mut api);
    checklist::routes(&mut api);
    clients::routes(&mut api);
    groups::routes(&mut api);
    history::routes(&mut api);
    links::routes(&mut api);
    overview::routes(&mut api);
    schemas::routes(&mut api);
    tables::routes(&mut api);
    takeover::routes(&mut api);
    tier::routes(&mut api);
    topics::routes(&mut api);
    transactions::routes(&mut api);
    records::routes(&mut api);
    api
}
