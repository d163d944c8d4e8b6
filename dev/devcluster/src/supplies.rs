//! The binaries and images that a cluster needs. They are written to the cache as the unprivileged user, and
//! root only reads them.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::addons::{self, Images};
use crate::programs::{Programs, Release};
use crate::requirements;

/// The cached binaries and container images that are needed to start a cluster.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Supplies {
    #[serde(rename = "programs")]
    pub(crate) binaries: Programs,
    pub(crate) images: Images,
}

impl Supplies {
    /// Finds, downloads or compiles the binaries for a new cluster, and builds its images.
    ///
    /// # Errors
    /// Fails if a host requirement is missing or a build fails.
    pub fn gather(release: Release) -> Result<Self> {
        requirements::ensure()?;
        Self::of(Programs::ensure(release)?)
    }

    /// Adds the metrics-server binary and image, compiling the binary if necessary.
    ///
    /// # Errors
    /// Fails if metrics-server cannot be compiled.
    pub fn with_metrics_server(mut self) -> Result<Self> {
        self.binaries.add_metrics_server()?;
        Self::of(self.binaries)
    }

    pub(crate) fn of(binaries: Programs) -> Result<Self> {
        Ok(Self { images: addons::ensure_images(&binaries)?, binaries })
    }
}
