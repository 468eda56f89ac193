//! What every implementation of `Objects` must do.
use std::ops::Range;

use bytes::Bytes;
use env::Objects;
use env::objects::{Condition, ObjectError, Version};

/// The store must be empty. `listed` objects are written to see the pages of a listing.
pub async fn check(store: &dyn Objects, listed: usize) {
    assert!(keys(store, "").await.is_empty());
    ranges(store).await;
    conditions(store).await;
    odd_keys(store).await;
    listings(store, listed).await;
}

/// For a missing bucket and for wrong credentials. Neither may look like an empty bucket.
pub async fn check_refused(store: &dyn Objects, cause: &str) {
    let errors = [
        store.get("a/b", None).await.err(),
        store.get("a/b", Some(0..1)).await.err(),
        put(store, "a/b", "x", Condition::Always).await.err(),
        put(store, "a/b", "x", Condition::IfAbsent).await.err(),
        put(store, "a/b", "x", Condition::IfVersion(Version("\"1\"".to_owned()))).await.err(),
        store.list("a", None).await.err(),
        store.delete("a/b").await.err(),
    ];
    let is_refusal = |error: &Option<_>| matches!(error, Some(ObjectError::Refused(text)) if text.contains(cause));
    assert!(errors.iter().all(is_refusal), "{errors:#?}");
}

async fn put(store: &dyn Objects, key: &str, text: &str, condition: Condition) -> Result<Version, ObjectError> {
    store.put(key, vec![Bytes::copy_from_slice(text.as_bytes())], condition).await
}

async fn read(store: &dyn Objects, key: &str, range: Option<Range<u64>>) -> Result<Bytes, ObjectError> {
    store.get(key, range).await.map(|object| object.bytes)
}

async fn keys(store: &dyn Objects, prefix: &str) -> Vec<String> {
    let (mut keys, mut page) = (Vec::new(), None);
    loop {
        let listing = store.list(prefix, page).await.unwrap();
        keys.extend(listing.objects.into_iter().map(|object| object.key));
        page = listing.next;
        if page.is_none() {
            return keys;
        }
    }
}

async fn ranges(store: &dyn Objects) {
    store.put("r/digits", ["0123", "", "456789"].map(Bytes::from).to_vec(), Condition::Always).await.unwrap();
    assert_eq!(read(store, "r/digits", None).await.unwrap(), "0123456789");
    for (range, expected) in
        [(0..1, "0"), (3..6, "345"), (8..20, "89"), (9..u64::MAX, "9"), (4..4, ""), (10..12, ""), (50..60, "")]
    {
        assert_eq!(read(store, "r/digits", Some(range.clone())).await.unwrap(), expected, "{range:?}");
    }
    store.put("r/empty", Vec::new(), Condition::Always).await.unwrap();
    for range in [None, Some(0..5), Some(2..2)] {
        assert_eq!(read(store, "r/empty", range.clone()).await.unwrap(), "");
        for key in ["r/missing", "r", "r/digits/below", "missing/too"] {
            assert_eq!(read(store, key, range.clone()).await, Err(ObjectError::NotFound), "{key}");
        }
    }
    let large = Bytes::from(b"0123456789a".repeat(500_000));
    store.put("r/large", vec![large.slice(..7), large.slice(7..)], Condition::Always).await.unwrap();
    assert!(read(store, "r/large", None).await.unwrap() == large);
}

async fn conditions(store: &dyn Objects) {
    let first = put(store, "c/head", "one", Condition::IfAbsent).await.unwrap();
    assert_eq!(store.get("c/head", None).await.unwrap().version, first);
    assert_eq!(put(store, "c/head", "two", Condition::IfAbsent).await, Err(ObjectError::ConditionFailed));
    let second = put(store, "c/head", "two", Condition::IfVersion(first.clone())).await.unwrap();
    for stale in [first, Version(String::new())] {
        assert_eq!(put(store, "c/head", "six", Condition::IfVersion(stale)).await, Err(ObjectError::ConditionFailed));
    }
    assert_eq!(read(store, "c/head", None).await.unwrap(), "two");
    for _ in 0..2 {
        store.delete("c/head").await.unwrap();
        assert_eq!(read(store, "c/head", None).await, Err(ObjectError::NotFound));
    }
    let created = put(store, "c/head", "ten", Condition::IfVersion(second)).await;
    assert!(matches!(created, Ok(_) | Err(ObjectError::ConditionFailed)), "{created:?}");
    assert_eq!(read(store, "c/head", None).await.is_ok(), created.is_ok());
}

async fn odd_keys(store: &dyn Objects) {
    let odd = ["o/%2F%41", "o/...", "o/.hidden", "o/a b+c", "o/day=1&x?y#z", "o/x.tmp", "o/ü<>'~"];
    for key in odd {
        put(store, key, key, Condition::IfAbsent).await.unwrap();
        assert_eq!(read(store, key, None).await.unwrap(), key);
    }
    assert_eq!(keys(store, "o").await, odd);
    for key in odd {
        store.delete(key).await.unwrap();
    }
    assert!(keys(store, "o").await.is_empty());
    for key in ["", "/a", "a/", "a//b", "..", "../a", "a/../../b", "a/./b", "a\0", "a\nb"] {
        assert!(matches!(put(store, key, "x", Condition::Always).await, Err(ObjectError::Refused(_))), "{key:?}");
        assert!(matches!(read(store, key, None).await, Err(ObjectError::Refused(_))), "{key:?}");
        assert!(matches!(store.delete(key).await, Err(ObjectError::Refused(_))), "{key:?}");
    }
}

async fn listings(store: &dyn Objects, count: usize) {
    // A hyphen sorts before the slash, and a digit after it.
    let mut expected = vec!["l/1-a".to_owned(), "l/1/a/b".to_owned()];
    expected.extend((0..count).map(|index| format!("l/1/n{index:05}")));
    expected.push("l/10/a".to_owned());
    for key in expected.iter().rev() {
        put(store, key, "four", Condition::Always).await.unwrap();
    }
    assert_eq!(keys(store, "l").await, expected);
    assert_eq!(keys(store, "l/1/").await, expected[1..=count + 1]);
    assert!(keys(store, "l/1-a").await.is_empty() && keys(store, "none").await.is_empty());
    assert!(keys(store, "").await.contains(&expected[0]));
    let (mut children, mut page) = (std::collections::BTreeSet::new(), None);
    loop {
        let listing = store.list_shallow("l", page).await.unwrap();
        children.extend(listing.objects.iter().map(|it| it.key.split_inclusive('/').take(2).collect::<String>()));
        let Some(next) = listing.next else { break };
        page = Some(next);
    }
    assert_eq!(Vec::from_iter(children), ["l/1-a", "l/1/", "l/10/"]);
    let mut listing = store.list("l/10", None).await.unwrap();
    while listing.objects.is_empty() {
        listing = store.list("l/10", listing.next).await.unwrap();
    }
    let modified_ms = store.get("l/10/a", None).await.unwrap().modified_ms;
    assert_eq!((listing.objects[0].size_bytes, listing.objects[0].modified_ms / 1000), (4, modified_ms / 1000));
}
