//! The means to open a log in a store: the files with its URL and certificates, and the errors.

use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
    sync::{Mutex, MutexGuard},
};

use super::store::{Extent, Snapshots, StoreError};

/// A store, and its content when it was opened.
pub struct Opened<S> {
    pub store: S,
    pub extents: Vec<Extent>,
    pub snapshots: Snapshots,
}

/// Why a store cannot be used. The message is for the person who configures it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OpenError {
    /// Trying again may help.
    #[error("{0}")]
    Unavailable(String),
    /// Trying again does not help until the configuration or the store is changed.
    #[error("{0}")]
    Unusable(String),
}

impl From<StoreError> for OpenError {
    fn from(error: StoreError) -> Self {
        match error {
            StoreError::Fatal(reason) => Self::Unusable(reason),
            error => Self::Unavailable(error.to_string()),
        }
    }
}

impl From<OpenError> for StoreError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::Unavailable(reason) => Self::Unavailable(reason),
            OpenError::Unusable(reason) => Self::Fatal(reason),
        }
    }
}

/// Size limit of the file with the URL.
const MAX_URL_BYTES: u64 = 64 << 10;
/// Size limit of the file with CA certificates: that of a ConfigMap. Bundles of all CAs of a system or a cloud have
/// about 200 KiB.
const MAX_CA_BYTES: u64 = 1 << 20;

/// The files that lead to a store. Their content may change while a node runs, for example when a
/// password is rotated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CredentialFiles {
    /// File with the store's URL. Its content is never logged.
    pub url: PathBuf,
    /// File with the CA certificates (PEM) that verify the store's certificate, if not those of the
    /// system.
    pub ca: Option<PathBuf>,
}

/// The content of the files. It is compared, but never logged.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// Empty if the file is not a text.
    pub url: String,
    pub ca: Option<Vec<u8>>,
}

impl CredentialFiles {
    fn read(&self) -> Result<Credentials, OpenError> {
        let url =
            contract::text::decode(&read(&self.url, MAX_URL_BYTES)?).unwrap_or_default().trim().to_owned();
        Ok(Credentials { url, ca: self.ca.as_deref().map(|ca| read(ca, MAX_CA_BYTES)).transpose()? })
    }
}

fn read(path: &Path, max_bytes: u64) -> Result<Vec<u8>, OpenError> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(max_bytes + 1).read_to_end(&mut bytes))
        .map_err(|error| OpenError::Unavailable(format!("cannot read {}: {error}", path.display())))?;
    if bytes.len() as u64 > max_bytes {
        let reason =
            format!("{} is larger than {} KiB. Remove what is not needed", path.display(), max_bytes >> 10);
        return Err(OpenError::Unusable(reason));
    }
    Ok(bytes)
}

/// Derives how to connect from the content of the files; their names are for messages.
pub type ParseEndpoint<E> = fn(&Credentials, &CredentialFiles) -> Result<E, OpenError>;

/// Where a store is and how to sign in there, as the files say now.
pub struct Endpoint<E> {
    files: CredentialFiles,
    parse: ParseEndpoint<E>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The content of the files when the last connection was made.
    credentials: Option<Credentials>,
    /// The error in the current files, if they are invalid. Logged once.
    last_error: Option<OpenError>,
    epoch: u64,
}

impl<E> Endpoint<E> {
    pub fn new(files: CredentialFiles, parse: ParseEndpoint<E>) -> Self {
        Self { files, parse, state: Mutex::default() }
    }

    /// Reads the files for a new connection. Invalid files end a node that starts; a node that has
    /// been connected waits until they are corrected, since all nodes of a room read the same files.
    /// Returns the epoch of the connection as well.
    pub fn read(&self) -> Result<(E, u64), OpenError> {
        let read = self.parsed();
        let mut state = self.state();
        match read {
            Err(OpenError::Unusable(reason)) if state.credentials.is_some() => {
                Err(OpenError::Unavailable(reason))
            }
            Err(error) => Err(error),
            Ok((credentials, endpoint)) => {
                if state.credentials.as_ref() != Some(&credentials) {
                    state.credentials = Some(credentials);
                    state.epoch += 1;
                }
                Ok((endpoint, state.epoch))
            }
        }
    }

    /// Reads the files again, and returns whether they changed, so that connections must be replaced.
    /// Existing connections survive invalid files.
    pub fn reload(&self) -> bool {
        let read = self.parsed();
        let mut state = self.state();
        match read {
            Ok((credentials, _)) => {
                state.last_error = None;
                let changed = state.credentials.as_ref() != Some(&credentials);
                if changed {
                    tracing::info!("the store's URL or certificates changed: reconnecting");
                    state.credentials = Some(credentials);
                    state.epoch += 1;
                }
                changed
            }
            Err(error) => {
                if state.last_error.as_ref() != Some(&error) {
                    tracing::warn!(
                        %error,
                        "the configuration of the store is invalid: existing connections continue, new ones will fail"
                    );
                    state.last_error = Some(error);
                }
                false
            }
        }
    }

    /// Whether a connection of this epoch still matches the files.
    pub fn is_current(&self, epoch: u64) -> bool {
        self.state().epoch == epoch
    }

    /// Makes all present connections outdated.
    pub fn begin_epoch(&self) {
        self.state().epoch += 1;
    }

    fn parsed(&self) -> Result<(Credentials, E), OpenError> {
        let credentials = self.files.read()?;
        let endpoint = (self.parse)(&credentials, &self.files)?;
        Ok((credentials, endpoint))
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no thread panics while it holds the endpoint's state")
    }
}
