//! Parses `sasl.jaas.config`, which has the form `LoginModule required option="value" ... ;`. Login modules are
//! recognised by their class names; no class is ever loaded.
mod file;

use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

use env::tls::Secret;

pub use file::{CLIENT_SECTION, JaasFile};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LoginModule {
    /// Only clients have this module.
    AwsMskIam,
    Kerberos,
    OAuthBearer,
    Plain,
    Scram,
}

const MODULES: &[(&str, LoginModule)] = &[
    ("com.sun.security.auth.module.Krb5LoginModule", LoginModule::Kerberos),
    ("org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule", LoginModule::OAuthBearer),
    ("org.apache.kafka.common.security.plain.PlainLoginModule", LoginModule::Plain),
    ("org.apache.kafka.common.security.scram.ScramLoginModule", LoginModule::Scram),
];
const AWS_MSK_IAM_MODULE: &str = "software.amazon.msk.auth.iam.IAMLoginModule";
const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];
/// JAAS options with this prefix define the users and passwords that the PLAIN mechanism accepts.
const USER: &str = "user_";
/// JAAS options with this prefix define the SASL extensions that an OAUTHBEARER client sends with its token.
const EXTENSION: &str = "extension_";
/// The options that errors may name.
const KNOWN_OPTIONS: &[&str] = &[
    "clientId",
    "clientSecret",
    "keyTab",
    "password",
    "principal",
    "scope",
    "serviceName",
    "storeKey",
    "ticketCache",
    "tokenauth",
    "useKeyTab",
    "useTicketCache",
    "username",
];

/// One JAAS login module with its options.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct JaasConfig {
    pub module: LoginModule,
    options: BTreeMap<String, Secret>,
}

impl JaasConfig {
    /// Parses a `sasl.jaas.config` value. Error messages never contain option values, which are secrets.
    pub fn parse(text: &str) -> Result<JaasConfig, String> {
        let mut words = Tokenizer { letters: text.chars().peekable() };
        let module =
            words.next()?.filter(|word| !word.is_quoted).ok_or("it must begin with the name of a login module")?;
        let names = || MODULES.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ");
        let module =
            module_named(&module.text).ok_or_else(|| format!("its login module must be one of {}", names()))?;
        let options = words.flag_and_options()?;
        match words.next()? {
            None => Ok(JaasConfig { module, options }),
            Some(_) => Err("it must have one login module, and nothing may follow its semicolon".to_owned()),
        }
    }

    pub fn option(&self, name: &str) -> Option<&Secret> {
        self.options.get(name)
    }

    pub fn options(&self) -> impl Iterator<Item = (&str, &Secret)> {
        self.with_prefix("")
    }

    /// Returns the `username` and `password` options, with which this process authenticates as a SASL client.
    pub fn credentials(&self) -> Option<(&str, &Secret)> {
        Some((self.option("username")?.reveal(), self.option("password")?))
    }

    /// Returns the users that the PLAIN mechanism accepts, with their passwords.
    pub fn users(&self) -> impl Iterator<Item = (&str, &Secret)> {
        self.with_prefix(USER)
    }

    /// Returns the names and values of the OAUTHBEARER extensions.
    pub fn extensions(&self) -> impl Iterator<Item = (&str, &Secret)> {
        self.with_prefix(EXTENSION)
    }

    fn with_prefix(&self, prefix: &'static str) -> impl Iterator<Item = (&str, &Secret)> {
        self.options.iter().filter_map(move |(key, value)| Some((key.strip_prefix(prefix)?, value)))
    }
}

fn module_named(class: &str) -> Option<LoginModule> {
    let of_kafka = MODULES.iter().find(|(name, _)| *name == class).map(|(_, module)| *module);
    of_kafka.or((class == AWS_MSK_IAM_MODULE).then_some(LoginModule::AwsMskIam))
}

/// Returns how an error names an option that follows `earlier` others. An unknown name may be a part of a password with
/// a misplaced quotation mark, so it is replaced by the option's position.
fn shown_name(key: &str, earlier: usize) -> String {
    let is_known =
        KNOWN_OPTIONS.contains(&key) || [USER, EXTENSION, "aws", "ssl."].iter().any(|it| key.starts_with(it));
    if is_known { key.to_owned() } else { format!("number {}", earlier + 1) }
}

struct Tokenizer<'t> {
    letters: Peekable<Chars<'t>>,
}

struct Token {
    text: String,
    is_quoted: bool,
}

impl Token {
    fn is(&self, symbol: &str) -> bool {
        !self.is_quoted && self.text == symbol
    }
}

