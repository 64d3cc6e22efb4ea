//! Which servers a client trusts whose user has named a file of certificates.
//!
//! Beside what the web's rules allow, those are the ones that `openssl` makes by its shortest commands,
//! and that `redis-cli` takes: a certificate that is itself in the file, one of version 1 or with the
//! flag of an authority that an authority in the file has signed, and one with only a common name.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::{Decode, Encode};
use x509_cert::ext::pkix::{BasicConstraints, ExtendedKeyUsage, NameConstraints, SubjectAltName};
use x509_cert::{Certificate, Version};

use super::provider;

#[derive(Debug)]
pub(super) struct NamedTrust {
    pub(super) usual: Arc<WebPkiServerVerifier>,
    pub(super) named: Vec<CertificateDer<'static>>,
    /// Whether the right authority is enough.
    pub(super) any_name: bool,
}

impl NamedTrust {
    fn authorities(&self) -> impl Iterator<Item = Certificate> {
        self.named
            .iter()
            .filter_map(|one| Certificate::from_der(one).ok())
    }

    /// Whether an authority in the file has signed a certificate, and neither has a limit of its use.
    fn has_signed(&self, cert: &Certificate) -> bool {
        let is_plain = |one: &x509_cert::ext::Extension| {
            one.extn_id == BasicConstraints::OID
                || !one.critical && one.extn_id != ExtendedKeyUsage::OID
        };
        let (content, algorithms) = (
            &cert.tbs_certificate,
            provider().signature_verification_algorithms.all,
        );
        let signed = |issuer: Certificate| {
            let is_authority = !matches!(issuer.tbs_certificate.get::<BasicConstraints>(), Ok(Some((_, own))) if !own.ca);
            is_authority
                && !has::<NameConstraints>(&issuer)
                && issuer.tbs_certificate.subject == content.issuer
                && content.to_der().is_ok_and(|der| {
                    verifies(&issuer, algorithms, &der, cert.signature.raw_bytes())
                })
        };
        content.extensions.iter().flatten().all(is_plain) && self.authorities().any(signed)
    }

    fn check_name(
        &self,
        der: &CertificateDer<'_>,
        cert: &Certificate,
        name: &ServerName<'_>,
    ) -> Result<(), Error> {
        if self.any_name {
            return Ok(());
        }
        if has::<SubjectAltName>(cert) || self.authorities().any(|one| has::<NameConstraints>(&one))
        {
            return verify_server_name(&ParsedCertificate::try_from(der)?, name);
        }
        let common = cert
            .tbs_certificate
            .subject
            .0
            .iter()
            .flat_map(|part| part.0.iter())
            .filter(|part| part.oid == COMMON_NAME);
        let presented =
            Vec::from_iter(common.map(|part| part.value.value().escape_ascii().to_string()));
        if presented
            .iter()
            .any(|one| one.eq_ignore_ascii_case(&name.to_str()))
        {
            return Ok(());
        }
        Err(CertificateError::NotValidForNameContext {
            expected: name.to_owned(),
            presented,
        }
        .into())
    }
}

impl ServerCertVerifier for NamedTrust {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let refusal = match self.usual.verify_server_cert(der, between, name, ocsp, now) {
            Err(Error::InvalidCertificate(refusal)) => refusal,
            verdict => return verdict,
        };
        let cert = Certificate::from_der(der).map_err(|_| refusal.clone())?;
        let validity = cert.tbs_certificate.validity;
        if now.as_secs() < validity.not_before.to_unix_duration().as_secs() {
            return Err(CertificateError::NotValidYet.into());
        }
        if now.as_secs() > validity.not_after.to_unix_duration().as_secs() {
            return Err(CertificateError::Expired.into());
        }
        match refusal {
            _ if self.named.iter().any(|one| one == der) => {}
            // The name is checked last.
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. } => {
                self.check_name(der, &cert, name)?
            }
            CertificateError::Other(_) if self.has_signed(&cert) => {
                self.check_name(der, &cert, name)?
            }
            refusal => return Err(refusal.into()),
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.usual
            .verify_tls12_signature(message, cert, signed)
            .or_else(|refusal| by_first_version(message, cert, signed).ok_or(refusal))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match self.usual.verify_tls13_signature(message, cert, signed) {
            Err(refusal @ Error::InvalidCertificate(_)) => {
                by_first_version(message, cert, signed).ok_or(refusal)
            }
            verdict => verdict,
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.usual.supported_verify_schemes()
    }
}

fn has<T: AssociatedOid>(cert: &Certificate) -> bool {
    cert.tbs_certificate
        .extensions
        .iter()
        .flatten()
        .any(|one| one.extn_id == T::OID)
}

/// Checks the signature of a handshake by a certificate that the usual verifier cannot read.
fn by_first_version(
    message: &[u8],
    cert: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
) -> Option<HandshakeSignatureValid> {
    let cert = Certificate::from_der(cert)
        .ok()
        .filter(|cert| cert.tbs_certificate.version == Version::V1)?;
    let schemes = provider().signature_verification_algorithms.mapping;
    let (_, algorithms) = schemes
        .iter()
        .find(|(scheme, _)| *scheme == signed.scheme)?;
    verifies(&cert, algorithms, message, signed.signature())
        .then(HandshakeSignatureValid::assertion)
}

/// Whether the key of a certificate has made a signature, by one of the algorithms for such keys.
fn verifies(
    signer: &Certificate,
    algorithms: &[&dyn SignatureVerificationAlgorithm],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = &signer.tbs_certificate.subject_public_key_info;
    let kind = key.algorithm.to_der().unwrap_or_default();
    algorithms
        .iter()
        .filter(|one| kind.get(2..) == Some(one.public_key_alg_id().as_ref()))
        .any(|one| {
            one.verify_signature(key.subject_public_key.raw_bytes(), message, signature)
                .is_ok()
        })
}
