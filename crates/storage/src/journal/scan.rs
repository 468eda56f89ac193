//! Reads the journal after a start: group by group along the chain, until the first that is not whole. If that group
//! was durable, or one behind it, this is damage: the walk notes what is lost and goes on with what is whole. Otherwise
//! the group is torn, and the journal ends before it. What a loss means for a log is not known here.
use std::path::{Path, PathBuf};

use ::record::{Offset, TopicId, TopicPartition};
use env::AlignedBuffer;

use super::BLOCK;
use super::header::{GoesOn, GroupHeader, GroupKind, JournalPlace, SECTOR};
use super::record::{Body, DATA_BYTES, HEAD_BYTES, JournalRecord, SegmentPlace};
use super::writer::{LanePoint, Slot, slot_path};
use crate::recovery::{OpenError, io_error};
use crate::segment::Summary;
use crate::settings::Durability;

/// What a walk has found.
#[derive(Debug, Default)]
pub(crate) struct Walked {
    pub groups: Vec<WalkedGroup>,
    /// The records of all groups, in their order.
    pub records: Vec<WalkedRecord>,
    /// Where the walk began.
    pub start: LanePoint,
    /// The point behind the last group.
    pub end: LanePoint,
    /// The newest group that is known to be durable.
    pub durable_group: u64,
    /// Groups that were durable and are not whole.
    pub damage: Vec<LaneDamage>,
    /// The journal ends at a torn group, of which only the header is whole.
    pub is_torn: bool,
}

/// A place where the journal does not hold what was acknowledged.
#[derive(Clone, Debug)]
pub(crate) struct LaneDamage {
    /// Up to this group something is missing.
    pub group: u64,
    pub place: JournalPlace,
    /// Something is lost, and nobody can say of which log.
    pub is_unattributed: bool,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct WalkedGroup {
    pub number: u64,
    pub place: JournalPlace,
    pub size_bytes: u64,
    /// The point behind this group.
    pub point: LanePoint,
    pub goes_on: GoesOn,
    /// How many records there are up to the end of this group.
    pub records_end: usize,
}

#[derive(Clone, Debug)]
pub(crate) struct WalkedRecord {
    pub group: u64,
    pub log_id: u64,
    pub previous_end: Offset,
    pub body: WalkedBody,
}

/// A record without its batches, which stay in the journal until they are wanted.
#[derive(Clone, Debug)]
pub(crate) enum WalkedBody {
    Create {
        topic_id: TopicId,
        name: TopicPartition,
        durability: Durability,
        log_start: Offset,
    },
    Data {
        end: Offset,
        place: SegmentPlace,
        lane: JournalPlace,
        size_bytes: u32,
    },
    Cut {
        to: Offset,
        high_watermark: Offset,
        set_aside: u32,
        left: Summary,
    },
    Delete,
    Faulty {
        from: Offset,
        to: Offset,
    },
    Identity {
        end: Offset,
        place: SegmentPlace,
        size_bytes: u32,
        crc: u32,
    },
    LogStart {
        to: Offset,
    },
    /// A damaged record in a group that was durable. Its log and previous end are what it says of itself.
    Lost {
        kind: u8,
        /// The record's end, if its batches end there too.
        confirmed_end: Option<Offset>,
    },
    Replace {
        from: Offset,
        to: Offset,
        compacted_end: Offset,
        summary: Summary,
    },
    Reset {
        log_start: Offset,
        base: Offset,
        set_aside: u32,
    },
    Synced {
        end: Offset,
        place: SegmentPlace,
        durability: Durability,
    },
    Truncate {
        to: Offset,
    },
    /// A kind that is in the format and was never written.
    Unserved,
}

impl WalkedRecord {
    /// `place` is where the record lies.
    pub(super) fn of(record: &JournalRecord<'_>, group: u64, place: JournalPlace) -> Self {
        let (log_id, previous_end) = (record.log_id, record.previous_end);
        Self { group, log_id, previous_end, body: walked_body(&record.body, place) }
    }
}

impl Walked {
    fn accept(&mut self, header: &GroupHeader, crc: u32) {
        self.durable_group = self.durable_group.max(header.durable_group);
        let place = JournalPlace { slot: header.place.slot, at: header.end_at() };
        self.end = LanePoint { number: header.number + 1, run: header.run, previous_crc: crc, place };
        self.groups.push(WalkedGroup {
            number: header.number,
            place: header.place,
            size_bytes: header.size_bytes,
            point: self.end,
            goes_on: header.goes_on,
            records_end: self.records.len(),
        });
    }

    fn lose(&mut self, header: &GroupHeader, is_unattributed: bool) {
        self.damage.push(LaneDamage { group: header.number, place: header.place, is_unattributed });
    }

