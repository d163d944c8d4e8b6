//! The binaries and images that a cluster needs. They are written to the cache as the unprivileged user, and
//! root only reads them.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::addons::{self, Images};
use crate::binaries::{Binaries, Release};
use crate::requirements;

/// The cached binaries and container images that are needed to start a cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Artifacts {
    #[serde(rename = "programs")]
    pub(crate) binaries: Binaries,
    pub(crate) images: Images,
}

impl Artifacts {
    /// Finds, downloads or compiles the binaries for a new cluster, and builds its images.
    ///
    /// # Errors
    /// Fails if a host requirement is missing or a build fails.
    pub fn prepare(release: Release) -> Result<Self> {
        requirements::ensure_for_cluster()?;
        Self::from_binaries(Binaries::find_or_build(release)?)
    }

    /// Adds the metrics-server binary and image, compiling the binary if necessary.
    ///
    /// # Errors
    /// Fails if metrics-server cannot be compiled.
    pub fn with_metrics_server(mut self) -> Result<Self> {
        self.binaries.add_metrics_server()?;
        Self::from_binaries(self.binaries)
    }

    pub(crate) fn from_binaries(binaries: Binaries) -> Result<Self> {
        Ok(Self { images: addons::ensure_images(&binaries)?, binaries })
    }
}
