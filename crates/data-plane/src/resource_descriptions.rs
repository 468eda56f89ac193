//! The subjects of an audited request, that is, descriptions of the resources that it changes. Their size is bounded.
use std::collections::BTreeSet;

use network::audit_events::truncated;
use protocol::{RequestFrame, View};

/// The maximum total size of the subjects that are listed for one request.
const BYTES_MAX: usize = 64 * 1024;

/// The subjects of one request, sorted and without duplicates. A final "and more" marks a truncated list.
#[derive(Debug, Default)]
pub struct Subjects(pub Vec<String>);

impl Subjects {
    /// Decodes a request body and lists its subjects. A body that cannot be decoded has none.
    pub fn of<'b, V: View<'b>>(frame: &RequestFrame<'b>, name: impl FnOnce(V) -> Self) -> Self {
        V::decode(frame.api_version, frame.body).map(name).unwrap_or_default()
    }

    pub fn one(subject: String) -> Self {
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
    use network::audit_events::TEXT_BYTES_MAX;

    use super::*;

    #[test]
    fn endless_subjects_are_truncated() {
        let Subjects(listed) = (0..).map(|number| format!("{number} {}", "ä".repeat(20_000))).collect();
        assert!(listed.concat().len() < BYTES_MAX + 2 * TEXT_BYTES_MAX);
        assert!(listed[0].ends_with("ä...") && listed.last().unwrap() == "and more");
    }
}
