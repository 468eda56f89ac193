//! Suggests the known name that is closest to a misspelt one, for "did you mean" messages.
use strsim::osa_distance;

/// Returns the name with the smallest edit distance to `text`, provided that at most a third of the characters differ.
pub fn nearest<'a>(text: &str, names: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let text = text.to_ascii_lowercase();
    let close = |name: &&str| (text.len().min(name.len()) / 3).max(1);
    names
        .map(|name| (osa_distance(&text, &name.to_ascii_lowercase()), name))
        .filter(|(distance, name)| *distance <= close(name))
        .min()
        .map(|(_, name)| name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mistakes_are_counted() {
        for (from, to, mistakes) in [("", "abc", 3), ("abc", "abc", 0), ("acb", "abc", 1), ("kitten", "sitting", 3)] {
            assert_eq!(osa_distance(from, to), mistakes, "{from} {to}");
        }
    }

    #[test]
    fn the_nearest_name_is_near_or_none() {
        let names = ["num.partitions", "log.dirs", "log.dir"];
        assert_eq!(nearest("num.partition", names.into_iter()), Some("num.partitions"));
        assert_eq!(nearest("log.dris", names.into_iter()), Some("log.dirs"));
        assert_eq!(nearest("something.else", names.into_iter()), None);
    }
}
