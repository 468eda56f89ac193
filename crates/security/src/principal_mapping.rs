//! Maps the subject of a client certificate to a principal name by `ssl.principal.mapping.rules` (Kafka's
//! `SslPrincipalMapper`). Patterns have Java's regex syntax, but those that need backtracking are rejected when the
//! rules are parsed.
use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{Compiler, Config};
use regex_automata::{Anchored, Input};

/// The maximum size of a compiled regular expression.
const COMPILED_BYTES_MAX: usize = 1 << 20;

/// Principal mapping rules, of which the first that matches applies. An empty list rejects every certificate.
#[derive(Debug)]
pub struct MappingRules(Vec<Rule>);

#[derive(Debug)]
enum Rule {
    /// The principal name is the certificate's subject, unchanged.
    Default,
    ReplaceRule(ReplaceRule),
}

#[derive(Debug)]
pub(crate) struct ReplaceRule {
    /// The rule's pattern, anchored: the rule applies only if the pattern matches the whole subject.
    whole: PikeVM,
    /// The rule's pattern, unanchored: every match in the subject is replaced.
    part: PikeVM,
    replacement: Vec<ReplacementPart>,
    case: Case,
}

#[derive(Debug)]
enum ReplacementPart {
    Text(String),
    Group(usize),
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Case {
    Kept,
    Lower,
    Upper,
}

impl Case {
    pub fn apply(self, name: String) -> String {
        match self {
            Case::Kept => name,
            Case::Lower => name.to_lowercase(),
            Case::Upper => name.to_uppercase(),
        }
    }
}

impl MappingRules {
    /// Parses a comma-separated list of `RULE:pattern/replacement/[L|U]` and `DEFAULT`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let mut rules = Vec::new();
        let mut rest = text.trim_start_matches([',', ' ', '\t']);
        while !rest.is_empty() {
            let (rule, after) = match rest.strip_prefix("RULE:") {
                Some(begun) => {
                    let (pattern, begun) = until_slash(begun).ok_or_else(|| not_a_rule(rest))?;
                    let (replacement, after) = until_slash(begun).ok_or_else(|| not_a_rule(rest))?;
                    let (case, after) = match after.as_bytes().first() {
                        Some(b'L') => (Case::Lower, &after[1..]),
                        Some(b'U') => (Case::Upper, &after[1..]),
                        _ => (Case::Kept, after),
                    };
                    (Rule::ReplaceRule(ReplaceRule::new(pattern, replacement, case)?), after)
                }
                None => (Rule::Default, rest.strip_prefix("DEFAULT").ok_or_else(|| not_a_rule(rest))?),
            };
            let after = after.trim_start();
            if !after.is_empty() && !after.starts_with(',') {
                return Err(not_a_rule(rest));
            }
            rules.push(rule);
            rest = after.trim_start_matches([',', ' ', '\t']);
        }
        Ok(Self(rules))
    }

    /// Returns the principal name for a certificate subject, or `None` if no rule matches.
    pub fn map(&self, name: &str) -> Option<String> {
        self.0.iter().find_map(|rule| match rule {
            Rule::Default => Some(name.to_owned()),
            Rule::ReplaceRule(replace) => replace.apply(name),
        })
    }
}

impl Default for MappingRules {
    fn default() -> Self {
        Self(vec![Rule::Default])
    }
}

fn not_a_rule(rest: &str) -> String {
    format!("{rest:?} does not begin with a rule: write DEFAULT, or RULE:pattern/replacement/ with L or U after it")
}

/// Splits the text at the first slash that is not escaped by a backslash.
fn until_slash(text: &str) -> Option<(&str, &str)> {
    let mut is_escaped = false;
    let at = text.find(|letter| {
        let is_end = letter == '/' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_end
    })?;
    Some((&text[..at], &text[at + 1..]))
}

