//! Reads the file of a schema as editors save it, and tells its format.
use std::path::Path;

use env::Env;
use schemas::Format;
use schemas::json::Json;

use crate::command_error::Failure;

/// A registry has its own limit. This one leaves room for comments and for UTF-16.
pub const BYTES_MAX: usize = 8 << 20;

pub fn read(env: &Env, path: &Path) -> Result<String, Failure> {
    let name = path.display().to_string();
    let bytes = env::disk::read_file(&*env.disk, path, BYTES_MAX as u64);
    let bytes = bytes.map_err(|error| Failure::new(format!("{name}: {error}")))?;
    Ok(crate::text_encoding::decode(&bytes, &name)?.replace("\r\n", "\n"))
}

/// Goes by the extension. Avro is often saved as `.json` too, and has types that JSON Schema lacks.
pub fn format_of(path: &Path, text: &str) -> Option<Format> {
    let is_avro = |json: Json| matches!(json.get("type").and_then(Json::as_str), Some("record" | "enum" | "fixed"));
    match &*path.extension()?.to_str()?.to_ascii_lowercase() {
        "avsc" | "avro" => Some(Format::Avro),
        "proto" => Some(Format::Protobuf),
        "json" if Json::parse_with_comments(text).is_ok_and(is_avro) => Some(Format::Avro),
        "json" => Some(Format::Json),
        _ => None,
    }
}

pub fn parse_format(text: &str) -> Result<Format, String> {
    Format::from_name(&text.to_ascii_uppercase()).ok_or_else(|| format!("`{text}` is not avro, protobuf or json"))
}