impl Tokenizer<'_> {
    /// Parses the control flag and the options that follow a login module's class name, up to the semicolon.
    fn flag_and_options(&mut self) -> Result<BTreeMap<String, Secret>, String> {
        let flag = self.next()?.filter(|word| FLAGS.contains(&word.text.to_ascii_lowercase().as_str()));
        flag.ok_or_else(|| format!("the login module must be followed by one of {}", FLAGS.join(", ")))?;
        let (mut options, mut previous) = (BTreeMap::new(), None);
        while let Some(word) = self.next()?.filter(|word| !word.is("}")) {
            if word.is(";") {
                return Ok(options);
            }
            let key = word.text;
            let shown = shown_name(&key, options.len());
            let equals = self.next().ok().flatten().is_some_and(|word| word.is("="));
            if let (false, Some(previous)) = (equals, &previous) {
                // The error omits the unexpected token, because it may be the rest of a password.
                return Err(format!("the value of its option {previous} is not followed by an option or a semicolon"));
            }
            let value = if equals { self.next()?.filter(|word| !word.is(";") && !word.is("=")) } else { None };
            let example = if shown == key { &key } else { "NAME" };
            let value = value.ok_or_else(|| format!("its option {shown} has no value; write {example}=\"...\""))?;
            if !value.is_quoted && value.text.starts_with(|letter: char| letter.is_ascii_digit()) {
                return Err(format!(
                    "the value of its option {shown} begins with a digit; put it into quotation marks"
                ));
            }
            previous = Some(shown);
            options.insert(key, Secret::new(value.text));
        }
        Err("it must end with a semicolon".to_owned())
    }

    /// Returns the next token, as Java's `StreamTokenizer` would: a slash outside quotes starts a comment.
    fn next(&mut self) -> Result<Option<Token>, String> {
        loop {
            match self.letters.next() {
                None => return Ok(None),
                Some(letter) if letter.is_whitespace() => {}
                Some('/') if self.letters.next_if_eq(&'*').is_some() => {
                    while self
                        .letters
                        .next()
                        .is_some_and(|letter| letter != '*' || self.letters.next_if_eq(&'/').is_none())
                    {
                    }
                }
                Some('/') => while self.letters.next_if(|letter| *letter != '\n').is_some() {},
                Some(mark @ ('"' | '\'')) => return self.quoted(mark).map(Some),
                Some(letter) if is_word_character(letter) => {
                    let mut text = letter.to_string();
                    while let Some(letter) = self.letters.next_if(|letter| is_word_character(*letter)) {
                        text.push(letter);
                    }
                    return Ok(Some(Token { text, is_quoted: false }));
                }
                Some(letter) => return Ok(Some(Token { text: letter.to_string(), is_quoted: false })),
            }
        }
    }

    fn quoted(&mut self, mark: char) -> Result<Token, String> {
        let mut text = String::new();
        loop {
            match self.letters.next_if(|letter| *letter != '\n') {
                Some(letter) if letter == mark => return Ok(Token { text, is_quoted: true }),
                Some('\\') => text.extend(self.letters.next().map(|letter| match letter {
                    'n' => '\n',
                    'r' => '\r',
                    't' => '\t',
                    other => other,
                })),
                None => return Err(format!("a value in it lacks its closing {mark}")),
                Some(letter) => text.push(letter),
            }
        }
    }
}

fn is_word_character(letter: char) -> bool {
    letter.is_alphanumeric() || ".-_$*".contains(letter)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

    #[test]
    fn a_login_is_a_module_a_flag_and_options() {
        let text = format!(
            "{PLAIN} Required\n  username=\"broker\" password='b\"s\\\\1' user_broker=\"x\" user_alice=a-secret; // the end"
        );
        let login = JaasConfig::parse(&text).unwrap();
        assert_eq!(login.module, LoginModule::Plain);
        let (name, password) = login.credentials().unwrap();
        assert_eq!((name, password.reveal()), ("broker", "b\"s\\1"));
        let users: Vec<(&str, &str)> = login.users().map(|(name, password)| (name, password.reveal())).collect();
        assert_eq!(users, [("alice", "a-secret"), ("broker", "x")]);
        assert!(!format!("{login:?}").contains("secret"), "passwords are not shown");
    }

    #[test]
    fn what_is_wrong_is_named_without_a_secret() {
        for (text, why) in [
            (String::new(), "must begin with the name"),
            ("a.B required;".to_owned(), "must be one of com.sun"),
            (format!("{PLAIN} username=\"u\";"), "followed by one of required"),
            (format!("{PLAIN} required username=\"s3cret\""), "end with a semicolon"),
            (format!("{PLAIN} required password=1234;"), "begins with a digit"),
            (format!("{PLAIN} required password=;"), "option password has no value"),
            (format!("{PLAIN} required password;"), "option password has no value"),
            (format!("{PLAIN} required password=\"s3cret;"), "lacks its closing \""),
            (format!("{PLAIN} required password=\"a\"s3cret\";"), "option password is not followed"),
            (format!("{PLAIN} required s3cret;"), "option number 1 has no value"),
            (format!("{PLAIN} required password=\"a\"s3cret=1\";"), "option number 2 begins with a digit"),
            (format!("{PLAIN} required; {PLAIN} required;"), "one login module"),
        ] {
            let error = JaasConfig::parse(&text).unwrap_err();
            assert!(error.contains(why), "{text}: {error}");
            assert!(!error.contains("s3cret") && !error.contains("1234"), "{error}");
        }
    }
}
