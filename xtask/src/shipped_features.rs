//! Checks that the binary that ships has none of the Cargo features that are meant for tests.
use crate::job::JobShell;

const TEST_FEATURES: [&str; 3] = ["mutants", "race-search", "sim"];

pub fn check(shell: &mut JobShell) -> Result<String, String> {
    let mut tree = shell.command("cargo");
    tree.args([
        "tree",
        "--quiet",
        "--package",
        "ottla",
        "--edges",
        "normal",
        "--prefix",
        "none",
        "--format",
        "{lib} {f}",
    ]);
    let crates = shell.run(&mut tree)?;

    match find_test_feature(&crates) {
        Some((name, feature)) => Err(format!(
            "the binary would ship with the feature `{feature}` of `{name}`; enable it only under [dev-dependencies]"
        )),
        None => Ok(crates),
    }
}

/// Searches lines such as `env portable,sim (*)`.
fn find_test_feature(crates: &str) -> Option<(&str, &str)> {
    crates.lines().find_map(|line| {
        let (name, features) = line.split_once(' ')?;
        Some((name, features.split([',', ' ']).find(|feature| TEST_FEATURES.contains(feature))?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_feature_for_tests_is_found_among_others() {
        assert_eq!(find_test_feature("node \nenv portable,sim (*)"), Some(("env", "sim")));
        assert_eq!(find_test_feature("node \nzlib_rs simd,std"), None);
    }
}
