//! Finds a field in JSON text without building a tree. It skips what is not on the path by counting brackets, so its
//! stack is only as deep as the path, however deep the JSON is. It does not validate the JSON.
use std::borrow::Cow;

#[derive(Debug, Eq, PartialEq)]
pub enum Step {
    /// Any element of an array.
    Any,
    Index(usize),
    /// The first member of an object that has this name.
    Name(String),
}

/// Whether `test` accepts the JSON text of a value at `path`.
pub fn any_value(json: &[u8], path: &[Step], test: &impl Fn(&[u8]) -> bool) -> bool {
    find(json, path, test).is_some()
}

fn find(json: &[u8], path: &[Step], test: &impl Fn(&[u8]) -> bool) -> Option<()> {
    let json = json.trim_ascii_start();
    match path {
        [] => test(split_value(json)?.0).then_some(()),
        [Step::Name(name), path @ ..] => find(member(json, name.as_bytes())?, path, test),
        [step, path @ ..] => {
            let mut rest = after(json, b'[').filter(|rest| !rest.starts_with(b"]"))?;
            for index in 0.. {
                match step {
                    Step::Index(wanted) if *wanted == index => return find(rest, path, test),
                    Step::Any if find(rest, path, test).is_some() => break,
                    _ => rest = after(split_value(rest)?.1, b',')?,
                }
            }
            Some(())
        }
    }
}

/// Returns the text from the value of this member on.
fn member<'a>(object: &'a [u8], name: &[u8]) -> Option<&'a [u8]> {
    let mut rest = after(object, b'{')?;
    loop {
        let (quoted, is_escaped, behind) = split_string(rest)?;
        let value = after(behind, b':')?;
        if if is_escaped { *unquoted(quoted)? == *name } else { quoted[1..quoted.len() - 1] == *name } {
            return Some(value);
        }
        rest = after(split_value(value)?.1, b',')?;
    }
}

/// Returns the content of a JSON string with its escapes resolved, or `None` if `value` is no string.
pub fn unquoted(value: &[u8]) -> Option<Cow<'_, [u8]>> {
    match value {
        [b'"', content @ .., b'"'] if !content.contains(&b'\\') => Some(Cow::Borrowed(content)),
        [b'"', ..] => serde_json::from_slice::<String>(value).ok().map(|text| Cow::Owned(text.into_bytes())),
        _ => None,
    }
}

/// Skips `punctuation` and the white space around it.
#[inline]
fn after(text: &[u8], punctuation: u8) -> Option<&[u8]> {
    let (first, rest) = text.trim_ascii_start().split_first()?;
    (*first == punctuation).then(|| rest.trim_ascii_start())
}

/// Splits off the string at the start of `text`, with its quotes, and says whether it has escapes.
#[inline]
pub fn split_string(text: &[u8]) -> Option<(&[u8], bool, &[u8])> {
    if text.first() != Some(&b'"') {
        return None;
    }
    let (mut at, mut is_escaped) = (1, false);
    loop {
        at += quote_or_backslash(text.get(at..)?)?;
        if text[at] == b'"' {
            return Some((&text[..=at], is_escaped, &text[at + 1..]));
        }
        (at, is_escaped) = (at + 2, true);
    }
}

/// Most strings are so short that a loop ends before `memchr` has begun.
#[inline]
fn quote_or_backslash(text: &[u8]) -> Option<usize> {
    let (head, tail) = text.split_at(text.len().min(24));
    let in_head = head.iter().position(|byte| matches!(byte, b'"' | b'\\'));
    in_head.or_else(|| Some(head.len() + memchr::memchr2(b'"', b'\\', tail)?))
}

/// Splits off the value at the start of `text`.
#[inline]
fn split_value(text: &[u8]) -> Option<(&[u8], &[u8])> {
    let length = match text.first()? {
        b'"' => split_string(text)?.0.len(),
        b'{' | b'[' => nested_length(text)?,
        _ => text.iter().take_while(|byte| !matches!(byte, b',' | b'}' | b']' | ..=b' ')).count(),
    };
    Some(text.split_at(length))
}

fn nested_length(text: &[u8]) -> Option<usize> {
    let (mut at, mut depth) = (0, 0usize);
    loop {
        match text.get(at)? {
            b'"' => at += split_string(&text[at..])?.0.len() - 1,
            b'{' | b'[' => depth += 1,
            b'}' | b']' if depth == 1 => return Some(at + 1),
            b'}' | b']' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
}
