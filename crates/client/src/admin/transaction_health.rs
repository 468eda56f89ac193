//! The part of a health check that finds hanging transactions. Their remedy aborts records, so a transaction is named
//! only if every coordinator has said that it will not end it.
use std::collections::BTreeSet;

use private_api::late_transactions::{
    FindCoordinatedTransactions, LateTransaction, ListLateTransactions, TRANSACTIONS_MAX,
};

use crate::{Error, Session, inspect};

/// Fails if a broker does not respond, or does not know the queries.
pub(super) async fn hanging(session: &Session) -> Result<Vec<LateTransaction>, Error> {
    let mut found = Vec::new();
    for chunk in late(session).await?.chunks(TRANSACTIONS_MAX) {
        found.extend(without_coordinator(session, chunk.to_vec()).await?);
    }

    // A transaction that ended between the two queries is unknown to its coordinator too, but is no longer open.
    if !found.is_empty() {
        let still_open = late(session).await?;
        found.retain(|it| still_open.contains(it));
    }
    Ok(found)
}

async fn late(session: &Session) -> Result<Vec<LateTransaction>, Error> {
    let mut all = Vec::new();
    for response in inspect::ask_all(session, &ListLateTransactions {}).await?.into_values() {
        all.extend(response?);
    }
    Ok(all)
}

async fn without_coordinator(session: &Session, mut late: Vec<LateTransaction>) -> Result<Vec<LateTransaction>, Error> {
    let query = FindCoordinatedTransactions { transactions: late.clone() };
    let mut asked = BTreeSet::new();
    let mut coordinator_count = 0;
    for response in inspect::ask_all(session, &query).await?.into_values() {
        let response = response?;
        late.retain(|it| !response.in_progress.contains(it));
        asked.extend(response.coordinators);
        coordinator_count = response.coordinator_count.max(coordinator_count);
    }
    Ok(if asked.len() < coordinator_count { Vec::new() } else { late })
}
