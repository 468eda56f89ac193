//! Parses `.properties` files as `java.util.Properties` does, and records each entry's line number. Unlike Java, it
//! recognises UTF-8, and UTF-16 with a byte order mark. Anything else is read as Latin-1.

/// One `key=value` entry, with the 1-based number of the line on which it starts.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Entry {
    pub name: String,
    pub value: String,
    pub line: usize,
}

/// The error for a malformed backslash escape, which Java rejects too.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct BadEscape {
    pub line: usize,
}

pub fn parse(bytes: &[u8]) -> Result<Vec<Entry>, BadEscape> {
    // Strips the UTF-8 byte order mark that Windows editors add.
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    let utf_16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units = bytes.as_chunks::<2>().0.iter().map(|pair| unit(*pair));
        char::decode_utf16(units).map(|letter| letter.unwrap_or(char::REPLACEMENT_CHARACTER)).collect()
    };
    let text = match (bytes, str::from_utf8(bytes)) {
        ([0xff, 0xfe, rest @ ..], _) => utf_16(rest, u16::from_le_bytes),
        ([0xfe, 0xff, rest @ ..], _) => utf_16(rest, u16::from_be_bytes),
        (_, Ok(text)) => text.to_owned(),
        (_, Err(_)) => bytes.iter().map(|byte| char::from(*byte)).collect(),
    };
    let mut entries = Vec::new();
    for (line, logical) in logical_lines(&text) {
        let (name, value) = split(&logical);
        let unescape = |text| unescape(text).ok_or(BadEscape { line });
        entries.push(Entry { name: unescape(name)?, value: unescape(value)?, line });
    }
    Ok(entries)
}

/// Whether a line of the text ends in a backslash that continues it on the next line.
pub fn has_continued_line(text: &str) -> bool {
    text.lines().rev().skip(1).any(is_continued)
}

/// Parses text as a single property value: continuation lines are joined, escapes are replaced, and other line breaks
/// are kept. Returns `None` for a malformed escape.
pub fn value(text: &str) -> Option<String> {
    let mut joined = String::new();
    for line in text.lines().map(|line| line.trim_start_matches(is_blank)) {
        match is_continued(line) {
            true => joined.push_str(&line[..line.len() - 1]),
            false => joined.extend([line, "\n"]),
        }
    }
    unescape(&joined)
}

fn is_continued(line: &str) -> bool {
    line.len() % 2 != line.trim_end_matches('\\').len() % 2
}

fn is_blank(letter: char) -> bool {
    matches!(letter, ' ' | '\t' | '\x0c')
}

/// Returns the numbered logical lines: blank lines and comments are dropped, and continuations are joined.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut lines = Vec::new();
    let mut natural = text.split('\n').enumerate();
    while let Some((index, line)) = natural.next() {
        let line = line.trim_start_matches(is_blank);
        if line.is_empty() || line.starts_with(['#', '!']) {
            continue; // A trailing backslash does not continue a comment line.
        }
        let mut logical = line.to_owned();
        while is_continued(&logical) {
            logical.pop();
            let Some((_, next)) = natural.next() else { break };
            logical.push_str(next.trim_start_matches(is_blank));
        }
        if !logical.is_empty() {
            lines.push((index + 1, logical));
        }
    }
    lines
}

/// Splits a line into key and value at the first unescaped `=`, `:` or whitespace.
fn split(line: &str) -> (&str, &str) {
    let mut escaped = false;
    let end = line.find(|letter: char| {
        let ends = !escaped && (is_blank(letter) || matches!(letter, '=' | ':'));
        escaped = !escaped && letter == '\\';
        ends
    });
    let (name, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start_matches(is_blank);
    let rest = rest.strip_prefix(['=', ':']).unwrap_or(rest);
    (name, rest.trim_start_matches(is_blank))
}

fn unescape(text: &str) -> Option<String> {
    // The text is collected as UTF-16 code units, as in Java, because a `\u` escape may be half of a surrogate pair.
    let mut units: Vec<u16> = Vec::with_capacity(text.len());
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        let meant = match letter {
            '\\' => match letters.next()? {
                'f' => '\x0c',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'u' => {
                    let digits: String = letters.by_ref().take(4).collect();
                    let four = digits.len() == 4 && digits.bytes().all(|digit| digit.is_ascii_hexdigit());
                    units.push(u16::from_str_radix(&digits, 16).ok().filter(|_| four)?);
                    continue;
                }
                other => other,
            },
            other => other,
        };
        units.extend_from_slice(meant.encode_utf16(&mut [0; 2]));
    }
    Some(String::from_utf16_lossy(&units))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected entries are what `java.util.Properties` of Java 17 makes of the same bytes.
    #[test]
    fn a_file_is_read_as_java_reads_it() {
        let file =
            b"# a comment \\\n! C:\\users is no escape here\n\na=1\nb : 2\nc 3\n  d\t=\t4  \ne\nf=\\\n   5,\\\n   6\n\
            g\\ h\\==\\tx\\u00e9\\uD83D\\uDE00\ni==j\nk=a\\\\\nl=\xc3\xa9\r\nm=7\rn=8\\";
        let entries: Vec<(usize, String, String)> =
            parse(file).unwrap().into_iter().map(|entry| (entry.line, entry.name, entry.value)).collect();
        let expected = [
            (4, "a", "1"),
            (5, "b", "2"),
            (6, "c", "3"),
            (7, "d", "4  "),
            (8, "e", ""),
            (9, "f", "5,6"),
            (12, "g h=", "\tx\u{e9}\u{1f600}"),
            (13, "i", "=j"),
            (14, "k", "a\\"),
            (15, "l", "\u{e9}"), // Java would read these UTF-8 bytes as two Latin-1 characters.
            (16, "m", "7"),
            (17, "n", "8"),
        ];
        assert_eq!(entries, expected.map(|(line, name, value)| (line, name.to_owned(), value.to_owned())));
    }

    #[test]
    fn latin_1_and_bad_escapes_are_told_apart() {
        assert_eq!(parse(b"a=\xe9").unwrap()[0].value, "\u{e9}");
        assert_eq!(parse(b"\n\na=\\u12"), Err(BadEscape { line: 3 }));
        assert_eq!(parse(b"a=\\u+123"), Err(BadEscape { line: 1 }));
        assert_eq!(parse(b"\xef\xbb\xbfa=1").unwrap()[0].name, "a");
        for utf_16 in [&b"\xff\xfea\0=\0\xe9\0\n\0"[..], b"\xfe\xff\0a\0=\0\xe9\0\n"] {
            assert_eq!((&*parse(utf_16).unwrap()[0].name, &*parse(utf_16).unwrap()[0].value), ("a", "\u{e9}"));
        }
    }
}
