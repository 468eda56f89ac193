//! Finds the character between the cells of a CSV file.
use super::rows::Rows;
use crate::command_error::Failure;

const CANDIDATES: [u8; 4] = *b",;\t|";
const SAMPLE_ROWS: usize = 1000;

/// What the first rows look like with one of the candidates.
struct Trial {
    separator: u8,
    header_cells: usize,
    /// The line of the first row that has another number of cells than the header, or 0 if its quotes are wrong.
    misfit_line: Option<u64>,
}

pub fn parse(text: &str) -> Result<u8, String> {
    match crate::record_format::separator(text)?[..] {
        [byte] if can_separate(byte) => Ok(byte),
        _ => Err(format!("`{text}` is not one ASCII character other than a quote or a line break")),
    }
}

fn can_separate(byte: u8) -> bool {
    byte.is_ascii() && !matches!(byte, b'"' | b'\r' | b'\n')
}

/// Reads a first line such as `sep=;`, by which a file tells Excel its separator.
pub fn declared(text: &str) -> Option<u8> {
    let line = text.split(['\r', '\n']).next()?.trim_matches('"');
    match line.as_bytes().split_at_checked(4)? {
        (key, [separator]) if key.eq_ignore_ascii_case(b"sep=") && can_separate(*separator) => Some(*separator),
        _ => None,
    }
}

/// Chooses the candidate that splits the header, and the next rows into as many cells. `text` begins with the header.
pub fn detect(text: &str, first_line: u64) -> Result<u8, Failure> {
    let trials: Vec<Trial> = CANDIDATES.iter().filter_map(|it| Trial::run(text, first_line, *it)).collect();
    let splitting = || trials.iter().filter(|trial| trial.header_cells > 1);
    let mut fitting = splitting().filter(|trial| trial.misfit_line.is_none());

    match (fitting.next(), fitting.next()) {
        (Some(only), None) => return Ok(only.separator),
        (Some(first), Some(second)) => {
            let [first, second] = [first, second].map(|trial| char::from(trial.separator));
            let what = format!("both {first:?} and {second:?} could be the separator of the columns");
            return Err(Failure::new(what).remedy("name it with --column-separator"));
        }
        (None, _) => {}
    }

    // The rows that do not fit get their error later.
    if let Some(likeliest) = splitting().max_by_key(|trial| trial.header_cells) {
        return Ok(likeliest.separator);
    }

    if let Some(trial) = trials.iter().find(|trial| trial.misfit_line.is_some_and(|line| line > 0)) {
        let (line, separator) = (trial.misfit_line.unwrap_or(0), char::from(trial.separator));
        let what = format!("line {line} has {separator:?} between cells, but the header has only one column");
        let remedy = "--header-line skips a title; for a single column, name another character with --column-separator";
        return Err(Failure::new(what).remedy(remedy));
    }
    Ok(CANDIDATES[0])
}

impl Trial {
    /// Returns `None` if the header cannot be read with this separator.
    fn run(text: &str, first_line: u64, separator: u8) -> Option<Trial> {
        let mut rows = Rows::new(text, first_line, separator).take(SAMPLE_ROWS);
        let header_cells = rows.next()?.ok()?.cells.len();
        let misfit_line = rows.find_map(|row| match row {
            Ok(row) => (row.cells.len() != header_cells).then_some(row.line),
            Err(_) => Some(0),
        });
        Some(Trial { separator, header_cells, misfit_line })
    }
}
