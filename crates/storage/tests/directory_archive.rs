//! Keeps a log directory as text, with a line for each file: its name, its size, and the positions and bytes of the parts
//! that are not zero.
use std::path::Path;

use env::sim::Disk;

use crate::kafka_directory::{files, put};

pub fn write(disk: &Disk, archive: &Path) {
    let line = |(name, bytes): (String, Vec<u8>)| {
        let blocks = bytes.chunks(32).enumerate().filter(|(_, block)| block.iter().any(|byte| *byte != 0));
        let hex = |block: &[u8]| block.iter().map(|byte| format!("{byte:02x}")).collect::<Vec<_>>().concat();
        let blocks: Vec<_> = blocks.map(|(index, block)| format!(" {}:{}", index * 32, hex(block))).collect();
        format!("{name} {}{}\n", bytes.len(), blocks.concat())
    };
    std::fs::write(archive, files(disk).into_iter().map(line).collect::<String>()).unwrap();
}

pub fn read(archive: &Path) -> Disk {
    let disk = Disk::new(1);
    for line in std::fs::read_to_string(archive).unwrap().lines() {
        let fields: Vec<&str> = line.split(' ').collect();
        let mut bytes = vec![0; fields[1].parse().unwrap()];
        for (at, hex) in fields[2..].iter().filter_map(|part| part.split_once(':')) {
            for (index, byte) in bytes[at.parse::<usize>().unwrap()..][..hex.len() / 2].iter_mut().enumerate() {
                *byte = u8::from_str_radix(&hex[2 * index..][..2], 16).unwrap();
            }
        }
        put(&disk, fields[0], bytes);
    }
    disk
}