    /// Where the journal goes on, as the last group says.
    pub fn goes_on(&self) -> GoesOn {
        self.groups.last().map_or(GoesOn::Unsaid, |group| group.goes_on)
    }

    /// Ends the journal before the group at `kept`. Returns the records that are not believed.
    pub fn end_before(&mut self, kept: usize) -> Vec<WalkedRecord> {
        let before = self.groups[..kept].last();
        self.end = before.map_or(self.start, |group| group.point);
        let records_end = before.map_or(0, |group| group.records_end);
        self.groups.truncate(kept);
        self.records.split_off(records_end)
    }
}

pub(crate) struct Walker<'a> {
    pub(super) slots: &'a [Slot],
    /// The header with which each file begins.
    pub(super) heads: Vec<Option<(GroupHeader, u32)>>,
    pub(super) buffer: ReadBuffer,
}

impl<'a> Walker<'a> {
    /// `directory` is that of the journal.
    pub fn new(directory: &Path, slots: &'a [Slot]) -> Result<Self, OpenError> {
        let mut buffer = ReadBuffer::new(directory);
        let mut heads = Vec::new();
        for slot in slots {
            let head = buffer.read_only(slot, 0, BLOCK as u64)?.and_then(GroupHeader::decode);
            heads.push(head.filter(|(header, _)| header.place == JournalPlace { slot: slot.number, at: 0 }));
        }
        Ok(Self { slots, heads, buffer })
    }

    /// The number of the group that each file begins with.
    pub fn heads(&self) -> Vec<Option<u64>> {
        self.heads.iter().map(|head| head.map(|(header, _)| header.number)).collect()
    }

    /// Walks from `start` on. `durable_group` is the newest group that the checkpoint knows to be durable. `keeps_torn`
    /// is a planted bug: of a torn group, what is whole is believed.
    pub fn walk(&mut self, start: LanePoint, durable_group: u64, keeps_torn: bool) -> Result<Walked, OpenError> {
        let mut walked = Walked { start, end: start, durable_group, ..Walked::default() };
        loop {
            let Some((header, crc)) = self.next_header(&walked.end)? else {
                if self.go_on_behind(&mut walked)? {
                    continue;
                }
                break;
            };
            let records_before = walked.records.len();
            if !self.take_records(&header, &mut walked.records)? {
                let torn = walked.records.split_off(records_before);
                if self.is_durable(&walked, &header)? {
                    let salvaged = self.salvage(&header)?;
                    walked.lose(&header, salvaged.is_incomplete);
                    walked.records.extend(salvaged.records);
                } else {
                    if keeps_torn {
                        walked.records.extend(torn);
                    }
                    walked.is_torn = true;
                    break;
                }
            }
            walked.accept(&header, crc);
        }
        Ok(walked)
    }

    /// Whether the walk may have ended too early: a file was cut or is gone, and the next group could have been in what
    /// is missing. A group goes to another file only if its own has no room for it.
    pub fn may_be_cut(&self, walked: &Walked, file_bytes: u64, group_bytes: u64) -> bool {
        let end = &walked.end;
        let is_short = |slot: &&Slot| slot.size_bytes < file_bytes / BLOCK as u64 * BLOCK as u64;
        let is_whole = |number: u32| self.slot(number).is_some_and(|slot| !is_short(&slot));
        match walked.goes_on() {
            GoesOn::Here => return !is_whole(end.place.slot),
            GoesOn::In(next) => return !is_whole(next),
            GoesOn::Unsaid => {}
        }
        let has_room = |slot: &Slot| slot.size_bytes.saturating_sub(end.place.at) >= group_bytes;
        let whole = || self.slots.iter().filter(|slot| !is_short(slot)).map(|slot| slot.number);
        if whole().max().is_some_and(|highest| highest as usize >= self.slots.len())
            && !self.slot(end.place.slot).is_some_and(has_room)
        {
            return true; // Files are numbered without a gap, so one is gone.
        }
        self.slots.iter().zip(&self.heads).filter(|(slot, _)| is_short(slot)).any(|(slot, head)| {
            let current = self.slot(end.place.slot);
            slot.number == end.place.slot || head.is_none() && !current.is_some_and(has_room)
        })
    }

