//! The programs and images of a cluster. The user gets them into their cache; root only reads them.

use anyhow::Result;
use serde::{Deserialize, Serialize};

use crate::addons::{self, Images};
use crate::programs::{Programs, Release};
use crate::requirements;

/// Everything from the cache that a cluster needs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Supplies {
    pub(crate) programs: Programs,
    pub(crate) images: Images,
}

impl Supplies {
    /// Finds, downloads or compiles the programs of a new cluster, and builds its images.
    ///
    /// # Errors
    /// If this host lacks a requirement, or a build fails.
    pub fn gather(release: Release) -> Result<Self> {
        requirements::ensure()?;
        Self::of(Programs::ensure(release)?)
    }

    /// Adds metrics-server, which is compiled if necessary.
    ///
    /// # Errors
    /// If it cannot be compiled.
    pub fn with_metrics_server(mut self) -> Result<Self> {
        self.programs.add_metrics_server()?;
        Self::of(self.programs)
    }

    pub(crate) fn of(programs: Programs) -> Result<Self> {
        Ok(Self { images: addons::ensure_images(&programs)?, programs })
    }
}
