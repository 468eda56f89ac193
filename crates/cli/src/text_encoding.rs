//! Decodes text files in UTF-8, with or without a byte-order mark, or in UTF-16. Rejects other encodings.
use crate::command_error::Failure;

/// The byte-order mark of UTF-8.
pub const MARK: &[u8] = b"\xef\xbb\xbf";

/// Decodes a text file. Error messages refer to the file as `what`.
pub fn decode(bytes: &[u8], what: &str) -> Result<String, Failure> {
    let utf_16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks::<2>().0.iter().map(|pair| unit([pair[0], pair[1]])).collect();
        String::from_utf16(&units).map_err(|_| Failure::new(format!("{what} begins like UTF-16 but is not valid")))
    };
    match bytes {
        [0xff, 0xfe, text @ ..] => utf_16(text, u16::from_le_bytes),
        [0xfe, 0xff, text @ ..] => utf_16(text, u16::from_be_bytes),
        _ => {
            let bytes = bytes.strip_prefix(MARK).unwrap_or(bytes);
            str::from_utf8(bytes).map(str::to_owned).map_err(|error| {
                let line = bytes[..error.valid_up_to()].split(|byte| *byte == b'\n').count();
                not_utf_8(format!("{what} is not UTF-8, in line {line}"))
            })
        }
    }
}

/// Builds the error for input that is not UTF-8, with advice on how to convert it.
pub fn not_utf_8(what: String) -> Failure {
    Failure::new(what).remedy("if it comes from an older Windows, convert it: iconv -f CP1252 -t UTF-8")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_editors_save_is_read_or_refused_by_name() {
        let saved: [&[u8]; 4] = [b"\xc3\xa9a", b"\xef\xbb\xbf\xc3\xa9a", b"\xff\xfe\xe9\0a\0", b"\xfe\xff\0\xe9\0a"];
        for bytes in saved {
            assert_eq!(decode(bytes, "offsets.csv").unwrap(), "\u{e9}a", "{bytes:x?}");
        }
        let failure = decode(b"a\n\xe9a", "offsets.csv").unwrap_err();
        assert_eq!(failure.what, "offsets.csv is not UTF-8, in line 2");
        assert!(decode(b"\xff\xfe\0\xd8", "offsets.csv").is_err());
    }
}
