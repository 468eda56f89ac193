//! Checks that every file of integration tests is compiled. A crate's tests are one program, whose modules are listed by
//! hand, so a file that no list names would never run.
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use crate::tidy::rust_files;

pub fn check(root: &Path, package: &serde_json::Value, findings: &mut String) -> Result<(), String> {
    let tests = Path::new(package["manifest_path"].as_str().unwrap_or_default()).with_file_name("tests");
    if !tests.is_dir() {
        return Ok(());
    }
    let targets = package["targets"].as_array().into_iter().flatten();
    let programs =
        targets.filter(|target| target["kind"][0] == "test").filter_map(|target| target["src_path"].as_str());
    let mut unread: Vec<(PathBuf, bool)> = programs.map(|path| (path.into(), true)).collect();
    let mut compiled = Vec::new();
    while let Some((file, is_root)) = unread.pop() {
        if let (Ok(text), Ok(canonical)) = (fs::read_to_string(&file), file.canonicalize()) {
            unread.extend(modules(&file, is_root, &text));
            compiled.push(canonical);
        }
    }
    for file in rust_files(&tests)? {
        if !file.canonicalize().is_ok_and(|file| compiled.contains(&file)) {
            let place = file.strip_prefix(root).unwrap_or(&file).display();
            let _ = writeln!(findings, "{place}: is in no test program; add a `mod` line for it to tests/main.rs");
        }
    }
    Ok(())
}

/// Lists the files that the `mod` lines of this file may refer to. The flag is true for a file whose submodules lie
/// beside it, as those of `main.rs` and `mod.rs` do.
fn modules(file: &Path, is_root: bool, text: &str) -> Vec<(PathBuf, bool)> {
    let beside = file.parent().expect("a file is in a directory");
    let directory = if is_root { beside.to_owned() } else { file.with_extension("") };
    let (mut found, mut path) = (Vec::new(), None);
    for line in text.lines().map(str::trim) {
        let declaration = if line.starts_with("pub") { line.split_once(' ').unwrap_or_default().1 } else { line };
        if let Some(given) = line.strip_prefix("#[path = \"") {
            path = given.split('"').next();
        } else if let Some((name, _)) = declaration.strip_prefix("mod ").and_then(|rest| rest.split_once(';')) {
            match path.take() {
                Some(path) => found.push((beside.join(path), true)),
                None => found.extend([
                    (directory.join(name).with_extension("rs"), false),
                    (directory.join(name).join("mod.rs"), true),
                ]),
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modules_are_looked_for_where_the_compiler_looks() {
        let text = "// mod a;\n#[path = \"x/b.rs\"]\nmod b;\npub(crate) mod c;\nmod inline {\n";
        let found = |is_root| modules(Path::new("t/f.rs"), is_root, text).into_iter().map(|(path, _)| path);
        assert!(found(true).eq(["t/x/b.rs", "t/c.rs", "t/c/mod.rs"].map(PathBuf::from)));
        assert!(found(false).eq(["t/x/b.rs", "t/f/c.rs", "t/f/c/mod.rs"].map(PathBuf::from)));
    }
}
