//! Quotes the words of commands that are shown to users, who may paste them into a shell.
use std::fmt::Write;

/// Quotes `word` if a shell would misread it. Control and direction characters become escapes, so that the command
/// does what it appears to do.
pub fn quoted(word: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-/:@%+=,".contains(letter);
    if !word.is_empty() && word.chars().all(is_plain) {
        return word.to_owned();
    }
    if !word.chars().any(is_invisible) {
        return format!("'{}'", word.replace('\'', r"'\''"));
    }
    let mut text = "$'".to_owned();
    for letter in word.chars() {
        match letter {
            '\'' | '\\' => text.extend(['\\', letter]),
            _ if is_invisible(letter) => letter.encode_utf8(&mut [0; 4]).bytes().for_each(|byte| {
                let _ = write!(text, "\\x{byte:02x}");
            }),
            _ => text.push(letter),
        }
    }
    text + "'"
}

/// Whether this character changes how a terminal or a page shows the text around it.
pub fn is_invisible(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_a_shell_would_misread_is_quoted() {
        assert_eq!(quoted("./a.b-c_1"), "./a.b-c_1");
        assert_eq!(quoted("it's $HOME"), r"'it'\''s $HOME'");
        assert_eq!(quoted(""), "''");
        assert_eq!(quoted("it's\n\u{202e}ü"), r"$'it\'s\x0a\xe2\x80\xaeü'");
    }
}
