//! Reads the YAML files of `ottla plan`. It refuses what is wrong in any cluster; `planner` judges the rest.
use std::collections::BTreeMap;
use std::sync::Arc;

use client::admin::STRING_BYTES_MAX;
use client::admin::acls::{operation_codes, operation_name, resource_code};
use client::admin::configs::{Resource, ResourceKind, is_password};
use client::admin::quotas::Entity;
use client::{Error, Hint};
use config_keys::nearest;
use metadata::{
    ANY_NAME, CLUSTER_NAME, PatternType, Permission, ResourceType, check_range, check_topic_name, is_range,
};

use super::Source;
use super::desired_state::{Acl, DesiredState, DesiredTopic, Place, Placed, Section};
use super::yaml::{self, Node, Problem, Value, shortened};
use crate::acl::filter_options::pattern;
use crate::command_error::Failure;

/// The most memory that the ACLs may take, since one entry stands for every combination of its lists.
const ACL_BYTES_MAX: usize = 256 << 20;
const SCOPE_KEYS: [&str; 2] = ["owns", "ignores"];
const ACL_RESOURCES: [&str; 6] = ["topic", "group", "cluster", "transactional-id", "delegation-token", "user"];

pub fn read(sources: &[Source]) -> Result<DesiredState, Failure> {
    let mut reader = FileReader { state: DesiredState::default(), file: "".into(), acl_bytes: 0 };
    for source in sources {
        reader.file = source.name.as_str().into();
        reader.read_file(&source.text).map_err(|Problem { line, what, remedy }| Failure {
            remedy,
            ..Place { file: reader.file.clone(), line }.failure(what)
        })?;
    }
    Ok(reader.state)
}

struct FileReader {
    state: DesiredState,
    file: Arc<str>,
    acl_bytes: usize,
}

impl FileReader {
    fn place(&self, node: &Node) -> Place {
        Place { file: self.file.clone(), line: node.line }
    }

    fn read_file(&mut self, text: &str) -> Result<(), Problem> {
        let mut has_section = false;
        for document in yaml::parse(text)? {
            for (key, list) in entries(&document, "the file")? {
                let section = match Section::ALL.into_iter().find(|section| section.name() == key) {
                    Some(section) => section,
                    // Such keys only hold anchors, as in a compose file.
                    None if key.starts_with("x-") => continue,
                    None if SCOPE_KEYS.contains(&key.as_str()) => {
                        self.scope(key, list)?;
                        continue;
                    }
                    None if key == super::saved_plan::FORMAT_KEY => {
                        return Err(
                            Problem::new(list.line, "this is a saved plan").remedy("`ottla apply --plan` applies it")
                        );
                    }
                    None => {
                        let keys = [&Section::ALL.map(Section::name)[..], &SCOPE_KEYS].concat();
                        let remedy = format!("{}\n  a key that only holds anchors begins with x-", choices(key, &keys));
                        return Err(unknown_key(key, list, "the file", &keys).remedy(remedy));
                    }
                };
                let items = match &*list.value {
                    // A file that was cut off ends like this, so it must not mean "none" to --prune.
                    Value::Null => continue,
                    Value::List(items) => items,
                    _ => {
                        return Err(Problem::new(list.line, format!("{key} must be a list"))
                            .remedy("begin each entry with `- `"));
                    }
                };
                has_section = true;
                self.state.sections.insert(section);
                for item in items {
                    match section.resource_kind() {
                        Some(kind) => self.resource(kind, item)?,
                        None if section == Section::Acls => self.acl(item)?,
                        None if section == Section::Subjects => {
                            super::subject_entries::read(item, self.place(item), &mut self.state.subjects)?
                        }
                        None => self.quota(item)?,
                    }
                }
            }
        }
        let empty = || Problem::new(1, "the file is empty: it has no topics, configs, ACLs, quotas or subjects");
        has_section.then_some(()).ok_or_else(|| empty().remedy("`ottla export` writes one; - reads a pipe from stdin"))
    }

    fn scope(&mut self, key: &str, node: &Node) -> Result<(), Problem> {
        let scope = &mut self.state.scope;
        let patterns = if key == "owns" { scope.owned.get_or_insert_default() } else { &mut scope.ignored };
        for pattern in one_or_list(node) {
            patterns.push(name(pattern, key)?.to_owned());
        }
        Ok(())
    }

