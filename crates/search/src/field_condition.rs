//! A condition on a field of a JSON value, such as `order.items[*].price >= 10`: its syntax, its meaning, and the bytes
//! that each record that meets it must contain.
use std::cmp::Ordering;

use memchr::memmem::Finder;

use crate::decimal::{Decimal, OwnedDecimal};
use crate::json_path::{self, Step, split_string, unquoted};

/// The most names and indexes in a path.
const STEPS_MAX: usize = 32;
/// Fewer digits occur in most records, so looking for them would only cost time.
const TELLING_DIGITS_MIN: usize = 5;
/// This many digits seldom occur by chance.
const LAST_DIGITS: usize = 5;

/// An operator comes before those that it begins with.
const OPERATORS: [(&str, &[Ordering]); 8] = [
    ("==", &[Ordering::Equal]),
    ("=", &[Ordering::Equal]),
    ("!=", &[Ordering::Less, Ordering::Greater]),
    ("<=", &[Ordering::Less, Ordering::Equal]),
    ("<", &[Ordering::Less]),
    (">=", &[Ordering::Greater, Ordering::Equal]),
    (">", &[Ordering::Greater]),
    ("~", &[]),
];

/// Alternatives with `||` between them, each of which has conditions with `&&` between them.
pub struct FieldExpression(Vec<Vec<FieldCondition>>);

pub struct FieldCondition {
    path: Vec<Step>,
    test: Test,
}

