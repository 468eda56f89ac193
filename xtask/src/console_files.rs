//! Checks the console's page: its own code never turns a string into markup or code, and its vendored libraries have the
//! hashes that their list names.
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use sha2::{Digest, Sha256};

use crate::tidy::files_with_extension;

const WEB: &str = "crates/console/web";

/// Each of these would run or render a stranger's text, or would let code get around the CSP's trusted types.
const BANNED: &[&str] = &[
    "innerHTML",
    "InnerHTML",
    "outerHTML",
    "insertAdjacentHTML",
    "HTMLUnsafe",
    "createContextualFragment",
    "DOMParser",
    "document.write",
    "srcdoc",
    "eval(",
    "new Function",
    "trustedTypes",
    "javascript:",
];

pub fn check(root: &Path, findings: &mut String) -> Result<(), String> {
    let read = |path: &Path| fs::read_to_string(path).map_err(|error| format!("{}: {error}", path.display()));
    let vendor = root.join(WEB).join("vendor");
    let list = read(&vendor.join("README.md"))?;
    for path in files_with_extension(&root.join(WEB), &["css", "html", "js", "mjs", "svg"])? {
        let (place, text) = (path.strip_prefix(root).unwrap_or(&path), read(&path)?);
        if path.starts_with(&vendor) {
            check_vendored(place, &text, &list, findings);
        } else {
            check_own(place, &text, findings);
        }
    }
    Ok(())
}

fn check_vendored(place: &Path, text: &str, list: &str, findings: &mut String) {
    let name = format!("| `{}` |", place.file_name().unwrap_or_default().display());
    let hash: String = Sha256::digest(text).iter().map(|byte| format!("{byte:02x}")).collect();
    if !list.lines().any(|row| row.starts_with(&name) && row.contains(&hash)) {
        let _ = writeln!(
            findings,
            "{}: vendor/README.md does not list it with the SHA-256 {hash}; restore the file, or list its new version",
            place.display()
        );
    }
}

fn check_own(place: &Path, text: &str, findings: &mut String) {
    for (index, line) in text.lines().enumerate() {
        for what in BANNED.iter().filter(|what| line.contains(**what)) {
            let _ = writeln!(
                findings,
                "{}:{}: `{what}` is banned here; use an `html` template",
                place.display(),
                index + 1
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn markup_from_a_string_is_reported() {
        let mut findings = String::new();
        check_own(Path::new("a.js"), "a.textContent = b;\nhtml`<p dangerouslySetInnerHTML=${b} />`;\n", &mut findings);
        assert_eq!(findings, "a.js:2: `InnerHTML` is banned here; use an `html` template\n");
    }

    #[test]
    fn a_vendored_file_that_is_changed_or_not_listed_is_reported() {
        let list = "| `a.js` | a 1.0 | ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad |";
        for (file, text, is_listed) in [("a.js", "abc", true), ("a.js", "abd", false), ("b.js", "abc", false)] {
            let mut findings = String::new();
            check_vendored(Path::new(file), text, list, &mut findings);
            assert_eq!(findings.is_empty(), is_listed, "{findings}");
        }
    }
}
