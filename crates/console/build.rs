//! Writes the table of the files under `web/` that a browser needs: path, content type, ETag and bytes.
use std::fmt::Write;
use std::hash::{DefaultHasher, Hasher};
use std::path::{Path, PathBuf};
use std::{env, fs, io};

fn main() -> io::Result<()> {
    println!("cargo::rerun-if-changed=web");
    let mut paths = Vec::new();
    list(Path::new("web"), &mut paths)?;
    paths.sort();
    let mut table = String::from("&[\n");
    for path in paths {
        let Some(content_type) = content_type(&path) else { continue };
        let mut hasher = DefaultHasher::new();
        hasher.write(&fs::read(&path)?);
        let (etag, source) = (format!("\"{:016x}\"", hasher.finish()), format!("/{}", path.display()));
        let (path, bytes) = (&source["/web".len()..], format!("concat!(env!(\"CARGO_MANIFEST_DIR\"), {source:?})"));
        let fields = format!("path: {path:?}, content_type: {content_type:?}, etag: {etag:?}");
        let _ = writeln!(table, "    File {{ {fields}, bytes: include_bytes!({bytes}) }},");
    }
    let directory = PathBuf::from(env::var_os("OUT_DIR").expect("cargo sets it"));
    fs::write(directory.join("files.rs"), table + "]\n")
}

fn list(directory: &Path, paths: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') || name == "node_modules" || name.contains(".config.") {
            continue;
        }
        if entry.path().is_dir() { list(&entry.path(), paths)? } else { paths.push(entry.path()) }
    }
    Ok(())
}

/// Files of other types are for tools and developers.
fn content_type(path: &Path) -> Option<&'static str> {
    let is_licence = path.file_name()?.to_str()?.contains("LICENSE");
    Some(match if is_licence { "txt" } else { path.extension()?.to_str()? } {
        "css" => "text/css; charset=utf-8",
        "html" => "text/html; charset=utf-8",
        "ico" => "image/x-icon",
        "js" | "mjs" => "text/javascript; charset=utf-8",
        "png" => "image/png",
        "svg" => "image/svg+xml",
        "txt" => "text/plain; charset=utf-8",
        _ => return None,
    })
}