    /// No header continues the chain. If a group behind is sound, or known to be durable, the journal is damaged here,
    /// and the walk goes on at the next sound group. False if the journal ends here.
    fn go_on_behind(&mut self, walked: &mut Walked) -> Result<bool, OpenError> {
        let end = walked.end;
        let Some((next, crc)) = self.resume_behind(&end)? else {
            if walked.durable_group >= end.number {
                let (group, place) = (walked.durable_group, end.place);
                walked.damage.push(LaneDamage { group, place, is_unattributed: true });
                // The next group must not take the number of a lost one.
                walked.end.number = walked.durable_group + 1;
            }
            return Ok(false);
        };
        let only_one = next.number == end.number + 1;
        // If the next group is of another run, the lost one opened that run, and had no records.
        let opens_run = only_one && next.run != end.run;
        let mut is_unattributed = !only_one;
        let mut blocks_bytes = 0;
        if only_one && !opens_run {
            let salvaged = self.salvage_headless(&end, &next)?;
            walked.records.extend(salvaged.records);
            (is_unattributed, blocks_bytes) = (salvaged.is_incomplete, salvaged.blocks_bytes);
        }
        walked.damage.push(LaneDamage { group: next.number - 1, place: end.place, is_unattributed });
        if blocks_bytes > 0 {
            let (number, place, records_end) = (end.number, end.place, walked.records.len());
            let size_bytes = blocks_bytes;
            let goes_on = GoesOn::Unsaid;
            walked.groups.push(WalkedGroup { number, place, size_bytes, point: end, goes_on, records_end });
        }
        // The walk goes on as if it had read the group before `next`.
        walked.end =
            LanePoint { number: next.number, run: next.run, previous_crc: next.previous_crc, place: next.place };
        let whole = self.take_records(&next, &mut Vec::new())?;
        if !whole && !self.is_durable(walked, &next)? {
            return Ok(false);
        }
        debug_assert!(self.header_at(next.place)?.is_some_and(|(_, found)| found == crc));
        Ok(true)
    }

    /// Whether this group was durable: some header says so, or one that comes behind it is there.
    fn is_durable(&mut self, walked: &Walked, header: &GroupHeader) -> Result<bool, OpenError> {
        if header.number <= walked.durable_group {
            return Ok(true);
        }
        let at = LanePoint { number: header.number, place: header.place, ..walked.end };
        Ok(self.resume_behind(&at)?.is_some())
    }

    /// The header that continues the chain: behind the last group, or at the beginning of another file. If an earlier
    /// recovery has ended the journal here, its opening group counts, and not the group that it discarded.
    fn next_header(&mut self, point: &LanePoint) -> Result<Option<(GroupHeader, u32)>, OpenError> {
        let here = self.header_at(point.place)?.filter(|(header, _)| continues(header, point));
        if here.is_some_and(|(header, _)| header.kind == GroupKind::Opening) {
            return Ok(here);
        }
        let elsewhere = || self.heads.iter().flatten().filter(|(header, _)| continues(header, point));
        let opening = elsewhere().find(|(header, _)| header.kind == GroupKind::Opening);
        Ok(opening.copied().or(here).or_else(|| elsewhere().next().copied()))
    }

    pub(super) fn slot(&self, number: u32) -> Option<&'a Slot> {
        self.slots.iter().find(|slot| slot.number == number)
    }

    pub(super) fn header_at(&mut self, place: JournalPlace) -> Result<Option<(GroupHeader, u32)>, OpenError> {
        let Some(slot) = self.slot(place.slot) else { return Ok(None) };
        let block = self.buffer.read(slot, place.at, BLOCK as u64)?;
        Ok(block.and_then(GroupHeader::decode).filter(|(header, _)| header.place == place))
    }

    /// Takes the group's records. False if the group is not whole.
    fn take_records(&mut self, header: &GroupHeader, records: &mut Vec<WalkedRecord>) -> Result<bool, OpenError> {
        let Some(slot) = self.slot(header.place.slot) else { return Ok(false) };
        let Some(bytes) = self.buffer.read(slot, header.place.at, header.blocks_bytes())? else { return Ok(false) };
        let content = &bytes[SECTOR..header.size_bytes as usize];
        let mut rest = content;
        for _ in 0..header.records {
            let at = header.place.at + (SECTOR + content.len() - rest.len()) as u64;
            let Some((record, behind)) = JournalRecord::decode(rest, header.run) else { return Ok(false) };
            records.push(WalkedRecord::of(&record, header.number, JournalPlace { slot: slot.number, at }));
            rest = behind;
        }
        Ok(rest.is_empty())
    }

    /// The batches of a data record.
    pub fn data(&mut self, lane: JournalPlace, size_bytes: u32) -> Result<Vec<u8>, OpenError> {
        let slot = self.slot(lane.slot).expect("the walk came through it");
        let first = lane.at / BLOCK as u64 * BLOCK as u64;
        let end = (lane.at + u64::from(size_bytes)).next_multiple_of(BLOCK as u64);
        let skip = (lane.at - first) as usize;
        let bytes = self.buffer.read(slot, first, end - first)?.expect("the walk has read it");
        Ok(bytes[skip..skip + size_bytes as usize].to_vec())
    }

    /// The bytes of a group, with its padding.
    pub fn group_bytes(&mut self, group: &WalkedGroup) -> Result<&[u8], OpenError> {
        let slot = self.slot(group.place.slot).expect("the walk came through it");
        let len = group.size_bytes.next_multiple_of(BLOCK as u64);
        Ok(self.buffer.read(slot, group.place.at, len)?.expect("the walk has read it"))
    }
}