    fn resource(&mut self, kind: ResourceKind, node: &Node) -> Result<(), Problem> {
        let keys: &[&str] = match kind {
            ResourceKind::Topic => &["name", "partitions", "replicas", "configs"],
            ResourceKind::Broker => &["id", "configs"],
            _ => &["name", "configs"],
        };
        let what = format!("a {} entry", kind.name());
        let fields = fields(node, &what, keys)?;
        let named = fields.get(keys[0]).ok_or_else(|| Problem::new(node.line, format!("{what} has no {}", keys[0])))?;
        let name = match (kind, name(named, keys[0])?) {
            (ResourceKind::Broker, "default") => String::new(),
            (ResourceKind::Broker, _) => whole_number(named, "id, unless it is `default`,", 0, i32::MAX)?.to_string(),
            (_, name) => name.to_owned(),
        };
        let (resource, place) = (Resource { kind, name }, self.place(named));
        if let Some((first, _)) = self.state.configs.get(&resource) {
            return Err(Problem::new(named.line, format!("{resource} is listed twice; the first is in {first}")));
        }
        if kind == ResourceKind::Topic {
            check_topic_name(&resource.name).map_err(|what| Problem::new(named.line, what))?;
            if metadata::is_internal(&resource.name) {
                return Err(Problem::new(named.line, format!("{resource} is internal, and the brokers manage it")));
            }
            let count = |key: &str, max: i32| {
                fields.get(key).map(|node| Ok((self.place(node), whole_number(node, key, 1, max)?))).transpose()
            };
            let partitions = count("partitions", i32::MAX)?;
            let replicas = count("replicas", i16::MAX.into())?.map(|(place, count)| (place, count as i16));
            self.state
                .topics
                .insert(resource.name.clone(), DesiredTopic { place: place.clone(), partitions, replicas });
        }
        let configs = fields.get("configs").map_or(Ok(&[][..]), |configs| entries(configs, "configs"))?;
        let configs = configs.iter().map(|(key, value)| Ok((key.clone(), self.config(key, value)?)));
        let configs = configs.collect::<Result<_, Problem>>()?;
        self.state.configs.insert(resource, (place, configs));
        Ok(())
    }

    fn config(&self, key: &str, node: &Node) -> Result<Placed<String>, Problem> {
        if is_password(key) {
            let problem =
                Problem::new(node.line, format!("{key} is a secret, which no broker reveals for a comparison"));
            return Err(problem.remedy("set it with `ottla config set`; a plan leaves it alone"));
        }
        let elements: Vec<&str> = one_or_list(node).iter().map(|it| value(it, key)).collect::<Result<_, _>>()?;
        Ok((self.place(node), elements.join(",")))
    }

    fn acl(&mut self, node: &Node) -> Result<(), Problem> {
        let keys = [&["allow", "deny", "operations", "pattern", "host"][..], &ACL_RESOURCES].concat();
        let fields = fields(node, "an ACL", &keys)?;
        let listed = |key: &str| fields.get(key).map_or(&[][..], |node| one_or_list(node));
        let lacks = |what: &str, example: &str| {
            Problem::new(node.line, format!("the ACL has no {what}")).remedy(format!("add for example `{example}`"))
        };
        let mut principals = Vec::new();
        for (key, permission) in [("allow", Permission::Allow), ("deny", Permission::Deny)] {
            for principal in listed(key) {
                let name = name(principal, key)?;
                principals
                    .push((permission, if name.contains(':') { name.to_owned() } else { format!("User:{name}") }));
            }
        }
        let hosts = match fields.get("host") {
            Some(hosts) => one_or_list(hosts).iter().map(host).collect::<Result<_, _>>()?,
            None => vec![ANY_NAME],
        };
        let resources: Vec<(&str, &Node)> =
            ACL_RESOURCES.into_iter().flat_map(|key| listed(key).iter().map(move |node| (key, node))).collect();
        for (is_missing, what, example) in [
            (principals.is_empty(), "principal", "allow: User:alice"),
            (listed("operations").is_empty(), "operations", "operations: [read]"),
            (resources.is_empty(), "resource", "topic: orders"),
            (hosts.is_empty(), "host", "host: 10.1.0.0/16"),
        ] {
            if is_missing {
                return Err(lacks(what, example));
            }
        }
        let too_many = || {
            let what = format!("the combinations of ACLs take more than {} MiB", ACL_BYTES_MAX >> 20);
            Problem::new(node.line, what).remedy("name the resources by a prefix, such as `topic: orders-*`")
        };
        let lengths = [principals.len(), hosts.len(), resources.len(), listed("operations").len()];
        if lengths.into_iter().fold(2 * size_of::<Acl>(), usize::saturating_mul) > ACL_BYTES_MAX - self.acl_bytes {
            return Err(too_many());
        }
        for (key, resource) in resources {
            let resource_type = resource_code(key).expect("the keys are names of resource types");
            let (pattern_type, resource_name) = resource_pattern(key, resource, fields.get("pattern").copied())?;
            for operation in listed("operations") {
                for operation in operations(operation, key, resource_type)? {
                    for ((permission, principal), host) in
                        principals.iter().flat_map(|it| hosts.iter().map(move |host| (it, host)))
                    {
                        self.acl_bytes += 2 * size_of::<Acl>() + principal.len() + resource_name.len() + host.len();
                        if self.acl_bytes > ACL_BYTES_MAX {
                            return Err(too_many());
                        }
                        let acl = Acl {
                            principal: principal.clone(),
                            permission_type: permission.code(),
                            resource_type,
                            resource_name: resource_name.to_owned(),
                            pattern_type: pattern_type.code(),
                            host: (*host).to_owned(),
                            operation,
                        };
                        self.state.acls.insert(acl, self.place(node));
                    }
                }
            }
        }
        Ok(())
    }

