//! CRC-32C, the checksum of record batches and of every file that Ottla writes.

use crc_fast::{CrcAlgorithm, Digest};

pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// The checksum of the concatenation of `parts`.
pub fn crc32c_of_parts<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> u32 {
    let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
    parts.into_iter().for_each(|part| digest.update(part));
    digest.finalize() as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The code takes different paths by length and by alignment, so all short lengths are tried at odd addresses too.
    #[test]
    fn checksums_equal_those_of_another_implementation() {
        let bytes: Vec<u8> = (0..70_000_u32).map(|index| (index.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
        for len in (0..1100).chain([4096, 16_383, 65_537]) {
            for start in [0, 1, 7, 21, 63] {
                let bytes = &bytes[start..start + len];
                let (expected, (first, second)) = (::crc32c::crc32c(bytes), bytes.split_at(start.min(len)));
                assert_eq!((crc32c(bytes), crc32c_of_parts([first, second])), (expected, expected), "{start}, {len}");
            }
        }
    }
}
