//! Reads and writes offsets as CSV lines of `topic,partition,offset`, the export format of kafka-consumer-groups. The
//! offset `-` means that none is committed, which undoing a reset may need. A fourth column, if there is one, is the
//! offset that the group is expected to have now.

use std::fmt::Write as _;

use client::admin::offset_reset::TargetOffsets;
use record::TopicPartition;

use crate::command_error::Failure;

/// Returns the new offsets, and the expected ones.
pub fn parse(text: &str) -> Result<(TargetOffsets, TargetOffsets), Failure> {
    let (mut goals, mut expected) = (TargetOffsets::new(), TargetOffsets::new());
    for (index, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (partition, offsets) = parse_line(line).ok_or_else(|| {
            Failure::new(format!("line {}: `{line}` is not of the form topic,partition,offset", index + 1))
                .remedy("the offset is a number, or - for none; the expected offset may follow it")
        })?;
        expected.extend(offsets.get(1).map(|offset| (partition.clone(), *offset)));
        goals.insert(partition, offsets[0]);
    }
    Ok((goals, expected))
}

/// Returns the partition of a line, and its one or two offsets.
fn parse_line(line: &str) -> Option<(TopicPartition, Vec<Option<i64>>)> {
    // kafka-consumer-groups may put topic names in quotes.
    let fields: Vec<&str> = line.split(',').map(|field| field.trim().trim_matches('"')).collect();
    let [topic, partition, ref offsets @ ..] = fields[..] else { return None };
    let number = |text: &str| text.parse::<i64>().ok().filter(|number| *number >= 0);
    let partition = i32::try_from(number(partition)?).ok()?;
    let offsets = offsets.iter().map(|&offset| if offset == "-" { Some(None) } else { number(offset).map(Some) });
    let offsets: Vec<Option<i64>> = offsets.collect::<Option<_>>()?;
    (!topic.is_empty() && matches!(offsets.len(), 1 | 2)).then(|| (TopicPartition::new(topic, partition), offsets))
}

pub fn write(goals: &TargetOffsets) -> String {
    let mut text = String::new();
    for (place, offset) in goals {
        let _ = match offset {
            Some(offset) => writeln!(text, "{},{},{offset}", place.topic, place.partition),
            None => writeln!(text, "{},{},-", place.topic, place.partition),
        };
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_written_is_read_again() {
        let goals = TargetOffsets::from([
            (TopicPartition::new("a.b-c", 0), Some(7)),
            (TopicPartition::new("a.b-c", 11), None),
            (TopicPartition::new("z", 3), Some(i64::MAX)),
        ]);
        assert_eq!(parse(&write(&goals)).unwrap(), (goals.clone(), TargetOffsets::new()));
        assert_eq!(parse("# a note\n\n \"z\" , 3 , 9223372036854775807 \na.b-c,0,7\na.b-c,11,-").unwrap().0, goals);
        let expected =
            TargetOffsets::from([(TopicPartition::new("a", 0), None), (TopicPartition::new("a", 2), Some(5))]);
        assert_eq!(parse("a,0,1,-\na,1,1\na,2,-,5").unwrap().1, expected);
        for wrong in ["a", "a,0", "a,0,1,2,3", "a,0,1,x", "a,x,1", "a,0,-1", "a,-1,0", ",0,0", "a,0,"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
