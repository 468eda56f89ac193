//! Generates Avro schemas that are mutations of each other. Each choice depends only on its place in the schema, so two
//! variants of one seed agree except at the few places where a variant chooses again.
use super::json;

const PRIMITIVES: &[&str] = &["null", "boolean", "int", "long", "float", "double", "bytes", "string"];
const LOGICAL_TYPES: &[(&str, &str)] = &[
    ("int", "'date'"),
    ("int", "'time-millis'"),
    ("long", "'time-micros'"),
    ("long", "'timestamp-millis'"),
    ("long", "'timestamp-nanos'"),
    ("long", "'local-timestamp-micros'"),
    ("string", "'uuid'"),
    ("string", "'date'"),
    ("bytes", "'decimal','scale':3,'precision':12"),
    ("bytes", "'decimal','precision':40"),
];
const VALUES: &[&str] = &[
    "1.50",
    "-0",
    "-0.0",
    "1e7",
    "12345678.9",
    "0.00099",
    "1E-3",
    "100e0",
    "9007199254740993",
    "4.9e-324",
    "null",
    "true",
    "'é\\u001f\\/\\t\\ud83d\\ude00\\u007f'",
    "[1.0,{'b':2e0,'a':[]}]",
];

/// Returns a schema that the other may refer to, which all variants share, and the schema itself.
pub fn generate(seed: u64, variant: u64) -> (String, String) {
    let mut generator = Generator { variant: 0, defined: Vec::new(), open: Vec::new() };
    let referenced = generator.named(at(seed, 1), "", 3, 0).text;
    generator.variant = variant;
    let place = at(seed, 2);
    let root = if place.is_multiple_of(5) { generator.any(place, "", 0) } else { generator.named(place, "", 0, 0) };
    (json(&referenced), json(&root.text))
}

struct Generator {
    /// Variant 0 never chooses again.
    variant: u64,
    /// The full names of the complete types, and of the records around the current place.
    defined: Vec<String>,
    open: Vec<String>,
}

struct Generated {
    text: String,
    /// What must be unique in a union.
    name: String,
    default: Option<String>,
}

