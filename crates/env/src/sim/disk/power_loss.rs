//! Models which unsynced changes can survive a power loss together.
//!
//! Pages survive independently of each other, whole or torn at 512-byte sectors. A later file length implies the
//! earlier ones. Directory entries behave as in a journaling file system: a rename is atomic, changes to the same entry
//! survive in order, and different entries are independent.
use std::collections::{BTreeMap, BTreeSet};

use super::file_system::{Change, Pending};
use super::pages::Sectors;
use crate::sim::SeededRng;

/// An unsynced change to the disk.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Effect {
    /// The number of the disk call that made the change.
    pub operation: u64,
    pub path: String,
    pub kind: EffectKind,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum EffectKind {
    /// A write to the 4 KiB page `index`. `changed` has one bit for each 512-byte sector that it modified.
    Page {
        index: u64,
        changed: Sectors,
    },
    Length(u64),
    /// A directory entry was created, removed or renamed.
    Name,
}

/// What happens to one unsynced change in a power loss. A change marked as lost survives anyway if a surviving change
/// depends on it.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum Fate {
    Lost,
    Survives,
    /// Only these sectors of a page survive. A file length or a directory entry cannot tear, and survives whole.
    Torn(Sectors),
}

impl Fate {
    pub(super) fn sectors(self) -> Sectors {
        match self {
            Fate::Lost => 0,
            Fate::Survives => Sectors::MAX,
            Fate::Torn(sectors) => sectors,
        }
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Tearing {
    /// Page writes are atomic.
    Never,
    At512,
}

impl From<&Pending> for Effect {
    fn from(pending: &Pending) -> Self {
        let kind = match &pending.change {
            Change::Page { index, changed, .. } => EffectKind::Page { index: *index, changed: *changed },
            Change::Length { len, .. } => EffectKind::Length(*len),
            Change::Names(_) => EffectKind::Name,
        };
        Self { operation: pending.operation, path: pending.path.to_string(), kind }
    }
}

/// Flags the chosen changes, and the earlier changes that they depend on.
pub fn with_prerequisites(pending: &[Pending], chosen: impl Fn(usize) -> bool) -> Vec<bool> {
    let mut needed = vec![false; pending.len()];
    let mut names = BTreeSet::new();
    let mut lengths = BTreeSet::new();
    for index in (0..pending.len()).rev() {
        needed[index] = chosen(index);
        match &pending[index].change {
            Change::Page { .. } => {}
            Change::Length { inode, .. } => {
                needed[index] |= lengths.contains(inode);
                if needed[index] {
                    lengths.insert(*inode);
                }
            }
            Change::Names(changed) => {
                needed[index] |= changed.iter().any(|(dir, name, _)| names.contains(&(*dir, name.as_str())));
                if needed[index] {
                    names.extend(changed.iter().map(|(dir, name, _)| (*dir, name.as_str())));
                }
            }
        }
    }
    needed
}

/// Randomly decides which unsynced changes survive. The survival rate itself varies between power losses.
pub fn random_fates(pending: &[Pending], tearing: Tearing, rng: &mut SeededRng) -> Vec<Fate> {
    const SURVIVAL: [f64; 6] = [0.0, 0.1, 0.5, 0.5, 0.9, 1.0];
    let [pages, lengths, names] = [(); 3].map(|()| *rng.pick(&SURVIVAL));
    let tears = if tearing == Tearing::At512 { 0.2 } else { 0.0 };
    let mut fate = |pending: &Pending| {
        let survival = match &pending.change {
            Change::Page { .. } => pages,
            Change::Length { .. } => lengths,
            Change::Names(_) => names,
        };
        match &pending.change {
            Change::Page { .. } if rng.happens(tears) => Fate::Torn(rng.next_u64() as Sectors),
            _ if rng.happens(survival) => Fate::Survives,
            _ => Fate::Lost,
        }
    };
    pending.iter().map(&mut fate).collect()
}

/// All power loss outcomes that leave different disk images, or a sample of `max` if there are more. The first outcome
/// loses every change, and the second one of a sample keeps every change.
pub fn distinct_fates(pending: &[Pending], tearing: Tearing, max: usize, rng: &mut SeededRng) -> Vec<Vec<Fate>> {
    let groups = independent_groups(pending, tearing);
    let count = groups.iter().try_fold(1usize, |count, group| count.checked_mul(group.len()));
    let nothing = vec![Fate::Lost; pending.len()];
    if let Some(count) = count.filter(|count| *count <= max) {
        let nth = |mut number: usize| {
            let mut fates = nothing.clone();
            for group in &groups {
                for (index, fate) in &group[number % group.len()] {
                    fates[*index] = *fate;
                }
                number /= group.len();
            }
            fates
        };
        return (0..count).map(nth).collect();
    }
    let mut all = vec![nothing, vec![Fate::Survives; pending.len()]];
    while all.len() < max {
        all.push(random_fates(pending, tearing, rng));
    }
    all.truncate(max);
    all
}

type Choice = Vec<(usize, Fate)>;

/// Splits the unsynced changes into independent groups, and lists each group's outcomes, starting with total loss.
fn independent_groups(pending: &[Pending], tearing: Tearing) -> Vec<Vec<Choice>> {
    let mut versions: BTreeMap<(u64, Option<u64>), Vec<Choice>> = BTreeMap::new();
    let mut names = Vec::new();
    for (index, pending) in pending.iter().enumerate() {
        let (key, torn) = match &pending.change {
            Change::Page { inode, index, changed, .. } if tearing == Tearing::At512 => {
                ((*inode, Some(*index)), tears(*changed))
            }
            Change::Page { inode, index, .. } => ((*inode, Some(*index)), Vec::new()),
            Change::Length { inode, .. } => ((*inode, None), Vec::new()),
            Change::Names(_) => {
                names.push(index);
                continue;
            }
        };
        // Only the newest surviving version of a page or a length affects the result.
        let choices = versions.entry(key).or_insert_with(|| vec![Vec::new()]);
        choices.push(vec![(index, Fate::Survives)]);
        choices.extend(torn.into_iter().map(|sectors| vec![(index, Fate::Torn(sectors))]));
    }
    let mut groups: Vec<Vec<Choice>> = versions.into_values().collect();
    groups.extend(connected_names(pending, &names).into_iter().map(|group| closed_sets(pending, &group)));
    groups
}

/// The sector subsets to try for a torn write: all of them if few sectors changed, and otherwise the halves and the
/// first and last sector.
fn tears(changed: Sectors) -> Vec<Sectors> {
    let proper = |sectors: &Sectors| *sectors != 0 && *sectors != changed && sectors & !changed == 0;
    if changed.count_ones() <= 3 {
        return (1..Sectors::MAX).filter(proper).collect();
    }
    let first = 1 << changed.trailing_zeros();
    let last = 1 << (Sectors::BITS - 1 - changed.leading_zeros());
    let candidates = [first, last, changed & 0x0f, changed & 0xf0, changed & !first, changed & !last];
    BTreeSet::from(candidates).into_iter().filter(proper).collect()
}

/// Groups the directory changes that touch the same entry, directly or transitively.
fn connected_names(pending: &[Pending], names: &[usize]) -> Vec<Vec<usize>> {
    let keys = |index: usize| match &pending[index].change {
        Change::Names(changed) => changed.iter().map(|(dir, name, _)| (*dir, name.clone())).collect(),
        _ => BTreeSet::new(),
    };
    type Group = (BTreeSet<(u64, String)>, Vec<usize>);
    let mut groups: Vec<Group> = Vec::new();
    for &index in names {
        let mut joined = (keys(index), Vec::new());
        let (touched, apart): (Vec<_>, Vec<_>) = groups.into_iter().partition(|group| !group.0.is_disjoint(&joined.0));
        for group in touched {
            joined.0.extend(group.0);
            joined.1.extend(group.1);
        }
        joined.1.push(index);
        joined.1.sort_unstable();
        groups = apart;
        groups.push(joined);
    }
    groups.into_iter().map(|group| group.1).collect()
}

/// All subsets of `group` that include the changes that their members depend on. The subsets grow one change at a time,
/// so a long dependency chain does not cost exponential time.
fn closed_sets(pending: &[Pending], group: &[usize]) -> Vec<Choice> {
    const SETS_MAX: usize = 4096;
    let mut sets: BTreeSet<Vec<usize>> = BTreeSet::from([Vec::new()]);
    for &added in group {
        let mut grown = BTreeSet::new();
        for set in &sets {
            let needed = with_prerequisites(&pending[..=added], |index| index == added || set.contains(&index));
            let closed: Vec<usize> = group.iter().copied().filter(|index| *index <= added && needed[*index]).collect();
            grown.insert(closed);
        }
        sets.extend(grown);
        if sets.len() >= SETS_MAX {
            break;
        }
    }
    let choice = |set: Vec<usize>| set.into_iter().map(|index| (index, Fate::Survives)).collect();
    sets.into_iter().map(choice).collect()
}
