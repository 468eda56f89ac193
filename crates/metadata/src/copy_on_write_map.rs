//! A persistent ordered map: a copy-on-write B+ tree of reference-counted nodes. A clone copies one pointer, and an
//! update copies at most one path, so an image of a million partitions can be published after every record.
//!
//! `imbl::OrdMap` would do the same, but its licence (MPL-2.0) is not among the permissive ones that Ottla allows.

use std::borrow::Borrow;
use std::fmt;
use std::ops::Index;
use std::sync::Arc;

/// The maximum number of entries in a tree node. It is small, since a write copies a shared node whole.
const ENTRIES_MAX: usize = 32;
/// A node with fewer entries than this is merged with a sibling, if both fit into one node.
const ENTRIES_LOW: usize = ENTRIES_MAX / 4;

pub struct PersistentMap<K, V> {
    root: Arc<Node<K, V>>,
    len: usize,
}

#[derive(Clone)]
enum Node<K, V> {
    Leaf(Vec<(K, V)>),
    /// The children of an inner node. Each has a lower bound of its keys, above all keys of the previous child.
    Inner(Vec<Child<K, V>>),
}

type Child<K, V> = (K, Arc<Node<K, V>>);

impl<K, V> Clone for PersistentMap<K, V> {
    fn clone(&self) -> Self {
        Self { root: self.root.clone(), len: self.len }
    }
}

impl<K, V> Default for PersistentMap<K, V> {
    fn default() -> Self {
        Self { root: Arc::new(Node::Leaf(Vec::new())), len: 0 }
    }
}

impl<K, V> PersistentMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Iterates over all entries in key order.
    pub fn iter(&self) -> Iter<'_, K, V> {
        let mut iter = Iter { path: Vec::new(), leaf: [].iter() };
        iter.descend(&self.root);
        iter
    }

    pub fn keys(&self) -> impl Iterator<Item = &K> {
        self.iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }
}

impl<K: Ord + Clone, V: Clone> PersistentMap<K, V> {
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).is_some()
    }

    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let mut node = &*self.root;
        loop {
            match node {
                Node::Inner(children) => node = &children[child_of(children, key)].1,
                Node::Leaf(entries) => {
                    let at = entries.binary_search_by(|(other, _)| other.borrow().cmp(key)).ok()?;
                    return Some((&entries[at].0, &entries[at].1));
                }
            }
        }
    }

    /// Returns a mutable reference to a value, after copying any shared nodes on the path to it.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        self.get(key)?; // Return early for a missing key, so that no nodes are copied.
        self.get_mut_for_write(key)
    }

    /// Like [`Self::get_mut`] in half the time, for a key that is likely to exist or is inserted otherwise. The path is
    /// copied even if the key is missing.
    pub(crate) fn get_mut_for_write<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let mut node = Arc::make_mut(&mut self.root);
        loop {
            match node {
                Node::Inner(children) => {
                    let at = child_of(children, key);
                    node = Arc::make_mut(&mut children[at].1);
                }
                Node::Leaf(entries) => {
                    let at = entries.binary_search_by(|(other, _)| other.borrow().cmp(key)).ok()?;
                    return Some(&mut entries[at].1);
                }
            }
        }
    }

    /// Inserts an entry, and returns the key's previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (before, split) = Arc::make_mut(&mut self.root).insert(key, value);
        if let Some((key, right)) = split {
            let left = std::mem::replace(&mut self.root, Arc::new(Node::Leaf(Vec::new())));
            let least = left.first_key().expect("a node that was split has entries").clone();
            self.root = Arc::new(Node::Inner(vec![(least, left), (key, right)]));
        }
        self.len += usize::from(before.is_none());
        before
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        self.get(key)?;
        let removed = Arc::make_mut(&mut self.root).remove(key);
        self.len -= 1;
        while let Node::Inner(children) = &*self.root
            && children.len() == 1
        {
            self.root = children[0].1.clone();
        }
        removed
    }

    /// Iterates in key order over the entries whose keys are at least `from`.
    pub fn range_from<Q: Ord + ?Sized>(&self, from: &Q) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let mut iter = Iter { path: Vec::new(), leaf: [].iter() };
        let mut node = &*self.root;
        loop {
            match node {
                Node::Inner(children) => {
                    let at = child_of(children, from);
                    iter.path.push(children[at + 1..].iter());
                    node = &children[at].1;
                }
                Node::Leaf(entries) => {
                    let at = entries.partition_point(|(key, _)| key.borrow() < from);
                    iter.leaf = entries[at..].iter();
                    return iter;
                }
            }
        }
    }
}

/// The index of the child whose key range includes `key`.
fn child_of<K: Borrow<Q>, Q: Ord + ?Sized, C>(children: &[(K, C)], key: &Q) -> usize {
    children.partition_point(|(least, _)| least.borrow() <= key).saturating_sub(1)
}

