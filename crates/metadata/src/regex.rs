//! Regular expressions from clients: whether their syntax is valid, and which texts they match. The syntax is RE2's:
//! what only Java has, such as look-ahead, is not valid.
use regex_automata::Anchored;
use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{Compiler, Config};
use regex_automata::util::primitives::NonMaxUsize;

/// The memory limit for a compiled regular expression. A pattern that exceeds it matches nothing.
const COMPILED_BYTES_MAX: usize = 1 << 20;

pub fn is_pattern(text: &str) -> bool {
    regex_syntax::parse(text).is_ok()
}

/// A compiled regular expression. It is `None` if the compilation failed, and then matches nothing.
pub struct Pattern(Option<PikeVM>);

impl Pattern {
    pub fn new(pattern: &str) -> Pattern {
        let config = Config::new().nfa_size_limit(Some(COMPILED_BYTES_MAX));
        let compiled = Compiler::new().configure(config).build(&format!("(?:{pattern})\\z"));
        Pattern(compiled.and_then(PikeVM::new_from_nfa).ok())
    }

    /// Whether the pattern matches the whole text, as Java's `Matcher.matches` does. The time grows linearly with the text.
    pub fn matches_whole(&self, text: &str) -> bool {
        let Some(machine) = &self.0 else { return false };
        let input = regex_automata::Input::new(text).anchored(Anchored::Yes);
        let mut slots: [Option<NonMaxUsize>; 0] = [];
        machine.search_slots(&mut machine.create_cache(), &input, &mut slots).is_some()
    }
}

pub fn matches_whole(pattern: &str, text: &str) -> bool {
    Pattern::new(pattern).matches_whole(text)
}

#[cfg(test)]
mod tests {
    use super::matches_whole;

    #[test]
    fn a_pattern_matches_all_of_a_text_or_none() {
        let cases = [
            ("app", "app", true),
            ("app", "apps", false),
            ("a|apps", "apps", true),
            ("", "", true),
            (".*", "any thing", true),
            ("[", "[", false),
            ("(?:a{1000}){1000}", "a", false),
        ];
        for (pattern, text, wanted) in cases {
            assert_eq!(matches_whole(pattern, text), wanted, "{pattern} {text}");
        }
    }
}
