//! Checks that each link of a Markdown file leads to a file and a heading that exist, and likewise each page of the
//! manual that a message or a comment names. Links to other sites are not followed.
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use crate::tidy::{files_with_extension, without_tests};

/// The files that are searched for links, or for the names of pages.
const EXTENSIONS: &[&str] = &["js", "md", "properties", "py", "rs", "toml", "yaml", "yml"];

/// A link's line number and its target.
type Link = (usize, String);

pub fn check(root: &Path, findings: &mut String) -> Result<(), String> {
    for path in files_with_extension(root, EXTENSIONS)? {
        let text = fs::read_to_string(&path).map_err(|error| format!("{}: {error}", path.display()))?;
        let place = path.strip_prefix(root).unwrap_or(&path);
        let (base, links) = match path.extension().and_then(|extension| extension.to_str()) {
            // This is the beginning of a generated page in `docs`, and its links are checked there.
            Some("md") if place.starts_with("crates") && place.to_string_lossy().ends_with("page.md") => continue,
            Some("md") => (path.parent().unwrap_or(root), markdown_links(&text)),
            _ => (root, named_pages(&text)),
        };
        for (line, target) in links {
            let (file, anchor) = target.split_once('#').unwrap_or((&target, ""));
            let file = if file.is_empty() { path.clone() } else { base.join(file) };
            if let Some(problem) = problem_of(&file, anchor) {
                let _ = writeln!(findings, "{}:{line}: the link to {target} is broken: {problem}", place.display());
            }
        }
    }
    Ok(())
}

fn problem_of(file: &Path, anchor: &str) -> Option<&'static str> {
    if !file.exists() {
        return Some("there is no such file");
    }
    if anchor.is_empty() || file.extension().is_none_or(|extension| extension != "md") {
        return None;
    }
    let has_anchor = fs::read_to_string(file).is_ok_and(|page| anchors(&page).iter().any(|it| it == anchor));
    (!has_anchor).then_some("that page has no such heading")
}

/// Returns the lines outside of fenced code blocks, with their numbers.
fn prose(page: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_fenced = false;
    (1..).zip(page.lines()).filter(move |(_, line)| {
        let is_fence = line.trim_start().starts_with("```");
        is_fenced ^= is_fence;
        !is_fenced && !is_fence
    })
}

fn markdown_links(page: &str) -> Vec<Link> {
    let (mut links, mut is_code) = (Vec::new(), false);
    for (number, line) in prose(page) {
        // A code span may go on in the next line, but it ends with its paragraph.
        is_code &= !line.is_empty();
        let mut text = line.to_owned();
        text.retain(|character| {
            is_code ^= character == '`';
            !is_code
        });
        let inline = ["](", "src=\"", "href=\""].into_iter().flat_map(|opening| text.split(opening).skip(1));
        let defined = text.strip_prefix('[').and_then(|rest| rest.split_once("]: ")).map(|(_, target)| target);
        let targets = inline.chain(defined).filter_map(|rest| rest.split([')', '"', ' ']).next());
        links.extend(targets.filter(|target| !target.contains(':')).map(|target| (number, target.to_owned())));
    }
    links
}

/// Returns the paths of the manual's pages in source code, each with its anchor if it has one.
fn named_pages(source: &str) -> Vec<Link> {
    let is_of_path = |character: char| character.is_ascii_alphanumeric() || "#-./_".contains(character);
    let mut links = Vec::new();
    for (number, line) in (1..).zip(without_tests(source)) {
        for word in line.split(|character| !is_of_path(character)) {
            let path = word.trim_start_matches("../").trim_end_matches(['.', '#']);
            if path.starts_with("docs/") && path.contains(".md") {
                links.push((number, path.to_owned()));
            }
        }
    }
    links
}

/// Returns the anchors that GitHub gives to the headings of a page.
fn anchors(page: &str) -> Vec<String> {
    let mut anchors = Vec::new();
    for (_, line) in prose(page).filter(|(_, line)| line.starts_with('#')) {
        let Some(heading) = line.trim_start_matches('#').strip_prefix(' ') else { continue };
        let mut name = heading.trim().to_lowercase().replace(' ', "-");
        name.retain(|character| character.is_alphanumeric() || "-_".contains(character));
        let mut candidates = std::iter::once(name.clone()).chain((1..).map(|count| format!("{name}-{count}")));
        let unused = candidates.find(|candidate| !anchors.contains(candidate));
        anchors.extend(unused);
    }
    anchors
}

#[cfg(test)]
mod tests {
    use super::*;

    fn targets(links: Vec<Link>) -> Vec<String> {
        links.into_iter().map(|(line, target)| format!("{line}:{target}")).collect()
    }

    #[test]
    fn links_are_found_outside_of_code_and_other_sites_are_left_out() {
        let page = "[`a`](a.md#b), ![c](c.png \"C\") and [two\nlines](#d) `x[0](no)` `over\n[1](no)` [e](https://e.example)\n\
                    ```\n[f](no)\n```\n<img src=\"g.svg\">\n[h]: h.md\n";
        assert_eq!(targets(markdown_links(page)), ["1:a.md#b", "1:c.png", "2:#d", "7:g.svg", "8:h.md"]);
    }

    #[test]
    fn a_message_names_a_page_with_or_without_an_anchor() {
        let source = "\"See docs/a.md#b-c.\"\n// (docs/d/e.md), https://f.example/docs/f.md, \"../../docs/g.md\"\n";
        assert_eq!(targets(named_pages(source)), ["1:docs/a.md#b-c", "2:docs/d/e.md", "2:docs/g.md"]);
    }

    #[test]
    fn anchors_are_those_of_github() {
        let page = "# 1. Kafka's `meta.properties`\n```\n# a comment\n```\n## Limits\n#hash\n### Limits\n";
        assert_eq!(anchors(page), ["1-kafkas-metaproperties", "limits", "limits-1"]);
    }

    #[test]
    fn a_missing_file_or_heading_is_reported_with_its_place() {
        let root = std::env::temp_dir().join(format!("ottla-doc-links-{}", std::process::id()));
        for (file, text) in [
            ("docs/a.md", "# A\n[ok](#a) [ok](../b.rs) [file](b.md)\n[heading](a.md#b)\n"),
            ("b.rs", "\"docs/a.md#a or docs/a.md#c\"\n"),
            ("target/c.md", "[not ours](nowhere.md)\n"),
        ] {
            fs::create_dir_all(root.join(file).parent().unwrap()).unwrap();
            fs::write(root.join(file), text).unwrap();
        }
        let mut findings = String::new();
        check(&root, &mut findings).unwrap();
        fs::remove_dir_all(&root).unwrap();
        assert_eq!(
            findings,
            "b.rs:1: the link to docs/a.md#c is broken: that page has no such heading\n\
             docs/a.md:2: the link to b.md is broken: there is no such file\n\
             docs/a.md:3: the link to a.md#b is broken: that page has no such heading\n"
        );
    }
}
