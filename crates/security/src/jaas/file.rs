//! Parses the JAAS file that `-Djava.security.auth.login.config` names, which has the form `Section { LoginModule
//! required option="value"; ... };`.
use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use env::tls::Secret;

use super::{JaasConfig, LoginModule, Tokenizer, module_named};

const PROPERTY: &str = "java.security.auth.login.config";
pub const CLIENT_SECTION: &str = "KafkaClient";
const SERVER_SECTION: &str = "KafkaServer";

/// A parsed JAAS file. An unreadable file has no sections and is not fatal, since the configuration may not need it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct JaasFile {
    pub path: String,
    /// Why the file cannot be used. The text is written to follow the file's name, and contains no secret.
    pub error: Option<String>,
    sections: BTreeMap<String, Vec<Entry>>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
struct Entry {
    class: String,
    options: BTreeMap<String, Secret>,
}

/// The Java system properties that `-D` options set.
type Properties<'t> = BTreeMap<&'t str, &'t str>;

impl JaasFile {
    /// Reads the JAAS file named in JVM options such as `KAFKA_OPTS`, or returns `None` if they name none.
    pub fn named_in(java_options: &str, read: impl Fn(&Path) -> io::Result<String>) -> Option<JaasFile> {
        let is_quote = |letter: char| letter == '"' || letter == '\'';
        let properties: Properties<'_> = java_options
            .split_whitespace()
            .filter_map(|option| option.trim_matches(is_quote).strip_prefix("-D")?.split_once('='))
            .map(|(name, value)| (name, value.trim_matches(is_quote)))
            .collect();
        // Java allows a second `=` before the file name (meaning "read no other file"), and a `file:` URL.
        let name = properties.get(PROPERTY)?.trim_start_matches('=');
        let path = name.strip_prefix("file://").or_else(|| name.strip_prefix("file:")).unwrap_or(name);
        let text = read(Path::new(path)).map_err(|error| format!("cannot be read: {error}"));
        let (sections, error) = match text.and_then(|text| parse(&text, &properties)) {
            Ok(sections) => (sections, None),
            Err(error) => (BTreeMap::new(), Some(error)),
        };
        Some(JaasFile { path: path.to_owned(), error, sections })
    }

    /// Returns a listener's JAAS section name. Its own section replaces `KafkaServer` entirely (`JaasContext`).
    pub fn server_section(&self, listener: &str) -> String {
        let own = format!("{}.{SERVER_SECTION}", listener.to_lowercase());
        if self.sections.contains_key(&own) { own } else { SERVER_SECTION.to_owned() }
    }

    /// Returns the options of a login module in a section. If an option is repeated, its first value wins.
    pub fn login(&self, section: &str, module: LoginModule) -> Option<JaasConfig> {
        let mut entries = self.entries(section).iter().filter(|entry| module_named(&entry.class) == Some(module));
        let mut options = entries.next()?.options.clone();
        for (name, value) in entries.flat_map(|entry| &entry.options) {
            options.entry(name.clone()).or_insert_with(|| value.clone());
        }
        Some(JaasConfig { module, options })
    }

    /// Returns the class names of the login modules in a section that are not Kafka's.
    pub fn unknown_modules(&self, section: &str) -> impl Iterator<Item = &str> {
        self.entries(section).iter().map(|entry| entry.class.as_str()).filter(|class| module_named(class).is_none())
    }

    fn entries(&self, section: &str) -> &[Entry] {
        self.sections.get(section).map_or(&[], Vec::as_slice)
    }
}

fn parse(text: &str, properties: &Properties<'_>) -> Result<BTreeMap<String, Vec<Entry>>, String> {
    let mut words = Tokenizer { letters: text.trim_start_matches('\u{feff}').chars().peekable() };
    sections(&mut words, properties).map_err(|why| {
        let line = 1 + text.matches('\n').count() - words.letters.filter(|letter| *letter == '\n').count();
        format!("has a mistake near line {line}: {why}")
    })
}

fn sections(words: &mut Tokenizer<'_>, properties: &Properties<'_>) -> Result<BTreeMap<String, Vec<Entry>>, String> {
    let mut sections = BTreeMap::new();
    while let Some(name) = words.next()? {
        words.next()?.filter(|word| word.is("{")).ok_or("a section must begin with its name and {")?;
        // Only Kafka's sections are expanded; others may use system properties that only a JVM has.
        let is_kafkas = name.text == CLIENT_SECTION || name.text.ends_with(SERVER_SECTION);
        let mut entries = Vec::new();
        while let Some(class) = Some(words.next()?.ok_or("a section must end with };")?).filter(|word| !word.is("}")) {
            let mut options =
                words.flag_and_options().map_err(|why| format!("a login module is invalid, since {why}"))?;
            if let Some(module) = module_named(&class.text).filter(|_| is_kafkas) {
                for (option, value) in &mut options {
                    match expanded(value.reveal(), properties) {
                        Some(text) => *value = Secret::new(text),
                        // The other modules of the file stay usable. A node that needs this one refuses the option.
                        None if module == LoginModule::Kerberos => {}
                        None => {
                            return Err(format!(
                                "the option {option} has a ${{...}} that is not set by a -D option in KAFKA_OPTS"
                            ));
                        }
                    }
                }
            }
            entries.push(Entry { class: class.text, options });
        }
        words.next()?.filter(|word| word.is(";")).ok_or("a section must end with };")?;
        if sections.insert(name.text, entries).is_some() {
            return Err("two sections have the same name".to_owned());
        }
    }
    Ok(sections)
}

