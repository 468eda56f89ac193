//! Parses the query string of a URL. A parameter may have several comma-separated values.

/// Returns a name and value pair for each value in the query string, in order.
pub fn values(query: &str) -> Vec<(String, String)> {
    let mut pairs = Vec::new();
    for (name, values) in form_urlencoded::parse(query.as_bytes()) {
        pairs.extend(values.split(',').map(|value| (name.to_string(), value.to_owned())));
    }
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_told_apart() {
        let all = values("dialect=strimzi%2Cexporter&&dialect=a+b&detail&x=%zz%4");
        let all: Vec<(&str, &str)> = all.iter().map(|(name, value)| (&**name, &**value)).collect();
        let expected =
            [("dialect", "strimzi"), ("dialect", "exporter"), ("dialect", "a b"), ("detail", ""), ("x", "%zz%4")];
        assert_eq!(all, expected);
        assert_eq!(values(""), []);
    }
}
