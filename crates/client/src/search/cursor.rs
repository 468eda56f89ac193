//! The place at which a search goes on, as a short text.
use std::fmt;
use std::str::FromStr;

/// One offset for each selected partition, in their order. It is `None` for a partition that has never been reached.
/// The text is the offsets in hexadecimal, with dots between them.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Cursor(pub(super) Vec<Option<i64>>);

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, offset) in self.0.iter().enumerate() {
            f.write_str(if index == 0 { "" } else { "." })?;
            match offset {
                Some(offset) => write!(f, "{offset:x}")?,
                None => f.write_str("_")?,
            }
        }
        Ok(())
    }
}

impl FromStr for Cursor {
    type Err = ();

    fn from_str(text: &str) -> Result<Cursor, ()> {
        let offset = |text| match text {
            "_" => Ok(None),
            _ => i64::from_str_radix(text, 16).ok().filter(|offset| *offset >= 0).map(Some).ok_or(()),
        };
        text.split('.').map(offset).collect::<Result<_, _>>().map(Cursor)
    }
}