impl ReplaceRule {
    pub fn new(pattern: &str, replacement: &str, case: Case) -> Result<Self, String> {
        let translated = translated(pattern)?;
        let compile = |pattern: &str| {
            let config = Config::new().nfa_size_limit(Some(COMPILED_BYTES_MAX));
            Compiler::new().configure(config).build(pattern).and_then(PikeVM::new_from_nfa).ok()
        };
        let compiled = compile(&translated).and_then(|part| Some((part, compile(&format!("(?:{translated})\\z"))?)));
        let (part, whole) = compiled.ok_or_else(|| {
            format!("the pattern {pattern:?} cannot be used: write one without looking ahead or back, and without \\1")
        })?;
        let groups = part.get_nfa().group_info().group_len(Default::default()) - 1;
        Ok(Self { whole, part, replacement: parse_replacement(replacement, groups)?, case })
    }

    fn apply(&self, name: &str) -> Option<String> {
        self.matches_whole(name).then(|| self.case.apply(self.replace(name, usize::MAX)))
    }

    pub fn matches_whole(&self, name: &str) -> bool {
        self.whole.find(&mut self.whole.create_cache(), Input::new(name).anchored(Anchored::Yes)).is_some()
    }

    /// Replaces the first `count` matches. Like Java, it also finds an empty match directly after another match.
    pub fn replace(&self, name: &str, mut count: usize) -> String {
        let mut cache = self.part.create_cache();
        let mut found = self.part.create_captures();
        let mut replaced = String::new();
        let (mut copied, mut at) = (0, 0);
        while at <= name.len() && count > 0 {
            count -= 1;
            self.part.captures(&mut cache, Input::new(name).range(at..), &mut found);
            let Some(all) = found.get_match() else { break };
            replaced.push_str(&name[copied..all.start()]);
            for piece in &self.replacement {
                match piece {
                    ReplacementPart::Text(text) => replaced.push_str(text),
                    ReplacementPart::Group(group) => {
                        replaced.push_str(found.get_group(*group).map_or("", |span| &name[span.start..span.end]));
                    }
                }
            }
            copied = all.end();
            at = if all.is_empty() { all.end() + 1 } else { all.end() };
        }
        replaced.push_str(&name[copied..]);
        replaced
    }
}

/// Translates a Java regex: classes such as `\w` become ASCII-only, and possessive quantifiers are rejected.
fn translated(pattern: &str) -> Result<String, String> {
    let mut translated = String::with_capacity(pattern.len());
    let mut letters = pattern.chars().peekable();
    let mut is_in_class = false;
    while let Some(letter) = letters.next() {
        if letter != '\\' {
            match letter {
                '[' => is_in_class = true,
                ']' => is_in_class = false,
                '*' | '+' | '?' | '}' if !is_in_class && letters.peek() == Some(&'+') => {
                    return Err(format!("the pattern {pattern:?} cannot be used: write it without {letter}+"));
                }
                _ => {}
            }
            translated.push(letter);
            continue;
        }
        match letters.next() {
            Some('w') => translated.push_str("[0-9A-Za-z_]"),
            Some('W') => translated.push_str("[^0-9A-Za-z_]"),
            Some('d') => translated.push_str("[0-9]"),
            Some('D') => translated.push_str("[^0-9]"),
            Some('s') => translated.push_str("[\\t\\n\\x0b\\f\\r ]"),
            Some('S') => translated.push_str("[^\\t\\n\\x0b\\f\\r ]"),
            Some(other) => translated.extend(['\\', other]),
            None => translated.push('\\'),
        }
    }
    Ok(translated)
}

