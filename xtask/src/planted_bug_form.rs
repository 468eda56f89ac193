//! Checks that every planted bug is a statement of its own, so that the rule beside it reads as a rule.
use std::fmt::Write as _;
use std::path::Path;

/// `lines` are those of a file without its tests.
pub fn check(place: &Path, lines: &[&str], findings: &mut String) {
    // These files declare the bugs, or choose one to plant.
    if place.ends_with("planted_bugs.rs")
        || ["crates/planted-bugs", "crates/sim"].iter().any(|it| place.starts_with(it))
    {
        return;
    }
    let mut begins_statement = true;
    for (index, line) in lines.iter().enumerate() {
        let code = line.split("//").next().unwrap_or_default().trim();
        let is_misplaced = code.rfind("planted!").is_some_and(|at| at > 0 || !begins_statement);
        if is_misplaced || code.contains("Mutant::") {
            let _ = writeln!(
                findings,
                "{}:{}: a planted bug is part of a condition or an expression; write the rule in full, and \
                 `planted!(Bug => …);` on a line of its own",
                place.display(),
                index + 1
            );
        }
        if !code.is_empty() {
            begins_statement = code.ends_with([';', '{', '}']);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(place: &str, text: &str) -> String {
        let mut findings = String::new();
        check(Path::new(place), &text.lines().collect::<Vec<_>>(), &mut findings);
        findings
    }

    #[test]
    fn a_bug_must_be_a_statement_of_its_own() {
        let statements =
            "fn f() {\n// Why.\nplanted!(A => return);\nlet a = b; // Mutant::A\nplanted!(A => let a = c);";
        assert_eq!(findings("crates/x/src/x.rs", statements), "");
        for text in [
            "f();\nif is_safe || has(Mutant::A) {",
            "f();\nlet keeps = self.settings.has(Mutant::A);",
            "f();\nlet a = b || planted!(@has A);",
            "let a = b ||\nplanted!(@has A);",
            "match a {\nB => planted!(A => return),",
        ] {
            assert!(findings("crates/x/src/x.rs", text).starts_with("crates/x/src/x.rs:2: a planted bug"), "{text}");
            assert_eq!(findings("crates/x/src/planted_bugs.rs", text), "");
        }
    }
}
