//! One repository of a registry, and what is pushed there.

use anyhow::{Context, Result};
use docker_credential::{CredentialRetrievalError, DockerCredential};
use oci_client::client::{ClientConfig, ClientProtocol};
use oci_client::errors::OciDistributionError;
use oci_client::secrets::RegistryAuth;
use oci_client::{Client, Reference, RegistryOperation};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use crate::archive::Archive;

const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";
const COMPONENTS: &str = "application/vnd.cyclonedx+json";

pub(crate) struct Registry {
    client: Client,
    image: Reference,
    login: RegistryAuth,
}

impl Registry {
    /// `name` is the image's name and tag.
    pub(crate) fn new(registry: &str, name: &str, plain_http: bool) -> Result<Self> {
        let image = format!("{registry}/{name}");
        let image: Reference = image.parse().with_context(|| format!("{image} is not an image name"))?;
        // Fails only if it was called before.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let protocol = if plain_http { ClientProtocol::Http } else { ClientProtocol::Https };
        let client = Client::new(ClientConfig { protocol, ..ClientConfig::default() });
        let login = login(image.resolve_registry())?;
        Ok(Self { client, image, login })
    }

    /// Pushes an image for several processors and returns its digest.
    pub(crate) async fn push(&self, archives: Vec<Archive>) -> Result<String> {
        let host = self.image.resolve_registry();
        self.push_all(archives).await.map_err(|error| match is_unauthorized(&error) {
            true => error.context(format!(
                "{host} rejects the login from Docker's configuration file; renew it with `docker login {host}`"
            )),
            false => error,
        })
    }

    /// The tag comes last, so that it never names an incomplete image.
    async fn push_all(&self, archives: Vec<Archive>) -> Result<String> {
        self.client.auth(&self.image, &self.login, RegistryOperation::Push).await?;
        let mut entries = Vec::new();
        for archive in archives {
            let manifest = archive.blob(&archive.entry)?;
            let parsed: Value = serde_json::from_slice(manifest)?;
            for blob in parsed["layers"].as_array().into_iter().flatten().chain([&parsed["config"]]) {
                let bytes = archive.blob(blob)?;
                self.push_blob(bytes).await?;
            }
            let mut subject = self.push_manifest(None, MANIFEST, manifest).await?;
            self.push_components(&subject, &archive.components).await?;
            subject["platform"] = archive.entry["platform"].clone();
            entries.push(subject);
        }
        let index = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": entries});
        let pushed = self.push_manifest(self.image.tag(), INDEX, &serde_json::to_vec(&index)?).await?;
        Ok(pushed["digest"].as_str().unwrap_or_default().to_owned())
    }

    /// Attaches the list of components to the image that `subject` describes.
    async fn push_components(&self, subject: &Value, components: &[u8]) -> Result<()> {
        let empty = self.push_blob(b"{}").await?;
        let layer = self.push_blob(components).await?;
        let descriptor = |media_type: &str, digest: &str, size: usize| json!({"mediaType": media_type, "digest": digest, "size": size});
        let manifest = serde_json::to_vec(&json!({
            "schemaVersion": 2, "mediaType": MANIFEST, "artifactType": COMPONENTS,
            "config": descriptor("application/vnd.oci.empty.v1+json", &empty, 2),
            "layers": [descriptor(COMPONENTS, &layer, components.len())],
            "subject": subject,
        }))?;
        let mut referrer = self.push_manifest(None, MANIFEST, &manifest).await?;
        let digest = subject["digest"].as_str().unwrap_or_default();
        let known = self
            .client
            .pull_referrers(&self.at(digest), None)
            .await
            .with_context(|| format!("cannot list what refers to {}", self.at(digest)))?;
        if known.manifests.iter().any(|entry| referrer["digest"] == *entry.digest) {
            return Ok(());
        }
        // Registries without an API for referrers have them in an index with this tag. It may list
        // others already, such as signatures.
        referrer["artifactType"] = json!(COMPONENTS);
        let mut index = serde_json::to_value(known)?;
        index["mediaType"] = json!(INDEX);
        index["manifests"].as_array_mut().context("the list of referrers is invalid")?.push(referrer);
        let tag = digest.replace(':', "-");
        self.push_manifest(Some(&tag), INDEX, &serde_json::to_vec(&index)?).await.map(drop)
    }

    /// Pushes a blob unless the registry has it, and returns its digest.
    async fn push_blob(&self, bytes: &[u8]) -> Result<String> {
        let digest = digest(bytes);
        let push = async {
            if !self.client.blob_exists(&self.image, &digest).await? {
                self.client.push_blob(&self.image, bytes.to_vec(), &digest).await?;
            }
            Ok::<_, OciDistributionError>(())
        };
        push.await.with_context(|| format!("cannot push a layer of {}", self.image))?;
        Ok(digest)
    }

    /// Pushes a manifest or an index and returns its descriptor. Without a tag, only its digest names
    /// it.
    async fn push_manifest(&self, tag: Option<&str>, media_type: &str, bytes: &[u8]) -> Result<Value> {
        let digest = digest(bytes);
        let place = match tag {
            Some(tag) => Reference::with_tag(
                self.image.registry().to_owned(),
                self.image.repository().to_owned(),
                tag.to_owned(),
            ),
            None => self.at(&digest),
        };
        self.client
            .push_manifest_raw(&place, bytes.to_vec(), media_type.parse()?)
            .await
            .with_context(|| format!("cannot push {place}"))?;
        Ok(json!({"mediaType": media_type, "digest": digest, "size": bytes.len()}))
    }

    fn at(&self, digest: &str) -> Reference {
        let (registry, repository) = (self.image.registry(), self.image.repository());
        Reference::with_digest(registry.to_owned(), repository.to_owned(), digest.to_owned())
    }
}

fn is_unauthorized(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| match cause.downcast_ref() {
        Some(OciDistributionError::RequestError(error)) => {
            error.status().is_some_and(|status| status.as_u16() == 401)
        }
        Some(
            OciDistributionError::UnauthorizedError { .. } | OciDistributionError::AuthenticationFailure(_),
        ) => true,
        _ => false,
    })
}

/// The login for a registry in Docker's configuration file, or in the helper that the file names.
fn login(host: &str) -> Result<RegistryAuth> {
    match docker_credential::get_credential(host) {
        Ok(DockerCredential::UsernamePassword(user, password)) => Ok(RegistryAuth::Basic(user, password)),
        Ok(DockerCredential::IdentityToken(_)) => anyhow::bail!(
            "Docker's login for {host} is an identity token, which cannot be used here. Log in with a password or an access token"
        ),
        // Not logged in: some registries take images from everybody.
        Err(
            CredentialRetrievalError::ConfigNotFound
            | CredentialRetrievalError::ConfigReadError
            | CredentialRetrievalError::NoCredentialConfigured,
        ) => Ok(RegistryAuth::Anonymous),
        Err(error) => Err(error).with_context(|| format!("cannot read Docker's login for {host}")),
    }
}

fn digest(bytes: &[u8]) -> String {
    let hex: String = Sha256::digest(bytes).iter().map(|byte| format!("{byte:02x}")).collect();
    format!("sha256:{hex}")
}