/// Parses a replacement, in which `$1` refers to a capture group and a backslash escapes the next character. As in
/// Kafka, a reference to a missing group is literal text.
fn parse_replacement(replacement: &str, groups: usize) -> Result<Vec<ReplacementPart>, String> {
    let mut parse_replacement = Vec::new();
    let mut text = String::new();
    let mut letters = replacement.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '\\' => text.extend(letters.next()),
            '$' => {
                let Some(mut group) = letters.next_if(char::is_ascii_digit).and_then(digit) else {
                    return Err(format!(
                        "the replacement {replacement:?} has a $ without a number: write \\$ for the letter"
                    ));
                };
                if group > groups {
                    text.push_str(&format!("${group}"));
                    continue;
                }
                while let Some(next) = letters.peek().copied().and_then(digit)
                    && group * 10 + next <= groups
                {
                    group = group * 10 + next;
                    letters.next();
                }
                parse_replacement.push(ReplacementPart::Text(std::mem::take(&mut text)));
                parse_replacement.push(ReplacementPart::Group(group));
            }
            other => text.push(other),
        }
    }
    parse_replacement.push(ReplacementPart::Text(text));
    Ok(parse_replacement)
}

fn digit(letter: char) -> Option<usize> {
    letter.to_digit(10).map(|digit| digit as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mapped(rules: &str, name: &str) -> Option<String> {
        MappingRules::parse(rules).unwrap().map(name)
    }

    #[test]
    fn the_first_rule_that_fits_the_whole_name_gives_the_principal() {
        let rules =
            "RULE:^CN=(.*?),OU=Services.*$/$1/,  RULE:^CN=([^,]+),OU=(.*?),.*$/$1@$2/L , RULE:^O=(.*)$/$1/U,DEFAULT";
        let cases = [
            ("CN=Billing,OU=Services,O=Ottla", "Billing"),
            ("CN=Ann,OU=People,C=DE", "ann@people"),
            ("O=Ottla", "OTTLA"),
            ("C=DE,O=Ottla", "C=DE,O=Ottla"),
        ];
        for (name, principal) in cases {
            assert_eq!(mapped(rules, name).as_deref(), Some(principal));
        }
    }

    #[test]
    fn without_default_some_have_no_principal() {
        assert_eq!(mapped("RULE:^CN=a$/x/", "CN=ab"), None);
        assert_eq!(mapped("", "CN=a"), None);
        assert_eq!(mapped(" ,, DEFAULT ,", "CN=a").as_deref(), Some("CN=a"));
        assert_eq!(MappingRules::default().map("CN=a").as_deref(), Some("CN=a"));
    }

    /// The expected results come from running the same rules on Java 17.
    #[test]
    fn replacing_is_what_java_does() {
        let cases = [
            ("RULE:.*/x/", "abc", "xx"),
            ("RULE:^.*$/x/", "abc", "x"),
            ("RULE:(a|b)*?c?/-$1-/", "ab", "--a--b--"),
            ("RULE:^CN=(.*?)\\/(.*)$/$2\\/$1/", "CN=a/b", "b/a"),
            ("RULE:^CN=(.*)$/$1$2\\$1$12/", "CN=a", "a$2$1a2"),
            ("RULE:^CN=((\\\\, *|\\w)+)(,.*|$)/$1/", "CN=Smith\\, Ann,O=x", "Smith\\, Ann"),
            ("RULE:^CN=(\\w+).*$/$1/,DEFAULT", "CN=Zoë", "Zo"),
        ];
        for (rules, name, principal) in cases {
            assert_eq!(mapped(rules, name).as_deref(), Some(principal), "{rules}");
        }
    }

    #[test]
    fn what_is_no_rule_is_refused_with_its_text() {
        for rules in
            ["default", "DEFAUL", "DEFAULT/L", "RULE:a/b", "rule:a/b/", "RULE:a/b/L/U", "RULE:a/b/LU", "DEFAULT x"]
        {
            assert!(MappingRules::parse(rules).unwrap_err().contains(rules), "{rules}");
        }
        for (rules, part) in [
            ("RULE:(?=a)a/b/", "(?=a)a"),
            ("RULE:(a)\\1/b/", "(a)\\\\1"),
            ("RULE:a*+b/b/", "without *+"),
            ("RULE:(a{1000}){1000}/b/", "cannot be used"),
            ("RULE:a/$x/", "$ without a number"),
        ] {
            let error = MappingRules::parse(rules).unwrap_err();
            assert!(error.contains(part), "{error}");
        }
    }
}
