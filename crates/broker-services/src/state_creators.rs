//! Finds the client that creates most of one kind of state, in constant memory, and remembers the last refusal.
use std::time::Duration;

use env::Instant;
use env::sync::Mutex;

const CLIENTS_MAX: usize = 16;
const CLIENT_ID_BYTES_MAX: usize = 80;
/// A refusal is reported for this long. Clients that are still refused retry far more often.
const REFUSAL_SHOWN: Duration = Duration::from_secs(60);
/// A client is named only if the counts explain one in this many parts of the state. The rest was loaded at a start or a
/// failover, or was replicated from other leaders.
const EXPLAINED_PARTS: usize = 16;

#[derive(Default)]
pub struct StateCreators(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    creators: Vec<Creator>,
    added_bytes: usize,
    refused_at: Option<Instant>,
}

/// The clients of one host whose ids begin alike. Libraries number their instances, as in `producer-17`.
struct Creator {
    first_client_id: String,
    host: String,
    weight: usize,
}

impl StateCreators {
    /// Counts state that a client has added.
    pub fn note_added(&self, client_id: &str, host: &str, size_bytes: usize) {
        let client_id = &client_id[..client_id.floor_char_boundary(CLIENT_ID_BYTES_MAX)];
        let mut counts = self.0.lock();
        counts.added_bytes += size_bytes;

        let creators = &mut counts.creators;
        let is_same = |it: &&mut Creator| it.host == host && stem(&it.first_client_id) == stem(client_id);
        if let Some(creator) = creators.iter_mut().find(is_same) {
            creator.weight += size_bytes;
            return;
        }

        // All lose the weight of the lightest, so whoever has more than a sixteenth of the total stays (Misra-Gries).
        creators.push(Creator { first_client_id: client_id.to_owned(), host: host.to_owned(), weight: size_bytes });
        if creators.len() > CLIENTS_MAX {
            let lightest = creators.iter().map(|creator| creator.weight).min().unwrap_or(0);
            creators.iter_mut().for_each(|creator| creator.weight -= lightest);
            creators.retain(|creator| creator.weight > 0);
        }
    }

    pub fn note_refused(&self, now: Instant) {
        self.0.lock().refused_at = Some(now);
    }

    /// Forgets the counts, because the state that they describe is gone.
    pub(crate) fn clear(&self) {
        let mut counts = self.0.lock();
        counts.creators.clear();
        counts.added_bytes = 0;
    }

    pub(crate) fn has_refused(&self, now: Instant) -> bool {
        self.0.lock().refused_at.is_some_and(|at| now < at + REFUSAL_SHOWN)
    }

    /// Names the client that has added most of `used_bytes`. The client chooses its id, so only harmless characters of it
    /// are shown.
    pub(crate) fn heaviest(&self, used_bytes: usize) -> Option<String> {
        let counts = self.0.lock();
        if counts.added_bytes < used_bytes / EXPLAINED_PARTS {
            return None;
        }

        let creator = counts.creators.iter().max_by_key(|creator| creator.weight)?;
        let is_unsafe = |character: char| !character.is_ascii_alphanumeric() && !"-_.#@".contains(character);
        Some(format!("\"{}\" at {}", creator.first_client_id.replace(is_unsafe, "?"), creator.host))
    }
}

fn stem(client_id: &str) -> &str {
    client_id.split(|character: char| character.is_ascii_digit()).next().unwrap_or_default()
}