impl<K, V> Node<K, V> {
    fn len(&self) -> usize {
        match self {
            Node::Inner(children) => children.len(),
            Node::Leaf(entries) => entries.len(),
        }
    }
}

impl<K: Ord + Clone, V: Clone> Node<K, V> {
    fn first_key(&self) -> Option<&K> {
        match self {
            Node::Inner(children) => children.first().map(|(key, _)| key),
            Node::Leaf(entries) => entries.first().map(|(key, _)| key),
        }
    }

    /// Returns the key's previous value, and the new right sibling if this node had to be split.
    fn insert(&mut self, key: K, value: V) -> (Option<V>, Option<Child<K, V>>) {
        match self {
            Node::Leaf(entries) => match entries.binary_search_by(|(other, _)| other.cmp(&key)) {
                Ok(at) => (Some(std::mem::replace(&mut entries[at].1, value)), None),
                Err(at) => {
                    insert_entry(entries, at, (key, value));
                    let right = split(entries, at);
                    (None, right.map(|right| (right[0].0.clone(), Arc::new(Node::Leaf(right)))))
                }
            },
            Node::Inner(children) => {
                let at = child_of(children, &key);
                if key < children[at].0 {
                    children[at].0 = key.clone();
                }
                let (before, split_child) = Arc::make_mut(&mut children[at].1).insert(key, value);
                let Some(new) = split_child else { return (before, None) };
                insert_entry(children, at + 1, new);
                let right = split(children, at + 1);
                (before, right.map(|right| (right[0].0.clone(), Arc::new(Node::Inner(right)))))
            }
        }
    }

    fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        match self {
            Node::Leaf(entries) => {
                let at = entries.binary_search_by(|(other, _)| other.borrow().cmp(key)).ok()?;
                Some(entries.remove(at).1)
            }
            Node::Inner(children) => {
                let at = child_of(children, key);
                let removed = Arc::make_mut(&mut children[at].1).remove(key);
                match children[at].1.len() {
                    0 if children.len() > 1 => drop(children.remove(at)),
                    len if len < ENTRIES_LOW && children.len() > 1 => join(children, at.min(children.len() - 2)),
                    _ => {}
                }
                removed
            }
        }
    }
}

/// Makes room for a few entries at a time, since doubling the capacity would leave most nodes half empty.
fn insert_entry<T>(entries: &mut Vec<T>, at: usize, entry: T) {
    if entries.len() == entries.capacity() {
        entries.reserve_exact((entries.len() / 2).clamp(1, ENTRIES_LOW));
    }
    entries.insert(at, entry);
}

/// Splits an overfull node after an insertion at index `at`. Ascending insertions leave the left node full.
fn split<T>(entries: &mut Vec<T>, at: usize) -> Option<Vec<T>> {
    if entries.len() <= ENTRIES_MAX {
        return None;
    }
    let is_append = at + 1 == entries.len();
    let right = entries.split_off(if is_append { entries.len() - 1 } else { entries.len() / 2 });
    entries.shrink_to_fit();
    Some(right)
}

/// Merges the child at index `left` with its right sibling, if both fit into one node.
fn join<K: Clone, V: Clone>(children: &mut Vec<Child<K, V>>, left: usize) {
    if children[left].1.len() + children[left + 1].1.len() > ENTRIES_MAX {
        return;
    }
    let (_, right) = children.remove(left + 1);
    match (Arc::make_mut(&mut children[left].1), Arc::unwrap_or_clone(right)) {
        (Node::Inner(left), Node::Inner(right)) => left.extend(right),
        (Node::Leaf(left), Node::Leaf(right)) => left.extend(right),
        _ => unreachable!("all leaves are at one depth"),
    }
}

pub struct Iter<'a, K, V> {
    /// For each inner node above the current leaf, the children that are still to be visited.
    path: Vec<std::slice::Iter<'a, Child<K, V>>>,
    leaf: std::slice::Iter<'a, (K, V)>,
}

impl<'a, K, V> Iter<'a, K, V> {
    /// Goes down to the first leaf below a node.
    fn descend(&mut self, node: &'a Node<K, V>) {
        let mut node = node;
        loop {
            match node {
                Node::Leaf(entries) => {
                    self.leaf = entries.iter();
                    return;
                }
                Node::Inner(children) => {
                    let mut children = children.iter();
                    let Some((_, first)) = children.next() else { return };
                    self.path.push(children);
                    node = first;
                }
            }
        }
    }
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.leaf.next() {
                return Some((key, value));
            }
            match self.path.last_mut()?.next() {
                Some((_, child)) => self.descend(child),
                None => drop(self.path.pop()),
            }
        }
    }
}

impl<'a, K, V> IntoIterator for &'a PersistentMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Iter<'a, K, V> {
        self.iter()
    }
}

impl<K: Ord + Clone + Borrow<Q>, V: Clone, Q: Ord + ?Sized> Index<&Q> for PersistentMap<K, V> {
    type Output = V;

