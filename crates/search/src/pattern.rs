//! A regular expression whose size and time are bounded. A lazy DFA runs it. Where that gives up, a slower engine takes
//! over, but only for input that it can search in a fraction of a second.
use regex_automata::hybrid::dfa::{self, DFA};
use regex_automata::nfa::thompson::pikevm::{self, PikeVM};
use regex_automata::nfa::thompson::{self, WhichCaptures};
use regex_automata::{Input, MatchErrorKind};
use regex_syntax::hir::{Hir, HirKind};

const NFA_BYTES_MAX: usize = 1 << 20;
const DFA_BYTES_MAX: usize = 1 << 20;
const NESTING_MAX: u32 = 32;
/// The limit on the states of the NFA times the bytes of a record, which bounds the steps of the slower engine.
const NFA_STEPS_MAX: usize = 20_000_000;

pub struct Pattern {
    dfa: DFA,
    dfa_cache: dfa::Cache,
    nfa: PikeVM,
    nfa_cache: pikevm::Cache,
    /// Each match contains these bytes. There may be none.
    pub clue: Vec<u8>,
}

/// The conditions would take too long on this record.
pub struct TooCostly;

impl Pattern {
    pub fn new(pattern: &str, ignore_case: bool) -> Result<Pattern, String> {
        let mut parser = regex_syntax::ParserBuilder::new();
        parser.utf8(false).case_insensitive(ignore_case).nest_limit(NESTING_MAX);
        let syntax = parser.build().parse(pattern).map_err(|error| match error {
            regex_syntax::Error::Parse(error) => format!("{}, at column {}", error.kind(), error.span().start.column),
            regex_syntax::Error::Translate(error) => error.kind().to_string(),
            error => error.to_string(),
        })?;
        let too_large =
            || format!("it needs more than {} MiB; use shorter repetitions, or [a-z] for \\w", NFA_BYTES_MAX >> 20);
        let limits = thompson::Config::new().nfa_size_limit(Some(NFA_BYTES_MAX));
        let mut compiler = thompson::Compiler::new();
        compiler.configure(limits.utf8(false).which_captures(WhichCaptures::Implicit));
        let nfa = compiler.build_from_hir(&syntax).map_err(|_| too_large())?;
        // The DFA gives up when its cache is full, and at a word boundary in text that is not ASCII.
        let limits = DFA::config().cache_capacity(DFA_BYTES_MAX).skip_cache_capacity_check(true);
        let limits = limits.minimum_cache_clear_count(Some(0)).unicode_word_boundary(true);
        let dfa = DFA::builder().configure(limits).build_from_nfa(nfa.clone()).map_err(|_| too_large())?;
        let nfa = PikeVM::new_from_nfa(nfa).map_err(|error| error.to_string())?;
        let clue = required_literal(&syntax).to_vec();
        Ok(Pattern { dfa_cache: dfa.create_cache(), nfa_cache: nfa.create_cache(), dfa, nfa, clue })
    }

    /// Whether one of the parts of a record contains a match.
    pub fn is_in_any<'a>(&mut self, parts: impl Iterator<Item = &'a [u8]>) -> Result<bool, TooCostly> {
        let (mut steps, mut is_cache_full) = (0usize, false);
        let mut outcome = Ok(false);
        for part in parts {
            let input = Input::new(part).earliest(true);
            outcome = match self.dfa.try_search_fwd(&mut self.dfa_cache, &input) {
                Ok(found) => Ok(found.is_some()),
                Err(error) => {
                    is_cache_full |= matches!(error.kind(), MatchErrorKind::GaveUp { .. });
                    steps += self.nfa.get_nfa().states().len() * (part.len() + 1);
                    if steps > NFA_STEPS_MAX {
                        Err(TooCostly)
                    } else {
                        Ok(self.nfa.is_match(&mut self.nfa_cache, input))
                    }
                }
            };
            if !matches!(outcome, Ok(false)) {
                break;
            }
        }
        // The cache is emptied only between records, so that the work on one record is bounded.
        if is_cache_full {
            self.dfa_cache.reset(&self.dfa);
        }
        outcome
    }
}

/// Returns the longest literal that is part of each match.
fn required_literal(syntax: &Hir) -> &[u8] {
    match syntax.kind() {
        HirKind::Capture(group) => required_literal(&group.sub),
        HirKind::Concat(parts) => parts.iter().map(required_literal).max_by_key(|bytes| bytes.len()).unwrap_or(&[]),
        HirKind::Literal(literal) => &literal.0,
        HirKind::Repetition(repetition) if repetition.min > 0 => required_literal(&repetition.sub),
        _ => &[],
    }
}
