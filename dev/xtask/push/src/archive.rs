//! Reads a single-platform image archive and its SBOM.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::path::Path;

use anyhow::{Context, Result};
use serde_json::Value;

pub(crate) struct Archive {
    files: BTreeMap<String, Vec<u8>>,
    /// The image's manifest descriptor from the archive's `index.json`.
    pub(crate) descriptor: Value,
    /// The image's software bill of materials, as a CycloneDX document.
    pub(crate) sbom: Vec<u8>,
}

impl Archive {
    pub(crate) fn read(path: &Path) -> Result<Self> {
        let file = File::open(path).with_context(|| format!("cannot read {}", path.display()))?;
        let mut files = BTreeMap::new();
        for entry in tar::Archive::new(file).entries()? {
            let mut entry = entry.with_context(|| format!("{} is not a tar archive", path.display()))?;
            let name = entry.path()?.display().to_string();
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes)?;
            files.insert(name, bytes);
        }
        let index = files.get("index.json").and_then(|bytes| serde_json::from_slice::<Value>(bytes).ok());
        let descriptor = index.and_then(|index| index.pointer("/manifests/0").cloned());
        let descriptor = descriptor.with_context(|| format!("{} is not an image archive", path.display()))?;
        let sbom_path = path.with_extension("cdx.json");
        let sbom = fs::read(&sbom_path).with_context(|| format!("cannot read {}", sbom_path.display()))?;
        Ok(Self { files, descriptor, sbom })
    }

    /// Returns the image's name and tag without the registry, such as `operator:0.1.0`.
    pub(crate) fn name(&self) -> Result<String> {
        let name = self.descriptor["annotations"]["io.containerd.image.name"].as_str();
        let name = name.context("the image archive has no image name")?;
        Ok(name.rsplit('/').next().unwrap_or(name).to_owned())
    }

    pub(crate) fn blob(&self, descriptor: &Value) -> Result<&[u8]> {
        let digest = descriptor["digest"].as_str().context("the image archive has no digests")?;
        let bytes = self.files.get(&format!("blobs/{}", digest.replace(':', "/")));
        bytes.map(Vec::as_slice).with_context(|| format!("the image archive has no blob {digest}"))
    }
}
