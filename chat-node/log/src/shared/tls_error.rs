//! Explains why a TLS connection to a store failed.

use std::{error::Error, io};

use rustls::{AlertDescription, CertificateError, Error as TlsError};

/// Returns the first error of type `T` in the source chain of `error`, starting with `error` itself.
pub fn find_in_chain<'a, T: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a T> {
    let mut next = Some(error);
    while let Some(error) = next {
        if let Some(found) = error.downcast_ref::<T>() {
            return Some(found);
        }
        // `io::Error::source` skips the wrapped error, so unwrap it explicitly.
        next = match error.downcast_ref::<io::Error>().and_then(io::Error::get_ref) {
            Some(inner) => Some(inner),
            None => error.source(),
        };
    }
    None
}

/// Describes a TLS error as a phrase that completes the sentence "the store …", such as "has an invalid
/// certificate".
///
/// Chat nodes have no client certificate for the store. If the store requires one, `client_cert_advice` is
/// appended.
pub fn describe(error: &TlsError, client_cert_advice: &str) -> String {
    use CertificateError::{BadSignature, NotValidForName, NotValidForNameContext, UnknownIssuer};
    match error {
        TlsError::InvalidCertificate(CertificateError::Other(why)) if why.to_string().contains("CaUsedAsEndEntity") => {
            "uses a CA certificate as its server certificate, which is typical of self-signed certificates. Configure \
             that same certificate as the CA (caFile; caFrom in a ChatRoom)"
                .to_owned()
        }
        TlsError::InvalidCertificate(UnknownIssuer | BadSignature) => {
            "has a certificate signed by a CA that is not trusted here. Configure the certificate of that CA (caFile; caFrom \
             in a ChatRoom)"
                .to_owned()
        }
        TlsError::InvalidCertificate(why @ (NotValidForName | NotValidForNameContext { .. })) => {
            format!("has a certificate for another name than the one in its URL: {why}")
        }
        TlsError::InvalidCertificate(why) => format!("has an invalid certificate: {why}"),
        TlsError::AlertReceived(AlertDescription::CertificateRequired | AlertDescription::BadCertificate) => {
            format!("requires client certificates, but nodes have none. {client_cert_advice}")
        }
        other => format!("failed the TLS handshake: {other}"),
    }
}
