//! The connection to S3, as the environment variables of AWS describe it, and the meaning of its errors.

use std::{env, error::Error, time::Duration};

use chat_trust::Trust;
use contract::backup::{ACCESS_KEY_VARIABLE, CA_VARIABLE, ENDPOINT_VARIABLE, SECRET_KEY_VARIABLE};
use object_store::{
    ClientOptions, RetryConfig,
    aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey as Key},
    client::{HttpClient, HttpConnector},
};
use rustls::{
    ClientConfig,
    pki_types::{CertificateDer, pem::PemObject},
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for the answer to a request, which includes sending a part, and for each further piece of an answer.
const READ_TIMEOUT: Duration = Duration::from_secs(120);
const MAX_RETRIES: usize = 5;
/// Most characters of an unknown error: a server may answer with a whole web page.
const MAX_ERROR_CHARACTERS: usize = 400;

pub(super) fn connect(bucket: &str) -> Result<AmazonS3, String> {
    let mut builder = AmazonS3Builder::from_env();
    // Secrets that were made from files end with a line break.
    for key in [Key::AccessKeyId, Key::SecretAccessKey, Key::Token] {
        if let Some(value) = builder.get_config_value(&key) {
            builder = builder.with_config(key, value.trim());
        }
    }
    check_credentials(&builder)?;
    check_endpoint(&builder)?;
    let client = reqwest::Client::builder()
        .tls_backend_preconfigured(tls()?)
        .user_agent(concat!("chat-node/", env!("CARGO_PKG_VERSION")))
        .connect_timeout(CONNECT_TIMEOUT)
        .read_timeout(READ_TIMEOUT)
        .build()
        .map_err(|error| error.to_string())?;
    builder
        .with_bucket_name(bucket)
        .with_http_connector(Connector(client))
        .with_retry(RetryConfig { max_retries: MAX_RETRIES, ..RetryConfig::default() })
        // Not every server has it.
        .with_disable_bulk_delete(true)
        .build()
        .map_err(|error| error.to_string())
}

/// Without credentials, the library would ask the metadata service of a cloud's machine, and fail slowly elsewhere.
fn check_credentials(builder: &AmazonS3Builder) -> Result<(), String> {
    let has_all = |keys: &&[Key]| keys.iter().all(|key| builder.get_config_value(key).is_some());
    let ways: [&[Key]; 5] = [
        &[Key::AccessKeyId, Key::SecretAccessKey],
        &[Key::WebIdentityTokenFile, Key::RoleArn],
        &[Key::ContainerCredentialsFullUri, Key::ContainerAuthorizationTokenFile],
        &[Key::ContainerCredentialsRelativeUri],
        &[Key::MetadataEndpoint],
    ];
    if ways.iter().any(has_all) {
        return Ok(());
    }
    Err(format!(
        "there are no credentials. Provide {ACCESS_KEY_VARIABLE} and {SECRET_KEY_VARIABLE} (in Kubernetes as keys of \
         the Secret), or a ServiceAccount with a role"
    ))
}

fn check_endpoint(builder: &AmazonS3Builder) -> Result<(), String> {
    let is_url =
        |text: &str| reqwest::Url::parse(text).is_ok_and(|url| ["http", "https"].contains(&url.scheme()));
    match builder.get_config_value(&Key::Endpoint) {
        Some(endpoint) if !is_url(&endpoint) => {
            Err(format!("{ENDPOINT_VARIABLE} is {endpoint:?}: write https://HOST or http://HOST:PORT"))
        }
        _ => Ok(()),
    }
}

fn tls() -> Result<ClientConfig, String> {
    let mut roots = Trust::SystemAndBundled.roots();
    if let Some(file) = env::var_os(CA_VARIABLE) {
        let failed = |reason: &dyn std::fmt::Display| format!("{CA_VARIABLE}: {}: {reason}", file.display());
        let certificates = CertificateDer::pem_file_iter(&file).map_err(|error| failed(&error))?;
        if roots.add_parsable_certificates(certificates.flatten()).0 == 0 {
            return Err(failed(&"holds no certificate in PEM (-----BEGIN CERTIFICATE-----)"));
        }
    }
    Ok(chat_trust::client_config(roots).with_no_client_auth())
}

#[derive(Debug)]
struct Connector(reqwest::Client);

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.0.clone()))
    }
}

/// The cause of an error, and what helps.
pub(super) fn explain(error: &object_store::Error) -> String {
    let text = error.to_string();
    let code =
        text.split_once("<Code>").and_then(|(_, rest)| rest.split_once("</Code>")).map(|(code, _)| code);
    let meaning = match code {
        Some("NoSuchBucket") => "the bucket does not exist. Create it".to_owned(),
        Some("InvalidAccessKeyId") => format!("the server does not know {ACCESS_KEY_VARIABLE}"),
        Some("SignatureDoesNotMatch") => format!("{SECRET_KEY_VARIABLE} is wrong"),
        Some("AccessDenied") => "the credentials do not permit it".to_owned(),
        Some("AuthorizationHeaderMalformed" | "PermanentRedirect") => {
            "the bucket is in another region. Name that".to_owned()
        }
        Some("RequestTimeTooSkewed") => "the clocks of this host and the server differ".to_owned(),
        _ => return describe(error),
    };
    format!("{meaning} ({})", code.unwrap_or_default())
}

/// The library's text, and the innermost cause, which that leaves out.
fn describe(error: &object_store::Error) -> String {
    let text: String = error.to_string().chars().take(MAX_ERROR_CHARACTERS).collect();
    let causes = std::iter::successors(error.source(), |cause| (*cause).source());
    let cause = causes.last().map(ToString::to_string).unwrap_or_default();
    if cause.contains("UnknownIssuer") {
        return format!(
            "an unknown CA has signed the server's certificate. Provide that CA's certificate: in \
             {CA_VARIABLE}, or in Kubernetes by s3.caFrom"
        );
    }
    if error.to_string().contains(&cause) { text } else { format!("{text}: {cause}") }
}