    fn quota(&mut self, node: &Node) -> Result<(), Problem> {
        let entity_keys = ["user", "client-id", "ip", "default-user", "default-client-id", "default-ip"];
        let fields = fields(node, "a quota", &[&entity_keys[..], Entity::CLIENT_KEYS, Entity::IP_KEYS].concat())?;
        let (mut parts, mut limits) = (Vec::new(), BTreeMap::new());
        for (key, node) in fields.iter().filter(|(key, _)| entity_keys.contains(key)) {
            parts.push(match key.strip_prefix("default-") {
                Some(kind) => (kind, check_true(node, key).map(|()| None)?),
                None => (*key, Some(name(node, key)?.to_owned())),
            });
        }
        let entity = Entity::of(parts).expect("the keys are entity types");
        entity.check().map_err(|error| problem_of(error, node))?;
        for (key, node) in fields.iter().filter(|(key, _)| !entity_keys.contains(key)) {
            let limit = entity.parse_limit(key, value(node, key)?).map_err(|error| problem_of(error, node))?;
            limits.insert((*key).to_owned(), limit);
        }
        if limits.is_empty() {
            let problem = Problem::new(node.line, format!("the quota of {entity} has no limit"));
            return Err(problem.remedy(format!("add one of {}", entity.keys().join(", "))));
        }
        match self.state.quotas.insert(entity.clone(), (self.place(node), limits)) {
            Some((first, _)) => {
                Err(Problem::new(node.line, format!("the quota of {entity} is listed twice; the first is in {first}")))
            }
            None => Ok(()),
        }
    }
}

fn problem_of(error: Error, node: &Node) -> Problem {
    let remedy = if let Some(Hint::Text(text)) = error.hint { Some(text) } else { None };
    Problem { line: node.line, what: error.message, remedy }
}

fn entries<'n>(node: &'n Node, what: &str) -> Result<&'n [(String, Node)], Problem> {
    match &*node.value {
        Value::Map(entries) => Ok(entries),
        Value::Null => Ok(&[]),
        _ => Err(Problem::new(node.line, format!("{what} must consist of lines of the form `key: value`"))),
    }
}

/// Returns the entries of a map that may have only these keys.
pub(super) fn fields<'n>(node: &'n Node, what: &str, keys: &[&str]) -> Result<BTreeMap<&'n str, &'n Node>, Problem> {
    let known = |(key, value): &'n (String, Node)| match keys.contains(&key.as_str()) {
        true => Ok((key.as_str(), value)),
        false => Err(unknown_key(key, value, what, keys)),
    };
    entries(node, what)?.iter().map(known).collect()
}

fn unknown_key(key: &str, value: &Node, what: &str, keys: &[&str]) -> Problem {
    Problem::new(value.line, format!("{what} cannot have the key {}", shortened(key))).remedy(choices(key, keys))
}

fn choices(wrong: &str, names: &[&str]) -> String {
    match nearest(wrong, names.iter().copied()) {
        Some(name) => format!("did you mean {name}?"),
        None => format!("write one of {}", names.join(", ")),
    }
}

pub(super) fn one_or_list(node: &Node) -> &[Node] {
    match &*node.value {
        Value::List(items) => items,
        _ => std::slice::from_ref(node),
    }
}

