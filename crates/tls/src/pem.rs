//! Parses keys and certificates in PEM format (RFC 7468). Text outside the blocks is ignored. Spaces may replace line
//! breaks, as they do when PEM text is inlined in a configuration file.
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

pub struct Block<'a> {
    /// The label of the BEGIN line, such as `CERTIFICATE`.
    pub label: &'a str,
    /// The decoded bytes, or `None` if the block has OpenSSL's legacy encryption headers.
    pub content: Option<Vec<u8>>,
}

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";

/// Splits PEM text into its blocks. The error describes the first malformed block.
pub fn blocks(text: &str) -> Result<Vec<Block<'_>>, String> {
    let mut blocks = Vec::new();
    let mut rest = text;
    while let Some((_, begun)) = rest.split_once(BEGIN) {
        let (label, begun) = begun.split_once(DASHES).ok_or("a BEGIN line is truncated")?;
        let end = format!("-----END {label}-----");
        let (body, after) = begun.split_once(&end).ok_or_else(|| format!("the block {label} has no END line"))?;
        rest = after;
        let content = match body.contains(':') {
            true => None,
            false => {
                let letters: String = body.split_whitespace().collect();
                Some(STANDARD.decode(letters).map_err(|_| format!("the block {label} is not in base64"))?)
            }
        };
        blocks.push(Block { label, content });
    }
    Ok(blocks)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_found_in_lines_and_in_one_line() {
        let lines = "Bag Attributes\n-----BEGIN A B-----\nAQID\r\nBA==\n-----END A B-----\n\n-----BEGIN C-----\n-----END C-----\n";
        for text in [lines.to_owned(), lines.replace(['\r', '\n'], " ")] {
            let found: Vec<_> = blocks(&text).unwrap().into_iter().map(|block| (block.label, block.content)).collect();
            assert_eq!(found, [("A B", Some(vec![1, 2, 3, 4])), ("C", Some(Vec::new()))]);
        }
    }

    #[test]
    fn a_broken_block_is_named() {
        assert!(blocks("-----BEGIN A-----\nAQID\n").is_err_and(|error| error.contains("the block A has no END")));
        assert!(blocks("-----BEGIN A-----\nA?ID\n-----END A-----").is_err_and(|error| error.contains("base64")));
        assert!(blocks("-----BEGIN A").is_err_and(|error| error.contains("truncated")));
        assert!(blocks("nothing").unwrap().is_empty());
    }
}
