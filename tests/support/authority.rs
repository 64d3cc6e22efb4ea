//! An authority that signs certificates for tests.

use std::fs;
use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, PKCS_ECDSA_P256_SHA256,
};

/// An authority. Its files are in a directory of the test.
pub struct Authority {
    directory: PathBuf,
    issuer: Issuer<'static, KeyPair>,
    /// The file with its own certificate.
    pub ca: PathBuf,
}

impl Authority {
    /// A new authority with this name.
    pub fn new(directory: &Path, name: &str) -> Self {
        Self::changed(directory, name, |_| {})
    }

    /// An authority with a change of its certificate, such as other dates.
    pub fn changed(directory: &Path, name: &str, change: fn(&mut CertificateParams)) -> Self {
        let key = key();
        let mut params = params(name, &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut params);
        let cert = params.self_signed(&key).expect("authority");
        let ca = directory.join(format!("{name}.crt"));
        fs::write(&ca, cert.pem()).expect("authority");
        Self {
            directory: directory.to_owned(),
            issuer: Issuer::new(params, key),
            ca,
        }
    }

    /// Writes a certificate for these hosts, and its key; replaces those of an earlier call with the
    /// same name.
    pub fn sign(&self, name: &str, hosts: &[&str]) -> [PathBuf; 2] {
        let key = key();
        let cert = params(name, hosts).signed_by(&key, &self.issuer);
        let files = ["crt", "key"].map(|end| self.directory.join(format!("{name}.{end}")));
        let texts = [cert.expect("certificate").pem(), key.serialize_pem()];
        for (file, text) in files.iter().zip(texts) {
            fs::write(file, text).expect("certificate");
        }
        files
    }
}

fn key() -> KeyPair {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("key")
}

fn params(name: &str, hosts: &[&str]) -> CertificateParams {
    let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let mut params = CertificateParams::new(hosts).expect("hosts");
    params.distinguished_name.push(DnType::CommonName, name);
    params
}
