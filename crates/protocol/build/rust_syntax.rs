//! Helpers that generate Rust identifiers and version conditions.

use crate::schema::Versions;

/// Converts a field name such as `ClusterId` to `cluster_id`. Rust keywords become raw identifiers.
pub fn field_name(name: &str) -> String {
    let snake = snake_case(name);
    match snake.as_str() {
        "type" | "match" | "as" | "in" | "ref" | "move" | "use" | "loop" | "final" | "virtual" => format!("r#{snake}"),
        _ => snake,
    }
}

pub fn snake_case(name: &str) -> String {
    let name = name.replace("KRaft", "Kraft");
    let letters: Vec<char> = name.chars().collect();
    let mut out = String::new();
    for (index, &letter) in letters.iter().enumerate() {
        let begins_word = letter.is_uppercase()
            && index > 0
            && (!letters[index - 1].is_uppercase() || letters.get(index + 1).is_some_and(|next| next.is_lowercase()));
        if begins_word {
            out.push('_');
        }
        out.extend(letter.to_lowercase());
    }
    out
}

/// Converts a name such as `UNKNOWN_TOPIC_ID` to `UnknownTopicId`.
pub fn camel_case(name: &str) -> String {
    let word = |word: &str| word[..1].to_owned() + &word[1..].to_lowercase();
    name.split('_').map(word).collect()
}

/// A condition on the message version in generated code.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VersionCondition {
    Always,
    Never,
    If(String),
}

/// Builds the condition that the variable `version` lies in `versions`, given that it is known to lie in `among`.
pub fn when(versions: Versions, among: Versions, version: &str) -> VersionCondition {
    let inside = versions.and(among);
    if inside.is_empty() {
        VersionCondition::Never
    } else if inside == among {
        VersionCondition::Always
    } else if inside.high == among.high {
        VersionCondition::If(format!("{version} >= {}", inside.low))
    } else if inside.low == among.low {
        VersionCondition::If(format!("{version} <= {}", inside.high))
    } else if inside.low == inside.high {
        VersionCondition::If(format!("{version} == {}", inside.low))
    } else {
        VersionCondition::If(format!("({}..={}).contains(&{version})", inside.low, inside.high))
    }
}

impl VersionCondition {
    /// Generates an expression that yields `then` if the condition holds, and `otherwise` if not.
    pub fn choose(&self, then: &str, otherwise: &str) -> String {
        match self {
            Self::Always => then.to_owned(),
            Self::Never => otherwise.to_owned(),
            Self::If(_) if then == otherwise => then.to_owned(),
            Self::If(condition) => format!("if {condition} {{ {then} }} else {{ {otherwise} }}"),
        }
    }

    /// Generates a statement that runs `then` if the condition holds, and `otherwise` if not. Either may be empty.
    pub fn perform(&self, then: &str, otherwise: &str) -> String {
        match self {
            Self::Always => then.to_owned(),
            Self::Never => otherwise.to_owned(),
            Self::If(condition) if otherwise.is_empty() => format!("if {condition} {{ {then} }}\n"),
            Self::If(condition) if then.is_empty() => format!("if !({condition}) {{ {otherwise} }}\n"),
            Self::If(condition) => format!("if {condition} {{ {then} }} else {{ {otherwise} }}\n"),
        }
    }
}