    /// Panics if there is no such key.
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the key is there")
    }
}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for PersistentMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for PersistentMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other.iter())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    impl<K: Ord + Clone, V: Clone> PersistentMap<K, V> {
        /// Asserts the order of the keys, the size of the nodes, and that all leaves are at one depth.
        fn check(&self) {
            fn walk<K: Ord + Clone, V: Clone>(node: &Node<K, V>, least: Option<&K>) -> usize {
                match node {
                    Node::Leaf(entries) => {
                        assert!(entries.is_sorted_by(|left, right| left.0 < right.0) && entries.len() <= ENTRIES_MAX);
                        assert!(least.is_none_or(|least| entries.first().is_none_or(|(first, _)| least <= first)));
                        0
                    }
                    Node::Inner(children) => {
                        assert!(!children.is_empty() && children.len() <= ENTRIES_MAX);
                        assert!(children.is_sorted_by(|left, right| left.0 < right.0));
                        let depths: Vec<usize> = children.iter().map(|(key, child)| walk(child, Some(key))).collect();
                        assert!(depths.windows(2).all(|pair| pair[0] == pair[1]), "leaves at one depth");
                        depths[0] + 1
                    }
                }
            }
            walk(&self.root, None);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn a_tree_is_an_ordered_map_and_its_clones_keep_what_they_held(
            steps in proptest::collection::vec((0u8..10, 0u16..400, any::<u8>()), 1..1500),
        ) {
            let (mut tree, mut map) = (PersistentMap::default(), BTreeMap::new());
            let mut kept = Vec::new();
            for (action, key, value) in steps {
                match action {
                    0..=5 => prop_assert_eq!(tree.insert(key, value), map.insert(key, value)),
                    6..=8 => prop_assert_eq!(tree.remove(&key), map.remove(&key)),
                    _ => {
                        if let Some(found) = tree.get_mut(&key) {
                            *found = value;
                            map.insert(key, value);
                        }
                        kept.push((tree.clone(), map.clone()));
                    }
                }
                prop_assert_eq!(tree.len(), map.len());
                prop_assert_eq!(tree.get(&key), map.get(&key));
            }
            tree.check();
            kept.push((tree, map));
            for (tree, map) in &kept {
                prop_assert!(tree.iter().eq(map.iter()));
            }
            let (tree, map) = kept.last().expect("the last one was just added");
            for from in (0..420).step_by(7) {
                prop_assert!(tree.range_from(&from).eq(map.range(from..)));
            }
        }
    }

    /// Counts the nodes in the subtree of `node` that are not in `other`, and so are not shared.
    fn own_nodes<K, V>(node: &Arc<Node<K, V>>, other: &[*const Node<K, V>]) -> usize {
        if other.contains(&Arc::as_ptr(node)) {
            return 0; // A shared node shares all nodes below it, too.
        }
        let children = match &**node {
            Node::Inner(children) => children.as_slice(),
            Node::Leaf(_) => &[],
        };
        1 + children.iter().map(|(_, child)| own_nodes(child, other)).sum::<usize>()
    }

    fn all_nodes<K, V>(node: &Arc<Node<K, V>>, found: &mut Vec<*const Node<K, V>>) {
        found.push(Arc::as_ptr(node));
        if let Node::Inner(children) = &**node {
            children.iter().for_each(|(_, child)| all_nodes(child, found));
        }
    }

    #[test]
    fn a_change_copies_one_path_however_large_the_tree_is() {
        let mut tree = PersistentMap::default();
        for key in 0..100_000 {
            tree.insert(key, 0);
        }
        let before = tree.clone();
        let mut nodes = Vec::new();
        all_nodes(&before.root, &mut nodes);
        assert!(nodes.len() > 3000);
        tree.insert(54_321, 1);
        assert!((2..=4).contains(&own_nodes(&tree.root, &nodes)), "the path to a leaf, and no more");
        tree.remove(&77_777);
        assert!(own_nodes(&tree.root, &nodes) <= 8);
        assert_eq!((before.get(&54_321), before.get(&77_777)), (Some(&0), Some(&0)));
    }

    #[test]
    fn keys_in_order_fill_their_nodes() {
        let mut tree = PersistentMap::default();
        for key in 0..10_000 {
            tree.insert(key, ());
        }
        tree.check();
        let Node::Inner(children) = &*tree.root else { panic!("10,000 entries need more than a leaf") };
        assert!(children.len() <= 10, "{} children", children.len());
        let Node::Inner(first) = &*children[0].1 else { panic!("10,000 entries need three levels") };
        assert_eq!(first.capacity(), ENTRIES_MAX, "a full node has no spare capacity");
        (0..10_000).for_each(|key| assert!(tree.remove(&key).is_some()));
        assert!(tree.is_empty() && tree.iter().next().is_none());
    }
}
