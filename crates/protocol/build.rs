//! Generates the message types, API keys and error codes from the files in `schema/`.

#[path = "build/enums.rs"]
mod enums;
#[path = "build/fields.rs"]
mod fields;
#[path = "build/messages.rs"]
mod messages;
#[path = "build/request_sizes.rs"]
mod request_sizes;
#[path = "build/rust_syntax.rs"]
mod rust_syntax;
#[path = "build/schema.rs"]
mod schema;
#[path = "build/test_support.rs"]
mod test_support;

use std::path::{Path, PathBuf};

fn main() {
    println!("cargo::rerun-if-changed=schema");
    println!("cargo::rerun-if-changed=build");
    println!("cargo::rerun-if-changed=build.rs");
    let schema = Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").expect("set by cargo")).join("schema");
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("set by cargo"));
    let all = schema::read_folder(&schema);
    let error_codes = std::fs::read_to_string(schema.join("error_codes.txt")).expect("error_codes.txt");
    let write = |name: &str, text: String| std::fs::write(out.join(name), text).expect("OUT_DIR can be written");
    write("api_keys.rs", enums::api_keys(&all));
    write("error_codes.rs", enums::error_codes(&error_codes));
    write("metadata_record.rs", enums::metadata_records(&all));
    write("messages.rs", messages::all(&all) + &enums::message_kinds(&all));
    write("request_sizes.rs", request_sizes::all(&all));
    write("oracle_random.rs", test_support::random(&all));
    write("oracle_shapes.rs", test_support::shapes(&all));
    write("oracle_json.rs", test_support::json(&all));
}