/// Whether a group continues the chain. It has the next number, names the last header, and is of the same run or opens
/// a later one.
fn continues(header: &GroupHeader, point: &LanePoint) -> bool {
    header.number == point.number
        && header.previous_crc == point.previous_crc
        && (header.run == point.run || header.kind == GroupKind::Opening)
}

fn walked_body(body: &Body<'_>, record: JournalPlace) -> WalkedBody {
    match body {
        Body::Create { topic_id, partition, durability, log_start, topic } => WalkedBody::Create {
            topic_id: *topic_id,
            name: TopicPartition::new(*topic, *partition),
            durability: *durability,
            log_start: *log_start,
        },
        Body::Data { end, place, batches } => WalkedBody::Data {
            end: *end,
            place: *place,
            lane: JournalPlace { at: record.at + (HEAD_BYTES + DATA_BYTES) as u64, ..record },
            size_bytes: batches.len() as u32,
        },
        Body::Cut { to, high_watermark, set_aside, left, .. } => {
            WalkedBody::Cut { to: *to, high_watermark: *high_watermark, set_aside: *set_aside, left: *left }
        }
        Body::Delete => WalkedBody::Delete,
        Body::Faulty { from, to } => WalkedBody::Faulty { from: *from, to: *to },
        Body::Identity { end, place, size_bytes, crc } => {
            WalkedBody::Identity { end: *end, place: *place, size_bytes: *size_bytes, crc: *crc }
        }
        Body::LogStart { to } => WalkedBody::LogStart { to: *to },
        Body::Replace { from, to, compacted_end, summary } => {
            WalkedBody::Replace { from: *from, to: *to, compacted_end: *compacted_end, summary: *summary }
        }
        Body::Reset { log_start, base, set_aside } => {
            WalkedBody::Reset { log_start: *log_start, base: *base, set_aside: *set_aside }
        }
        Body::SwapIn { .. } => WalkedBody::Unserved,
        Body::Synced { end, place, durability } => {
            WalkedBody::Synced { end: *end, place: *place, durability: *durability }
        }
        Body::Truncate { to, .. } => WalkedBody::Truncate { to: *to },
    }
}

/// A piece of one file in memory that O_DIRECT accepts.
pub(super) struct ReadBuffer {
    directory: PathBuf,
    buffer: AlignedBuffer,
    slot: u32,
    start: u64,
    len: u64,
}

const READ_BYTES: u64 = 1 << 20;

impl ReadBuffer {
    fn new(directory: &Path) -> Self {
        Self { directory: directory.to_owned(), buffer: AlignedBuffer::new(0), slot: 0, start: 0, len: 0 }
    }

    /// Whole blocks; `None` if the file does not have them.
    pub(super) fn read(&mut self, slot: &Slot, at: u64, len: u64) -> Result<Option<&[u8]>, OpenError> {
        self.read_ahead(slot, at, len, READ_BYTES)
    }

    /// As `read`, without reading ahead.
    fn read_only(&mut self, slot: &Slot, at: u64, len: u64) -> Result<Option<&[u8]>, OpenError> {
        self.read_ahead(slot, at, len, len)
    }

    fn read_ahead(&mut self, slot: &Slot, at: u64, len: u64, ahead: u64) -> Result<Option<&[u8]>, OpenError> {
        let Some(end) = at.checked_add(len).filter(|end| *end <= slot.size_bytes) else { return Ok(None) };
        let is_here = slot.number == self.slot && self.start <= at && end <= self.start + self.len;
        if !is_here {
            let wanted = len.max(ahead).min(slot.size_bytes - at);
            if (self.buffer.len() as u64) < wanted {
                self.buffer = AlignedBuffer::new(wanted as usize);
            }
            let read = slot.file.read_at(&mut self.buffer[..wanted as usize], at);
            let read = read.map_err(|error| io_error(&slot_path(&self.directory, slot.number), &error))?;
            (self.slot, self.start, self.len) = (slot.number, at, read as u64);
            if (read as u64) < len {
                return Ok(None);
            }
        }
        let skip = (at - self.start) as usize;
        Ok(Some(&self.buffer[skip..skip + len as usize]))
    }
}
