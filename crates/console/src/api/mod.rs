//! All routes below `/api/v1`, in one module for each subject.
mod clients;
mod history;
mod overview;
mod transactions;

use crate::Routes;

pub fn routes() -> Routes {
    let mut api = Routes::default();
    clients::routes(&mut api);
    history::routes(&mut api);
    overview::routes(&mut api);
    transactions::routes(&mut api);
    api
}
