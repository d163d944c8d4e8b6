//! Loads the listeners' TLS certificates, and reloads them when their files change.

pub(crate) mod certificate;
pub(crate) mod client_certificate;
mod key_pair;

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use contract::config::Listeners;
use rustls::{ClientConfig, ServerConfig};
use tokio::time::{self, MissedTickBehavior};

use crate::certificates::certificate::{
    CertificateError, CertificateFiles, LoadedCertificate, PemContents, TlsListener,
};

/// Interval between checks of the certificate files for changes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Remaining validity below which a warning about a certificate's expiry is logged.
const EXPIRY_WARNING_THRESHOLD: Duration = Duration::from_secs(7 * 86_400);
/// Minimum interval between expiry warnings for the same certificate.
const EXPIRY_WARNING_INTERVAL: Duration = Duration::from_secs(86_400);

/// The TLS certificate of each listener. A field is `None` if that listener is disabled or does not use TLS.
#[derive(Debug, Default)]
pub(crate) struct Certificates {
    pub(crate) ircs: Option<Arc<Certificate>>,
    pub(crate) webs: Option<Arc<Certificate>>,
    pub(crate) control: Option<Arc<Certificate>>,
    pub(crate) peer: Option<Arc<Certificate>>,
}

/// The current certificate of one listener. Each new handshake uses the latest version.
#[derive(Debug)]
pub(crate) struct Certificate {
    listener: TlsListener,
    loaded: Mutex<LoadedCertificate>,
}

impl Certificate {
    pub(crate) fn listener(&self) -> TlsListener {
        self.listener
    }

    /// Returns the TLS server configuration for a new incoming connection.
    pub(crate) fn server_config(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.lock().config)
    }

    /// Returns the TLS client configuration for a new connection to another chat node.
    ///
    /// Panics unless this is the certificate of the peer listener.
    pub(crate) fn client_config(&self) -> Arc<ClientConfig> {
        Arc::clone(self.lock().client_config.as_ref().expect("only peer certificates are used for clients"))
    }

    /// Returns the certificate's expiry time, in seconds since the Unix epoch.
    pub(crate) fn not_after(&self) -> i64 {
        self.lock().not_after
    }

    fn lock(&self) -> MutexGuard<'_, LoadedCertificate> {
        // The value is only replaced as a whole, so it is consistent even after a panic.
        self.loaded.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Certificates {
    /// Loads the certificates of all TLS listeners.
    ///
    /// The certificates are reloaded only while the returned watcher runs.
    pub(crate) fn load(listeners: &Listeners) -> Result<(Self, CertificateWatcher), CertificateError> {
        let mut watched = Vec::new();
        let mut load = |files: CertificateFiles| {
            let contents = files.read()?;
            let loaded = files.load(&contents)?;
            let certificate = Arc::new(Certificate { listener: files.listener, loaded: Mutex::new(loaded) });
            watched.push(WatchedCertificate::new(files, contents, Arc::clone(&certificate)));
            Ok(certificate)
        };
        let certificates = Self {
            ircs: listeners.ircs.as_ref().map(|ircs| load(ircs.into())).transpose()?,
            webs: listeners.webs.as_ref().map(|webs| load(webs.into())).transpose()?,
            control: listeners.control.as_ref().map(|control| load(control.into())).transpose()?,
            peer: listeners
                .peer
                .iter()
                .find_map(|peer| peer.tls.as_ref())
                .map(|tls| load(tls.into()))
                .transpose()?,
        };
        Ok((certificates, CertificateWatcher(watched)))
    }

    /// Returns the expiry time of each certificate that clients see, in Unix seconds, keyed by listener.
    pub(crate) fn client_listener_expiry(&self) -> BTreeMap<String, i64> {
        let certificates = self.ircs.iter().chain(&self.webs);
        certificates
            .map(|certificate| (certificate.listener().config_key().to_owned(), certificate.not_after()))
            .collect()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Certificate> {
        [&self.ircs, &self.webs, &self.control, &self.peer].into_iter().flatten().map(Arc::as_ref)
    }
}

/// Watches the certificate files, and reloads a certificate when its files change.
pub(crate) struct CertificateWatcher(Vec<WatchedCertificate>);

impl CertificateWatcher {
    /// Polls the certificate files until the future is dropped.
    ///
    /// The files are only a few KiB each, so they are read on the current thread. A dedicated thread would be
    /// idle most of the time.
    pub(crate) async fn run(mut self) {
        if self.0.is_empty() {
            return;
        }
        let mut ticks = time::interval(POLL_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            for watched in &mut self.0 {
                watched.poll_files();
                watched.warn_before_expiry(Instant::now());
            }
        }
    }
}

type FileState = Result<PemContents, CertificateError>;

struct WatchedCertificate {
    files: CertificateFiles,
    certificate: Arc<Certificate>,
    /// The file contents, or the read error, from the latest attempt to load the certificate.
    last_processed: FileState,
    /// New file contents, or a read error, that the latest poll found. The change is applied if the next poll
    /// finds the same.
    pending: Option<FileState>,
    last_warned: Option<Instant>,
}

impl WatchedCertificate {
    fn new(files: CertificateFiles, contents: PemContents, certificate: Arc<Certificate>) -> Self {
        Self { files, certificate, last_processed: Ok(contents), pending: None, last_warned: None }
    }

    /// Reloads the certificate if its files have changed.
    ///
    /// A change takes effect once two consecutive polls read the same contents. The files may be written one
    /// at a time, and a partial update should not be logged as an error.
    fn poll_files(&mut self) {
        let current = self.files.read();
        if current == self.last_processed {
            self.pending = None;
        } else if self.pending.as_ref() == Some(&current) {
            self.pending = None;
            self.reload(&current);
            self.last_processed = current;
        } else {
            self.pending = Some(current);
        }
    }

    fn reload(&mut self, current: &FileState) {
        let loaded = match current {
            Ok(contents) => self.files.load(contents),
            Err(error) => Err(error.clone()),
        };
        let listener = self.files.listener.config_key();
        match loaded {
            Ok(loaded) => {
                let not_after = loaded.not_after;
                *self.certificate.lock() = loaded;
                self.last_warned = None;
                tracing::info!(listener, not_after, "reloaded the certificate; new connections will use it");
            }
            Err(error) => {
                tracing::warn!(%error, "the new certificate cannot be used; the previous one stays in use");
            }
        }
    }

    fn warn_before_expiry(&mut self, now: Instant) {
        let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let seconds_left = self.certificate.not_after().saturating_sub_unsigned(since_epoch.as_secs());
        let expires_soon =
            seconds_left < i64::try_from(EXPIRY_WARNING_THRESHOLD.as_secs()).unwrap_or(i64::MAX);
        if expires_soon
            && self
                .last_warned
                .is_none_or(|last_warned| now.duration_since(last_warned) >= EXPIRY_WARNING_INTERVAL)
        {
            self.last_warned = Some(now);
            let (listener, file) =
                (self.files.listener.config_key(), self.files.certificate_path().display());
            if seconds_left < 0 {
                tracing::warn!(listener, %file, "the certificate has expired and clients will reject it: renew it");
            } else {
                let hours_left = seconds_left / 3_600;
                tracing::warn!(listener, %file, hours_left, "the certificate expires soon: renew it");
            }
        }
    }
}
