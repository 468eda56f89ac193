//! What a JAAS entry of `Krb5LoginModule` and the keys `sasl.kerberos.*` configure.
use std::time::Duration;

#[derive(Clone, Debug, PartialEq)]
pub struct LoginSettings {
    pub identity: Identity,
    /// The first component of the brokers' principals.
    pub service: String,
    pub renewal: Renewal,
}

/// Who this process is, and where its keys or tickets are. An empty path stands for the library's default.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Identity {
    /// A principal without a realm is in the default realm. A keytab needs a principal, and a ticket cache has its own.
    pub principal: Option<String>,
    pub keytab: Option<String>,
    pub ticket_cache: Option<String>,
}

/// When a login is repeated (Kafka's `KerberosLogin`).
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Renewal {
    window_factor: f64,
    jitter: f64,
    pub(crate) interval_min: Duration,
}

/// A ticket is replaced after this fraction of its lifetime at the latest, so that there is always a valid one.
const FRACTION_MAX: f64 = 0.95;

impl LoginSettings {
    /// `option` looks up an option of the JAAS entry, and `config` a key. Errors complete "The JAAS entry ...".
    pub fn read<'v>(
        option: &dyn Fn(&str) -> Option<&'v str>,
        config: &dyn Fn(&str) -> Option<&'v str>,
        default_service: Option<&'v str>,
    ) -> Result<Self, String> {
        let key = "sasl.kerberos.service.name";
        let service = match (option("serviceName"), config(key)) {
            (Some(one), Some(other)) if one != other => {
                return Err(format!("has serviceName={one}, which differs from {key}={other}"));
            }
            (one, other) => one.or(other).or(default_service),
        };
        let service = service.ok_or_else(|| format!("needs the option serviceName, unless {key} is set"))?;
        Ok(Self { identity: Identity::read(option)?, service: service.to_owned(), renewal: Renewal::read(config) })
    }
}

impl Identity {
    /// `option` looks up an option of the JAAS entry. Errors complete "The JAAS entry ...".
    pub fn read<'v>(option: &dyn Fn(&str) -> Option<&'v str>) -> Result<Self, String> {
        let text = |name: &str| match option(name) {
            Some(value) if value.contains("${") => {
                Err(format!("has a ${{...}} in its option {name} that is not set by a -D option in KAFKA_OPTS"))
            }
            value => Ok(value.map(str::to_owned)),
        };
        let path = |switch: &str, name: &str| match option(switch).is_some_and(|it| it.eq_ignore_ascii_case("true")) {
            true => text(name).map(|path| Some(path.unwrap_or_default())),
            false => Ok(None),
        };
        let (principal, ticket_cache) = (text("principal")?, path("useTicketCache", "ticketCache")?);
        let keytab = path("useKeyTab", "keyTab")?.filter(|_| principal.is_some());
        if keytab.is_none() && ticket_cache.is_none() {
            return Err("needs useKeyTab=true and a principal, or useTicketCache=true".to_owned());
        }
        Ok(Self { principal, keytab, ticket_cache })
    }
}

impl Renewal {
    fn read<'v>(config: &dyn Fn(&str) -> Option<&'v str>) -> Self {
        let number = |key: &str, default: f64| config(key).and_then(|text| text.parse().ok()).unwrap_or(default);
        Self {
            window_factor: number("sasl.kerberos.ticket.renew.window.factor", 0.8),
            jitter: number("sasl.kerberos.ticket.renew.jitter", 0.05),
            interval_min: Duration::from_millis(number("sasl.kerberos.min.time.before.relogin", 60_000.0) as u64),
        }
    }

    /// How long a ticket is used before the next login. `random` is between 0 and 1.
    pub(crate) fn delay(&self, lifetime: Duration, random: f64) -> Duration {
        let fraction = self.window_factor + self.jitter * random;
        let fraction = if fraction.is_nan() { FRACTION_MAX } else { fraction.clamp(0.0, FRACTION_MAX) };
        // As in Kafka, the minimum interval does not apply to a ticket that would expire in it.
        let interval_min = Some(self.interval_min).filter(|interval| *interval < lifetime.mul_f64(FRACTION_MAX));
        lifetime.mul_f64(fraction).max(interval_min.unwrap_or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look_up(pairs: &'static str) -> impl Fn(&str) -> Option<&'static str> {
        move |name| pairs.split(' ').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))
    }

    #[test]
    fn the_keys_of_the_renewal_say_when_a_login_is_repeated() {
        for (keys, lifetime, random, expected) in [
            ("", 1000, 0.0, 800),
            ("", 1000, 1.0, 850),
            ("sasl.kerberos.ticket.renew.window.factor=0.5", 1000, 0.0, 500),
            ("sasl.kerberos.ticket.renew.jitter=0.1", 1000, 0.5, 850),
            ("sasl.kerberos.min.time.before.relogin=900000", 1000, 0.0, 900),
            ("sasl.kerberos.ticket.renew.window.factor=-2", 1000, 0.0, 60),
            ("sasl.kerberos.ticket.renew.window.factor=1e300", 1000, 0.0, 950),
            ("sasl.kerberos.ticket.renew.window.factor=NaN", 1000, 0.0, 950),
            ("sasl.kerberos.min.time.before.relogin=-1", 1000, 0.0, 800),
            ("", 10, 0.0, 8),
        ] {
            let delay = Renewal::read(&look_up(keys)).delay(Duration::from_secs(lifetime), random);
            assert_eq!(delay.as_secs_f64().round() as u64, expected, "{keys}");
        }
    }

    #[test]
    fn an_entry_needs_a_source_of_tickets_and_one_service_name() {
        let read = |options, keys| LoginSettings::read(&look_up(options), &look_up(keys), None);
        let settings = read("useKeyTab=TRUE keyTab=/k principal=a ticketCache=/c serviceName=s", "").unwrap();
        let identity = Identity { principal: Some("a".into()), keytab: Some("/k".into()), ticket_cache: None };
        assert_eq!((settings.identity, settings.service.as_str()), (identity, "s"));
        for (options, keys, why) in [
            ("keyTab=/k principal=a serviceName=s", "", "needs useKeyTab=true"),
            ("useKeyTab=true keyTab=/k serviceName=s", "", "and a principal"),
            ("useKeyTab=true keyTab=${user.home}/k principal=a serviceName=s", "", "option keyTab"),
            ("useTicketCache=true", "", "needs the option serviceName"),
            ("useTicketCache=true serviceName=s", "sasl.kerberos.service.name=t", "differs"),
        ] {
            let error = read(options, keys).unwrap_err();
            assert!(error.contains(why), "{options}: {error}");
        }
    }
}
