//! The known name that somebody probably meant: the one with the fewest typing mistakes.
use strsim::osa_distance;

/// The name nearest to `text`, if it is near: at most a third of its letters differ.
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