enum Test {
    Contains(String, Box<Finder<'static>>),
    Equals(Operand),
    Exists,
    NotEquals(Operand),
    /// The field compares with the operand in one of these ways.
    Orders(Operand, &'static [Ordering]),
}

enum Operand {
    /// `true`, `false` or `null`.
    Keyword(String),
    Number(String, OwnedDecimal),
    Text(String),
}

impl FieldExpression {
    /// The error says what is wrong.
    pub fn parse(mut text: &str) -> Result<FieldExpression, String> {
        let (mut alternatives, mut conditions) = (Vec::new(), Vec::new());
        loop {
            let path = take_path(&mut text)?;
            conditions.push(FieldCondition { path, test: take_test(&mut text)? });
            text = text.trim();
            if !text.starts_with("&&") {
                alternatives.push(std::mem::take(&mut conditions));
            }
            match text.strip_prefix("&&").or_else(|| text.strip_prefix("||")) {
                Some(rest) => text = rest,
                None if text.is_empty() => return Ok(FieldExpression(alternatives)),
                None => return Err(format!("an operator, && or || was expected before {text:?}")),
            }
        }
    }

    pub fn conditions(&self) -> impl Iterator<Item = &FieldCondition> {
        self.0.iter().flatten()
    }

    pub fn is_met(&self, json: &[u8]) -> bool {
        self.0.iter().any(|conditions| conditions.iter().all(|condition| condition.is_met(json)))
    }

    /// Returns lists of byte strings. JSON that meets the expression contains at least one string of each list.
    pub fn clues(&self) -> Vec<Vec<Vec<u8>>> {
        if let [conditions] = &self.0[..] {
            return conditions.iter().filter_map(FieldCondition::clues).map(Vec::from).collect();
        }
        let of_each = self.0.iter().map(|conditions| conditions.iter().find_map(FieldCondition::clues));
        of_each.collect::<Option<Vec<_>>>().map(|clues| clues.concat()).into_iter().collect()
    }
}

impl FieldCondition {
    /// How often the test reads each byte at most. Each `[*]` reads an element again to find the next one.
    pub fn passes(&self) -> usize {
        1 + self.path.iter().filter(|step| **step == Step::Any).count()
    }

    fn is_met(&self, json: &[u8]) -> bool {
        json_path::any_value(json, &self.path, &|value| match &self.test {
            Test::Contains(_, finder) => unquoted(value).is_some_and(|text| finder.find(&text).is_some()),
            Test::Equals(operand) => operand.order_of(value) == Some(Ordering::Equal),
            Test::Exists => true,
            Test::NotEquals(operand) => operand.order_of(value) != Some(Ordering::Equal),
            Test::Orders(operand, orders) => operand.order_of(value).is_some_and(|order| orders.contains(&order)),
        })
    }

    /// Returns byte strings of which JSON that meets the condition contains at least one.
    fn clues(&self) -> Option<[Vec<u8>; 2]> {
        let of_value = match &self.test {
            Test::Contains(text, _) | Test::Equals(Operand::Text(text)) => clues_of_string(text),
            Test::Equals(Operand::Number(_, number)) => clues_of_number(&number.digits),
            _ => None,
        };
        of_value.or_else(|| {
            self.path
                .iter()
                .rev()
                .find_map(|step| if let Step::Name(name) = step { clues_of_string(name) } else { None })
        })
    }
}

/// JSON may write any character as `\uXXXX`, and quotes, slashes and control characters in other ways too.
fn clues_of_string(text: &str) -> Option<[Vec<u8>; 2]> {
    let runs = text.split(|letter| matches!(letter, '"' | '\\' | '/' | ..' '));
    let longest = runs.max_by_key(|run| run.len()).filter(|run| !run.is_empty())?;
    Some([longest.into(), br"\u".into()])
}

/// With an exponent the point may be between any two digits, but it splits only one of two parts that overlap by a digit.
/// The first part is the longer one, since ids that were made at about the same time begin alike.
fn clues_of_number(digits: &[u8]) -> Option<[Vec<u8>; 2]> {
    let shared = digits.len().saturating_sub(LAST_DIGITS).max(digits.len() / 2);
    (digits.len() >= TELLING_DIGITS_MIN).then(|| [digits[..=shared].into(), digits[shared..].into()])
}

impl Operand {
    /// How the JSON text `value` compares with this operand, or `None` if their types differ.
    fn order_of(&self, value: &[u8]) -> Option<Ordering> {
        match self {
            Operand::Keyword(keyword) => (value == keyword.as_bytes()).then_some(Ordering::Equal),
            Operand::Number(_, number) => {
                // Many producers write 64-bit numbers as strings.
                let digits = if let [b'"', digits @ .., b'"'] = value { digits } else { value };
                Some(Decimal::parse(digits)?.compare(&number.view()))
            }
            Operand::Text(text) => Some((*unquoted(value)?).cmp(text.as_bytes())),
        }
    }
}

fn take_path(text: &mut &str) -> Result<Vec<Step>, String> {
    *text = text.trim_start();
    *text = text.strip_prefix("$.").or_else(|| text.strip_prefix('.')).unwrap_or(text);
    let mut path = Vec::new();
    loop {
        if let Some(rest) = text.strip_prefix('[') {
            *text = rest;
            path.push(take_subscript(text)?);
        } else if let Some(rest) = if path.is_empty() { Some(*text) } else { text.strip_prefix('.') } {
            let ends_name = |letter: char| letter.is_whitespace() || ".[]=!<>~&|\"'".contains(letter);
            let (name, rest) = rest.split_at(rest.find(ends_name).unwrap_or(rest.len()));
            if name.is_empty() {
                return Err("the name of a field is missing".to_owned());
            }
            *text = rest;
            path.push(Step::Name(name.to_owned()));
        } else if path.len() > STEPS_MAX {
            return Err(format!("its path has {} steps, and the limit is {STEPS_MAX}", path.len()));
        } else {
            return Ok(path);
        }
    }
}

/// Takes what follows a `[`.
fn take_subscript(text: &mut &str) -> Result<Step, String> {
    let name = text.starts_with('"').then(|| take_string(text)).transpose()?;
    let (inside, rest) = text.split_once(']').ok_or("a ] is missing")?;
    *text = rest;
    match (name, inside, inside.parse()) {
        (Some(name), "", _) => Ok(Step::Name(name)),
        (None, "*", _) => Ok(Step::Any),
        (None, _, Ok(index)) => Ok(Step::Index(index)),
        _ => Err("brackets hold an index, *, or a name in double quotes".to_owned()),
    }
}

fn take_string(text: &mut &str) -> Result<String, String> {
    let length = split_string(text.as_bytes()).ok_or("a closing quote is missing")?.0.len();
    let (quoted, rest) = text.split_at(length);
    *text = rest;
    serde_json::from_str(quoted).map_err(|error| format!("a string is not valid JSON: {error}"))
}

fn take_test(text: &mut &str) -> Result<Test, String> {
    *text = text.trim_start();
    let Some(&(symbol, orders)) = OPERATORS.iter().find(|(symbol, _)| text.starts_with(symbol)) else {
        return Ok(Test::Exists);
    };
    *text = text[symbol.len()..].trim_start();
    Ok(match (symbol, take_operand(text)?) {
        ("~", Operand::Keyword(part) | Operand::Number(part, _) | Operand::Text(part)) => {
            let finder = Box::new(Finder::new(&part).into_owned());
            Test::Contains(part, finder)
        }
        ("=" | "==", operand) => Test::Equals(operand),
        ("!=", operand) => Test::NotEquals(operand),
        (_, Operand::Keyword(keyword)) => return Err(format!("{keyword} can be compared only by = and !=")),
        (_, operand) => Test::Orders(operand, orders),
    })
}

fn take_operand(text: &mut &str) -> Result<Operand, String> {
    if text.starts_with('"') {
        return take_string(text).map(Operand::Text);
    }
    let (word, rest) = text.split_at(["&&", "||"].iter().filter_map(|it| text.find(it)).min().unwrap_or(text.len()));
    *text = rest;
    match word.trim() {
        "" => Err("a value is missing after the operator".to_owned()),
        // As text, `a = 1 | b = 2`, `a =~ x` and `a = 'x'` would find nothing, and hide the mistake.
        word if word.contains(['=', '<', '>', '~', '|', '"']) || word.starts_with(['\'', '{', '[']) => {
            Err(format!("the value {word:?} needs double quotes, if it is meant as text"))
        }
        word @ ("true" | "false" | "null") => Ok(Operand::Keyword(word.to_owned())),
        word => Ok(match OwnedDecimal::parse(word) {
            Some(number) => Operand::Number(word.to_owned(), number),
            None => Operand::Text(word.to_owned()),
        }),
    }
}
