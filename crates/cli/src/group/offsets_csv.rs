//! Reads and writes offsets as CSV lines of `topic,partition,offset`, the export format of kafka-consumer-groups. The
//! offset `-` means that none is committed, which undoing a reset may need.

use std::fmt::Write as _;

use client::admin::offset_reset::TargetOffsets;
use record::TopicPartition;

use crate::command_error::Failure;

pub fn parse(text: &str) -> Result<TargetOffsets, Failure> {
    let mut goals = TargetOffsets::new();
    for (index, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let goal = goal(line).ok_or_else(|| {
            Failure::new(format!("line {}: `{line}` is not of the form topic,partition,offset", index + 1))
                .remedy("the offset is a number, or - for none")
        })?;
        goals.insert(goal.0, goal.1);
    }
    Ok(goals)
}

fn goal(line: &str) -> Option<(TopicPartition, Option<i64>)> {
    // kafka-consumer-groups may put topic names in quotes.
    let fields: Vec<&str> = line.split(',').map(|field| field.trim().trim_matches('"')).collect();
    let [topic, partition, offset] = fields[..] else { return None };
    let number = |text: &str| text.parse::<i64>().ok().filter(|number| *number >= 0);
    let partition = i32::try_from(number(partition)?).ok()?;
    let offset = if offset == "-" { None } else { Some(number(offset)?) };
    (!topic.is_empty()).then(|| (TopicPartition::new(topic, partition), offset))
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
        assert_eq!(parse(&write(&goals)).unwrap(), goals);
        assert_eq!(parse("# a note\n\n \"z\" , 3 , 9223372036854775807 \na.b-c,0,7\na.b-c,11,-").unwrap(), goals);
        for wrong in ["a", "a,0", "a,0,1,2", "a,x,1", "a,0,-1", "a,-1,0", ",0,0", "a,0,"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
