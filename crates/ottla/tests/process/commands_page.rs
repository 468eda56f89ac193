//! Checks that `docs/commands.md` matches the output of `-h`. With OTTLA_UPDATE=1, the test regenerates the page.
use std::fs;
use std::path::Path;
use std::process::Command;

#[test]
fn commands_page_says_what_help_says() {
    let page = include_str!("commands_page.md").to_owned() + &describe(&[]);
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/commands.md");
    if std::env::var_os("OTTLA_UPDATE").is_some() {
        fs::write(&path, &page).unwrap();
    }
    let written = fs::read_to_string(&path).unwrap_or_default();
    assert!(written == page, "docs/commands.md is stale; OTTLA_UPDATE=1 cargo test -p ottla page_says");
}

/// Returns the section of a command. A command with subcommands is represented by the section of each subcommand.
fn describe(words: &[&str]) -> String {
    let output = Command::new(env!("CARGO_BIN_EXE_ottla")).args(words).arg("-h").output().unwrap();
    assert!(output.status.success(), "{words:?}: {output:?}");
    let help = String::from_utf8(output.stdout).unwrap();
    let Some((_, subcommands)) = help.split_once("\nCommands:\n") else {
        let lines: Vec<&str> = help.lines().map(str::trim_end).collect();
        return format!("\n## ottla {}\n\n```\n{}\n```\n", words.join(" "), lines.join("\n").trim_end());
    };
    let names = subcommands.lines().map_while(|line| line.split_whitespace().next());
    names.filter(|name| *name != "help").map(|name| describe(&[words, &[name]].concat())).collect()
}
