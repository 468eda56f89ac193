//! What one request changes, in words for the audit log, within a bound that no request can exceed.
use std::collections::BTreeSet;

use network::audit::truncated;
use protocol::View;

/// The subjects of one request are listed until they have this size.
const BYTES_MAX: usize = 64 * 1024;

/// Sorted and without repetitions. If some are left out, the last one says so.
#[derive(Debug, Default)]
pub struct Subjects(pub Vec<String>);

impl Subjects {
    /// A body that cannot be decoded has no subjects.
    pub(super) fn read<'b, V: View<'b>>(version: i16, body: &'b [u8], name: impl FnOnce(V) -> Self) -> Self {
        V::decode(version, body).map(name).unwrap_or_default()
    }

    pub(super) fn one(subject: String) -> Self {
        Self(vec![truncated(&subject)])
    }
}

impl FromIterator<String> for Subjects {
    fn from_iter<I: IntoIterator<Item = String>>(all: I) -> Self {
        let (mut listed, mut bytes) = (BTreeSet::new(), 0);
        for subject in all {
            if bytes >= BYTES_MAX {
                return Self(listed.into_iter().chain(["and more".to_owned()]).collect());
            }
            let subject = truncated(&subject);
            bytes += subject.len();
            listed.insert(subject);
        }
        Self(listed.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use network::audit::TEXT_BYTES_MAX;

    use super::*;

    #[test]
    fn endless_subjects_are_truncated() {
        let Subjects(listed) = (0..).map(|number| format!("{number} {}", "ä".repeat(20_000))).collect();
        assert!(listed.concat().len() < BYTES_MAX + 2 * TEXT_BYTES_MAX);
        assert!(listed[0].ends_with("ä...") && listed.last().unwrap() == "and more");
    }
}
