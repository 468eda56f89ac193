//! Resolves the names of a file against its references and the bundled files. It opens no file. A file is added only
//! after all that it imports, so there can be no cycle. Options are not resolved: registries accept unknown ones.
use std::sync::LazyLock;

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, EnumOptions, FieldDescriptorProto, FieldOptions, FileDescriptorProto,
    MessageOptions, UninterpretedOption,
};
use prost_reflect::{DescriptorPool, FileDescriptor};
use rustc_hash::{FxHashMap, FxHashSet};

use super::source::{self, NAME_BYTES_MAX, NESTING_MAX};
use super::{bundled, options, print};
use crate::{Referenced, Validation};

const DESCRIPTOR: &str = "google/protobuf/descriptor.proto";
const MAIN: &str = "the schema";
/// How many imports all files may have together, with those that `import public` passes on.
const IMPORTS_MAX: usize = 20_000;
/// Each number in a message or an enum is compared with each of its ranges.
const RANGES_MAX: usize = 1_000;

static WITH_DESCRIPTOR: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let mut linker = Linker::default();
    linker.add_bundled(DESCRIPTOR).expect("the bundled file is valid");
    linker.pool
});

/// Returns the file as it was written, and resolved.
pub(super) fn link(
    text: &str,
    references: &[Referenced<'_>],
    validation: Validation,
) -> Result<(FileDescriptorProto, FileDescriptor), String> {
    let invalid = |error: String| format!("The schema is invalid{error}.");
    let invalid_reference = |name: &str, error: String| format!("The reference \"{name}\" is invalid{error}.");
    let (mut written, descriptor) = source::read(text).map_err(invalid)?;
    let mut files = Vec::new();
    for Referenced { name, text } in references.iter().filter(|reference| google_file(reference.name).is_none()) {
        files.push((*name, source::read(text).map_err(|error| invalid_reference(name, error))?.0));
    }
    let mut linker = Linker::default();
    let mut imports = files.iter().flat_map(|(_, file)| &file.dependency).chain(&written.dependency);
    if imports.any(|path| path == DESCRIPTOR || path == bundled::META) {
        linker.pool = WITH_DESCRIPTOR.clone();
    }
    for (name, file) in files {
        linker.add(name, file, Validation::Lenient).map_err(|error| invalid_reference(name, error))?;
    }
    if let Some(bytes) = descriptor {
        // The descriptor is read again as text, so that whatever is stored is known to parse.
        let mut scratch = linker.clone();
        scratch.add(MAIN, written, validation).map_err(invalid)?;
        let printed = print::file(&options::deserialize(&bytes, &scratch.pool).map_err(invalid)?, false);
        written = source::parse(&printed).map_err(|error| invalid(format!(" as text{error}")))?;
    }
    // Errors find their lines by the original order of the messages, so the order is changed only afterwards.
    let mut moved = FileDescriptorProto { source_code_info: None, ..written.clone() };
    source::move_implicit_messages_last(&mut moved.message_type);
    match linker.clone().add(MAIN, moved.clone(), validation) {
        Ok(linked) if validation == Validation::Lenient => Ok((moved, linked)),
        Ok(linked) => options::check(&moved, linked.parent_pool()).map(|()| (moved, linked)).map_err(invalid),
        Err(error) => Err(invalid(linker.add(MAIN, written, validation).err().unwrap_or(error))),
    }
}

#[derive(Clone, Default)]
struct Linker {
    pool: DescriptorPool,
    /// What each file passes on by `import public`. `prost-reflect` 0.16 misses chains of these, and takes
    /// exponential time where they meet, so it is given plain imports only.
    passed_on: FxHashMap<String, Vec<String>>,
    imports: usize,
}

impl Linker {
    fn add(
        &mut self,
        name: &str,
        mut file: FileDescriptorProto,
        validation: Validation,
    ) -> Result<FileDescriptor, String> {
        let (mut imports, mut passed_on) = (FxHashSet::default(), FxHashSet::default());
        let public: FxHashSet<i32> = file.public_dependency.drain(..).collect();
        for (index, path) in (0..).zip(&file.dependency) {
            if self.pool.get_file_by_name(path).is_none() && !self.add_bundled(path)? {
                return Err(format!(
                    "{}: the import \"{path}\" is not among its references, or is part of a cycle. Register that \
                     file first, and add a reference with this name",
                    place(&file, &[3, index])
                ));
            }
            for path in self.passed_on.get(path).into_iter().flatten().chain([path]) {
                self.imports += 1;
                imports.insert(path.clone());
                passed_on.extend(public.contains(&index).then(|| path.clone()));
            }
            if self.imports > IMPORTS_MAX {
                return Err(format!(": it has more than {IMPORTS_MAX} imports, with those of its references"));
            }
        }
        self.passed_on.insert(name.to_owned(), passed_on.into_iter().collect());
        (file.name, file.dependency, file.options) = (Some(name.to_owned()), imports.into_iter().collect(), None);
        file.weak_dependency.clear();
        file.syntax.take_if(|syntax| syntax != "proto3");
        let package = file.package().to_owned();
        for service in &mut file.service {
            full_name(&package, service.name())?;
            service.options = None;
            service.method.iter_mut().for_each(|method| method.options = None);
        }
        prepare_fields(&mut file.extension);
        prepare_types(&full_name("", &package)?, &mut file.message_type, &mut file.enum_type, validation, 0)?;
        // The library searches all locations for each error, and there may be as many errors as fields.
        let locations = FileDescriptorProto { source_code_info: file.source_code_info.take(), ..Default::default() };
        self.pool
            .add_file_descriptor_proto(file)
            .map_err(|error| format!("{}: {error}", place(&locations, error.path().unwrap_or_default())))?;
        Ok(self.pool.get_file_by_name(name).expect("the file was added"))
    }

    /// Returns whether there is such a file.
    fn add_bundled(&mut self, path: &str) -> Result<bool, String> {
        let file = match (google_file(path), bundled::source(path)) {
            (Some(file), _) => file.file_descriptor_proto().clone(),
            (None, Some(text)) => source::parse(&text)?,
            (None, None) => return Ok(false),
        };
        self.add(path, file, Validation::Lenient).map(|_| true)
    }
}

fn google_file(path: &str) -> Option<FileDescriptor> {
    path.starts_with("google/protobuf/").then(|| DescriptorPool::global().get_file_by_name(path))?
}

/// Returns the line and column of the declaration at `path`, or of the nearest one around it.
fn place(file: &FileDescriptorProto, path: &[i32]) -> String {
    let locations = file.source_code_info.iter().flat_map(|info| &info.location);
    let around = locations.filter(|location| !location.path.is_empty() && path.starts_with(&location.path));
    match around.max_by_key(|location| location.path.len()).map(|location| location.span.as_slice()) {
        Some([line, column, ..]) => format!(" at line {}, column {}", line + 1, column + 1),
        _ => String::new(),
    }
}

fn full_name(scope: &str, name: &str) -> Result<String, String> {
    if scope.len() + name.len() > NAME_BYTES_MAX {
        return Err(format!(": the full name of {name:.60} is longer than {NAME_BYTES_MAX} bytes"));
    }
    Ok(if scope.is_empty() { name.to_owned() } else { format!("{scope}.{name}") })
}

/// Removes all options but those that decide the encoding, and refuses what `prost-reflect` takes for granted.
fn prepare_types(
    scope: &str,
    messages: &mut [DescriptorProto],
    enums: &mut [EnumDescriptorProto],
    validation: Validation,
    depth: usize,
) -> Result<(), String> {
    if depth > NESTING_MAX {
        return Err(format!(": it is nested more than {NESTING_MAX} levels deep"));
    }
    for enumeration in enums {
        let name = full_name(scope, enumeration.name())?;
        if enumeration.value.is_empty() {
            return Err(format!(": the enum {name} needs at least one value"));
        }
        let options = enumeration.options.take().unwrap_or_default();
        let mut allow_alias = options.allow_alias.or(flag(&options.uninterpreted_option, "allow_alias"));
        if validation == Validation::Lenient {
            allow_alias = Some(true);
            enumeration.reserved_range.clear();
        }
        let ranges = enumeration.reserved_range.iter().map(|range| (range.start(), range.end()));
        check_ranges(&name, ranges.collect())?;
        enumeration.options = Some(EnumOptions { allow_alias, ..Default::default() });
        enumeration.value.iter_mut().for_each(|value| value.options = None);
    }
    for message in messages {
        let name = full_name(scope, message.name())?;
        let options = message.options.take().unwrap_or_default();
        if options.map_entry.or(flag(&options.uninterpreted_option, "map_entry")) == Some(true) {
            let is_entry = matches!(&message.field[..], [key, value] if (key.number(), value.number()) == (1, 2)
                && key.type_name.is_none() && key.label() != Label::Repeated && value.label() != Label::Repeated
                && !matches!(key.r#type(), Type::Double | Type::Float | Type::Bytes));
            if !is_entry {
                return Err(format!(": the map entry {name} needs just a key (1) and a value (2)"));
            }
            message.options = Some(MessageOptions { map_entry: Some(true), ..Default::default() });
        }
        if validation == Validation::Lenient {
            message.reserved_range.clear();
        } else {
            let reserved: FxHashSet<&str> = message.reserved_name.iter().map(String::as_str).collect();
            if let Some(field) = message.field.iter().find(|field| reserved.contains(field.name())) {
                return Err(format!(": the name of the field {name}.{} is reserved", field.name()));
            }
        }
        let reserved = message.reserved_range.iter().map(|range| (range.start(), range.end().saturating_sub(1)));
        let extensions = message.extension_range.iter().map(|range| (range.start(), range.end().saturating_sub(1)));
        check_ranges(&name, reserved.chain(extensions).collect())?;
        message.extension_range.iter_mut().for_each(|range| range.options = None);
        message.oneof_decl.iter_mut().for_each(|oneof| oneof.options = None);
        prepare_fields(&mut message.field);
        prepare_fields(&mut message.extension);
        prepare_types(&name, &mut message.nested_type, &mut message.enum_type, validation, depth + 1)?;
    }
    Ok(())
}

fn prepare_fields(fields: &mut [FieldDescriptorProto]) {
    for field in fields {
        // `prost-reflect` 0.16 overflows on an escape such as \777. The parser of the text checks these defaults.
        if field.r#type() == Type::Bytes {
            field.default_value = None;
        }
        let options = field.options.take();
        let packed = options.and_then(|options| options.packed.or(flag(&options.uninterpreted_option, "packed")));
        field.options = packed.map(|_| FieldOptions { packed, ..Default::default() });
    }
}

/// Both ends of a range are part of it.
fn check_ranges(name: &str, mut ranges: Vec<(i32, i32)>) -> Result<(), String> {
    ranges.sort_unstable();
    if ranges.len() > RANGES_MAX {
        return Err(format!(": {name} has more than {RANGES_MAX} ranges of numbers. Join them with \"to\""));
    }
    match ranges.windows(2).find(|pair| pair[1].0 <= pair[0].1) {
        Some(pair) => Err(format!(": two ranges of {name} contain the number {}", pair[1].0)),
        None => Ok(()),
    }
}

pub(super) fn flag(options: &[UninterpretedOption], name: &str) -> Option<bool> {
    let has_name = |option: &&UninterpretedOption| matches!(&option.name[..], [part] if !part.is_extension && part.name_part == name);
    options.iter().find(has_name).map(|option| option.identifier_value() == "true")
}

/// Returns `written` with the types that were resolved in `linked`.
pub(super) fn with_full_names(written: &FileDescriptorProto, linked: &FileDescriptorProto) -> FileDescriptorProto {
    fn fields(written: &mut [FieldDescriptorProto], linked: &[FieldDescriptorProto]) {
        for (field, linked) in written.iter_mut().zip(linked) {
            field.r#type = field.r#type.or(linked.r#type);
            field.type_name.clone_from(&linked.type_name);
            field.extendee.clone_from(&linked.extendee);
        }
    }
    fn messages(written: &mut [DescriptorProto], linked: &[DescriptorProto]) {
        for (message, linked) in written.iter_mut().zip(linked) {
            fields(&mut message.field, &linked.field);
            fields(&mut message.extension, &linked.extension);
            messages(&mut message.nested_type, &linked.nested_type);
        }
    }
    let mut file = written.clone();
    messages(&mut file.message_type, &linked.message_type);
    fields(&mut file.extension, &linked.extension);
    let methods = file.service.iter_mut().flat_map(|service| &mut service.method);
    for (method, linked) in methods.zip(linked.service.iter().flat_map(|service| &service.method)) {
        method.input_type.clone_from(&linked.input_type);
        method.output_type.clone_from(&linked.output_type);
    }
    file
}
