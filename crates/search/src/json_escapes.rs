//! The other spellings that a text has inside a JSON string. Python's `json.dumps` escapes all that is not ASCII, PHP
//! escapes slashes, and Go, Gson and .NET escape what means something in HTML.
use std::collections::BTreeSet;

/// Returns a pattern for all spellings of `text`, or `None` if no usual encoder escapes any of its characters.
pub fn pattern(text: &str, ignore_case: bool) -> Option<String> {
    let spellings = |letter: char| {
        let plain = regex_syntax::escape(&letter.to_string());
        if !may_be_escaped(letter) {
            return plain;
        }
        let other_cases = [letter.to_lowercase().to_string(), letter.to_uppercase().to_string()];
        let mut cases = BTreeSet::from([letter.to_string()]);
        cases.extend(other_cases.into_iter().filter(|case| ignore_case && case.chars().count() == 1));
        let escape = |case: &String| case.encode_utf16().map(|unit| format!(r"\\u(?i:{unit:04x})")).collect::<Vec<_>>();
        let mut choices = vec![plain];
        choices.extend(cases.iter().map(|case| escape(case).concat()));
        choices.extend(short_escape(letter).map(regex_syntax::escape));
        format!("(?:{})", choices.join("|"))
    };
    text.contains(may_be_escaped).then(|| text.chars().map(spellings).collect())
}

fn may_be_escaped(letter: char) -> bool {
    !letter.is_ascii() || letter.is_ascii_control() || "\"\\/<>&'=+`".contains(letter)
}

fn short_escape(letter: char) -> Option<&'static str> {
    match letter {
        '"' => Some("\\\""),
        '/' => Some(r"\/"),
        '\\' => Some(r"\\"),
        '\n' => Some(r"\n"),
        '\r' => Some(r"\r"),
        '\t' => Some(r"\t"),
        _ => None,
    }
}