fn text<'n>(node: &'n Node, key: &str) -> Result<&'n str, Problem> {
    let problem = |what: &str| Problem::new(node.line, format!("{key} {what}"));
    match &*node.value {
        Value::Text { text, .. } if text.len() <= STRING_BYTES_MAX => Ok(text),
        Value::Text { .. } => Err(problem(&format!("has more than {STRING_BYTES_MAX} bytes"))),
        Value::Null => Err(problem("has no value").remedy("write one, or remove the line; the word null needs quotes")),
        _ => Err(problem("must be a single value").remedy("put text with { or [ in quotes")),
    }
}

pub(super) fn name<'n>(node: &'n Node, key: &str) -> Result<&'n str, Problem> {
    Some(text(node, key)?)
        .filter(|name| !name.is_empty())
        .ok_or_else(|| Problem::new(node.line, format!("{key} is empty")))
}

/// Like `text`, for what may be a number.
fn value<'n>(node: &'n Node, key: &str) -> Result<&'n str, Problem> {
    let text = text(node, key)?;
    let digits = text.trim_start_matches(['+', '-']);
    let is_octal = digits.len() > 1 && digits.starts_with('0') && digits.bytes().all(|byte| byte.is_ascii_digit());
    if is_octal && matches!(*node.value, Value::Text { is_quoted: false, .. }) {
        let what = format!("{key} is {}, which is octal in YAML 1.1 and decimal in YAML 1.2", shortened(text));
        return Err(Problem::new(node.line, what).remedy("remove the leading zero"));
    }
    Ok(text)
}

fn whole_number(node: &Node, key: &str, min: i32, max: i32) -> Result<i32, Problem> {
    let text = value(node, key)?;
    let wrong = || {
        Problem::new(node.line, format!("{key} must be a whole number from {min} to {max}, not {}", shortened(text)))
    };
    text.parse().ok().filter(|number| (min..=max).contains(number)).ok_or_else(wrong)
}

fn check_true(node: &Node, key: &str) -> Result<(), Problem> {
    match text(node, key)?.eq_ignore_ascii_case("true") {
        true => Ok(()),
        false => {
            Err(Problem::new(node.line, format!("{key} can only be true")).remedy("write true, or remove the line"))
        }
    }
}

fn host(node: &Node) -> Result<&str, Problem> {
    let host = name(node, "host")?;
    match is_range(host).then(|| check_range(host)) {
        Some(Err(reason)) => Err(Problem::new(node.line, format!("host is not a range such as 10.1.0.0/16: {reason}"))),
        _ => Ok(host),
    }
}

/// Reads the resource of an ACL. Without `pattern:`, a star at its end makes it a prefix, as for `ottla acl`.
fn resource_pattern<'n>(key: &str, node: &'n Node, explicit: Option<&Node>) -> Result<(PatternType, &'n str), Problem> {
    let name = if key == "cluster" { check_true(node, key).map(|()| CLUSTER_NAME)? } else { name(node, key)? };
    let Some(explicit) = explicit else { return Ok(pattern(name)) };
    match &*text(explicit, "pattern")?.to_ascii_lowercase() {
        "literal" => Ok((PatternType::Literal, name)),
        "prefixed" => Ok((PatternType::Prefixed, name)),
        other => {
            Err(Problem::new(explicit.line, format!("pattern must be literal or prefixed, not {}", shortened(other))))
        }
    }
}

/// Reads an operation, also in Kafka's spellings `DESCRIBE_CONFIGS` and `DescribeConfigs`.
fn operations(node: &Node, resource: &str, resource_type: i8) -> Result<Vec<i8>, Problem> {
    let written = text(node, "operations")?;
    let letters = |name: &str| name.replace(['-', '_'], "").to_ascii_lowercase();
    let spelled = metadata::Operation::EACH.into_iter().find(|operation| letters(operation.name()) == letters(written));
    let codes = spelled.map_or_else(|| operation_codes(&letters(written), resource_type), |it| vec![it.code()]);
    if !codes.is_empty() {
        return Ok(codes);
    }
    let own = ResourceType::of(resource_type).map_or(&[][..], ResourceType::operations);
    let own: Vec<String> = own.iter().map(|operation| operation_name(operation.code())).collect();
    let shorthands =
        ["all", "produce", "consume"].into_iter().filter(|it| !operation_codes(it, resource_type).is_empty());
    let names: Vec<&str> = shorthands.chain(own.iter().map(String::as_str)).collect();
    let problem = Problem::new(node.line, format!("{} is no operation on a {resource}", shortened(written)));
    Err(problem.remedy(choices(written, &names)))
}