/// Derives a place from its parent's, by SplitMix64.
fn at(place: u64, child: u64) -> u64 {
    let mut bits = place.wrapping_add(child.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    bits = (bits ^ bits >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ bits >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ bits >> 31
}

impl Generator {
    fn below(&self, place: u64, choice: u64, limit: usize) -> usize {
        let usual = at(place, choice);
        let other = at(usual, self.variant);
        let is_mutated = self.variant != 0 && other.is_multiple_of(14);
        (if is_mutated { other >> 8 } else { usual }) as usize % limit
    }

    fn pick<T: Copy>(&self, place: u64, choice: u64, options: &[T]) -> T {
        options[self.below(place, choice, options.len())]
    }

    fn any(&mut self, place: u64, namespace: &str, depth: usize) -> Generated {
        if self.below(place, 1, 4) > 0 {
            return self.branch(place, namespace, depth);
        }
        let mut branches: Vec<Generated> = Vec::new();
        for index in 0..1 + self.below(place, 2, 3) as u64 {
            let defined = self.defined.len();
            let branch = self.branch(if index == 0 { place } else { at(place, 100 + index) }, namespace, depth);
            // A few unions keep a duplicate, which both parsers must refuse.
            if branches.iter().all(|other| other.name != branch.name) || place.is_multiple_of(20) {
                branches.push(branch);
            } else {
                self.defined.truncate(defined);
            }
        }
        // Java 1.12 cannot find an unfinished record without a namespace from inside one.
        let recursive = self.open.iter().find(|name| name.contains('.') || namespace.is_empty());
        let mut texts: Vec<String> = branches.iter().map(|branch| branch.text.clone()).collect();
        let mut default = branches.pop().and_then(|last| last.default);
        if let Some(name) = recursive.filter(|_| self.below(place, 3, 3) == 0) {
            texts.push(format!("'{name}'"));
        } else if self.below(place, 4, 2) == 0 && !texts.iter().any(|text| text.contains("'null'")) {
            texts.insert(0, "'null'".to_owned());
            default = Some("null".to_owned());
        }
        Generated { text: format!("[{}]", texts.join(",")), name: String::new(), default }
    }

    fn branch(&mut self, place: u64, namespace: &str, depth: usize) -> Generated {
        let properties = self.properties(place);
        let (name, text) = match self.below(place, 5, if depth < 3 { 12 } else { 7 }) {
            0..=2 => {
                let name = self.pick(place, 6, PRIMITIVES);
                (name, format!("'{name}'"))
            }
            3 => {
                let name = self.pick(place, 6, PRIMITIVES);
                (name, format!("{{'type':'{name}'{properties}}}"))
            }
            4 | 5 => {
                let (name, logical) = self.pick(place, 7, LOGICAL_TYPES);
                (name, format!("{{'logicalType':{logical}{properties},'type':'{name}'}}"))
            }
            6 if !self.defined.is_empty() => {
                let name = self.defined[self.below(place, 8, self.defined.len())].clone();
                let short = name.strip_prefix(&format!("{namespace}.")).filter(|short| !short.contains('.'));
                return Generated { text: format!("'{}'", short.unwrap_or(&name)), name, default: None };
            }
            7 | 8 => {
                let (name, key) = self.pick(place, 9, &[("array", "items"), ("map", "values")]);
                let inner = self.any(at(place, 10), namespace, depth + 1).text;
                (name, format!("{{'{key}':{inner}{properties},'type':'{name}'}}"))
            }
            _ => return self.named(place, namespace, depth, self.below(place, 11, 4)),
        };
        let default = match name {
            _ if place.is_multiple_of(60) => self.pick(place, 12, VALUES),
            "null" => "null",
            "boolean" => "false",
            "int" | "long" => "-7",
            "float" | "double" => self.pick(place, 12, &VALUES[..9]),
            "array" => "[]",
            "map" => "{}",
            _ => "'ÿ\\u0000'",
        };
        Generated { text, name: name.to_owned(), default: Some(default.to_owned()) }
    }

    /// `kind` is 2 for an enum, 3 for a fixed, and otherwise a record.
    fn named(&mut self, place: u64, outer: &str, depth: usize, kind: usize) -> Generated {
        let short = |letter| format!("{letter}{}", place % 100_000);
        let own = short(self.pick(place, 13, &["A", "A", "É_"]));
        let namespace = self.pick(place, 14, &[outer, outer, "", "a", "a.b"]);
        let name = if namespace.is_empty() { own.clone() } else { format!("{namespace}.{own}") };
        let mut head = match self.below(place, 15, 2) {
            0 if namespace == outer => format!("'name':'{own}'"),
            0 if !namespace.is_empty() => format!("'namespace':'ignored','name':'{name}'"),
            _ => format!("'name':'{own}','namespace':'{namespace}'"),
        };
        let aliases = [short("A"), short("É_"), short("a.A"), short(".A")];
        let aliases = aliases.iter().zip(40..).filter(|(_, choice)| self.below(place, *choice, 3) == 0);
        let aliases: Vec<String> = aliases.map(|(alias, _)| format!("'{alias}'")).collect();
        head += &format!("{},'aliases':[{}]", self.properties(place), aliases.join(","));
        let (body, default) = match kind {
            2 => {
                let symbols = self.pick(place, 16, &["['X']", "['X','Y']", "['Z','X','Y']", "['X'],'default':'X'"]);
                (format!("'type':'enum','symbols':{symbols}"), Some("'X'".to_owned()))
            }
            3 => {
                let logical = self.pick(place, 17, &["'x'", "'uuid'", "'decimal','precision':4,'scale':4"]);
                (format!("'size':{},'type':'fixed','logicalType':{logical}", self.pick(place, 18, &[2, 16])), None)
            }
            _ => {
                self.open.push(name.clone());
                let fields = self.fields(place, namespace, depth + 1);
                self.open.pop();
                (
                    format!(
                        "'fields':[{fields}],'type':'{}'",
                        if place.is_multiple_of(30) { "error" } else { "record" }
                    ),
                    None,
                )
            }
        };
        self.defined.push(name.clone());
        Generated { text: format!("{{{head},{body}}}"), name, default }
    }

    fn fields(&mut self, record: u64, namespace: &str, depth: usize) -> String {
        let mut fields = Vec::new();
        for index in 0..if depth < 4 { 5 } else { 1 } {
            let place = at(record, 200 + index);
            if self.below(place, 20, 3) == 0 && index > 0 {
                continue;
            }
            let (name, other) = self.pick(place, 21, &[("f", "g"), ("f", "g"), ("g", "f")]);
            let Generated { text, default, .. } = self.any(at(place, 22), namespace, depth);
            let default = default.filter(|_| self.below(place, 23, 3) > 0);
            let default = default.map_or(String::new(), |default| format!(",'default':{default}"));
            let alias = if place.is_multiple_of(200) { name } else { other };
            let aliases = format!(",'aliases':['{alias}{index}','z','z']");
            let aliases = self.pick(place, 24, &["", &aliases]);
            let order =
                self.pick(place, 25, &["", "", ",'order':'ascending'", ",'order':'Descending'", ",'order':'ignore'"]);
            let properties = self.properties(place);
            fields.push(format!("{{'type':{text}{properties}{order}{aliases}{default},'name':'{name}{index}'}}"));
        }
        fields.join(",")
    }

    fn properties(&self, place: u64) -> String {
        let property = |choice| {
            let key = self.pick(place, choice, &["", "", "", "", "doc", "z", "connect.name", "values2"]);
            if key.is_empty() { String::new() } else { format!(",'{key}':{}", self.pick(place, choice + 1, VALUES)) }
        };
        property(30) + &property(32)
    }
}