/// Replaces each `${name}` by a system property, as Java does in a JAAS file. Returns `None` if one is not set.
fn expanded(value: &str, properties: &Properties<'_>) -> Option<String> {
    let (mut text, mut rest) = (String::new(), value);
    while let Some((before, begun)) = rest.split_once("${")
        && let Some((name, after)) = begun.split_once('}')
    {
        text.push_str(before);
        text.push_str(if name == "/" { "/" } else { properties.get(name)? });
        rest = after;
    }
    Some(text + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
    const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule";

    fn file(text: &str) -> JaasFile {
        JaasFile::named_in(&format!("-Xmx1g -D{PROPERTY}=/jaas.conf -Dword=w"), |_| Ok(text.to_owned())).unwrap()
    }

    #[test]
    fn the_last_option_names_the_file_in_any_of_javas_forms() {
        let path = |options: &str| JaasFile::named_in(options, |_| Ok(String::new())).map(|file| file.path);
        for value in ["/a", "=/a", "file:/a", "file:///a", "\"/a\""] {
            assert_eq!(path(&format!("-D{PROPERTY}=/b\n -D{PROPERTY}={value} -Dx=y")).unwrap(), "/a");
        }
        assert_eq!(path("-Xmx1g -Djava.security.krb5.conf=/a"), None);
    }

    #[test]
    fn a_file_has_sections_with_several_modules_and_comments() {
        let file = file(&format!(
            "// A comment.\nKafkaServer {{\n {PLAIN} required /* user_x=\"x\"\n */ user_a=\"${{word}}!\";\n {SCRAM} optional;\n\
             {PLAIN} required user_a=\"later\" user_b=b;\n}};\n\"ssl-in.KafkaServer\" {{ com.example.Ldap required; }};\n\
             Client {{ org.apache.zookeeper.Digest required keyTab=\"${{user.home}}\"; }};"
        ));
        assert_eq!(file.error, None);
        let login = file.login(&file.server_section("OTHER"), LoginModule::Plain).unwrap();
        let users: Vec<_> = login.users().map(|(name, password)| (name, password.reveal())).collect();
        assert_eq!(users, [("a", "w!"), ("b", "b")]);
        assert_eq!(file.unknown_modules(SERVER_SECTION).count(), 0);
        let own = file.server_section("SSL-IN");
        assert_eq!(file.login(&own, LoginModule::Plain), None);
        assert_eq!(file.unknown_modules(&own).collect::<Vec<_>>(), ["com.example.Ldap"]);
    }

    #[test]
    fn a_kerberos_option_is_expanded_if_its_property_is_set_and_spoils_no_file_otherwise() {
        let options = "principal=\"${word}\" keyTab=\"${user.home}/k\"";
        let file =
            file(&format!("KafkaServer {{ com.sun.security.auth.module.Krb5LoginModule required {options}; }};"));
        let login = file.login(SERVER_SECTION, LoginModule::Kerberos).unwrap();
        assert_eq!(["principal", "keyTab"].map(|name| login.option(name).unwrap().reveal()), ["w", "${user.home}/k"]);
    }

    #[test]
    fn a_mistake_is_named_with_its_line_and_without_a_secret() {
        for (text, why) in [
            (format!("KafkaServer {{\n{PLAIN} required password=\"s3cret\"\n}};"), "line 3"),
            (format!("KafkaServer {{\n{PLAIN} required password=\"a\"s3cret\";\n}};"), "line 2"),
            (format!("KafkaServer {{ {PLAIN} required; }}"), "must end with };"),
            (format!("{PLAIN} required password=s3cret;"), "must begin with its name"),
            (format!("KafkaClient {{ {PLAIN} required password=\"${{s3cret}}\"; }};"), "option password has a ${...}"),
            ("A {}; A {};".to_owned(), "the same name"),
        ] {
            let error = file(&text).error.unwrap();
            assert!(error.contains(why) && !error.contains("s3cret"), "{text}: {error}");
        }
    }
}
