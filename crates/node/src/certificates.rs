//! Certificates that change while the node runs: `listener.name.*.ssl.keystore.*` and `.truststore.*`, altered for this
//! broker (`DynamicBrokerConfig`, `SslFactory`). Files are not watched: every change of the broker's configs reads them
//! again, even a change to the same value. Open connections keep the old certificates.
use std::sync::Arc;

use env::tls::{MayDiffer, TlsSettings};
use env::{TlsClient, TlsServer};
use parking_lot::Mutex;

use security::tls::tls_settings;

/// Every TLS server and client that the node has made from its `ssl.*` keys.
#[derive(Default)]
pub(crate) struct Certificates(Mutex<Vec<Opened>>);

#[derive(Clone)]
struct Opened {
    listener: String,
    /// The settings from the start. Only the stores in them can change.
    settings: TlsSettings,
    side: Side,
}

#[derive(Clone)]
enum Side {
    Accepts(Arc<dyn TlsServer>, MayDiffer),
    Connects(Arc<dyn TlsClient>),
}

/// Returns the present value of a key for a listener.
pub(crate) type ValueOf<'v> = &'v dyn Fn(&str, &str) -> Option<String>;

impl Certificates {
    pub fn accepts(&self, listener: &str, settings: &TlsSettings, tls: Arc<dyn TlsServer>, may_differ: MayDiffer) {
        self.open(listener, settings, Side::Accepts(tls, may_differ));
    }

    pub fn connects(&self, listener: &str, settings: &TlsSettings, tls: Arc<dyn TlsClient>) {
        self.open(listener, settings, Side::Connects(tls));
    }

    fn open(&self, listener: &str, settings: &TlsSettings, side: Side) {
        self.0.lock().push(Opened { listener: listener.to_lowercase(), settings: settings.clone(), side });
    }

    /// Forgets the certificates of a listener that was removed.
    pub fn forget(&self, listener: &str) {
        self.0.lock().retain(|opened| !opened.listener.eq_ignore_ascii_case(listener));
    }

    /// Checks new values for a listener, and returns what is wrong with them.
    pub fn check(&self, listener: &str, value_of: ValueOf<'_>) -> Result<(), String> {
        for opened in self.opened().iter().filter(|opened| opened.listener == listener) {
            let settings = opened.renewed(value_of)?;
            match &opened.side {
                Side::Accepts(tls, may_differ) => tls.check(&settings, *may_differ)?,
                Side::Connects(_) => {} // The stores are checked with the listener's server.
            }
        }
        Ok(())
    }

    /// Reads all certificates again. If one cannot be read, the old one stays in use.
    pub fn renew(&self, value_of: ValueOf<'_>) {
        for opened in self.opened() {
            let renewed = opened.renewed(value_of).and_then(|settings| match &opened.side {
                Side::Accepts(tls, may_differ) => tls.renew(&settings, *may_differ),
                Side::Connects(tls) => tls.renew(&settings),
            });
            if let Err(error) = renewed {
                let listener = opened.listener;
                tracing::error!(
                    listener,
                    "the listener keeps its old certificate, as the new one cannot be used: {error}"
                );
            }
        }
    }

    /// A copy, so that no lock is held while files are read.
    fn opened(&self) -> Vec<Opened> {
        self.0.lock().clone()
    }
}

impl Opened {
    fn renewed(&self, value_of: ValueOf<'_>) -> Result<TlsSettings, String> {
        let new = tls_settings(&|key| value_of(&self.listener, key).filter(|value| !value.is_empty()))
            .map_err(|(key, rule, remedy)| format!("{key} {rule}; {remedy}"))?;
        Ok(TlsSettings { keystore: new.keystore, truststore: new.truststore, ..self.settings.clone() })
    }
}
