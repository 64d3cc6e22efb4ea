//! TLS: the certificates of nodes and clients, and the encrypted side of a connection.
//!
//! [`Certificates`] are those of a node, read again when their files change. [`Encryption`] encrypts a
//! connection of the server, which keeps its socket. [`connect`] is for clients. Versions and ciphers
//! are those of rustls: TLS 1.2 and 1.3, nothing weak. Deliberately absent: lists of revoked
//! certificates, and encrypted private keys.

mod authorities;
mod certificates;
mod client;
mod encryption;
mod files;
#[cfg(test)]
mod tests;
mod trust;

use std::sync::Arc;

use rustls::crypto::{CryptoProvider, ring};

pub use certificates::Certificates;
pub use client::{TlsStream, connect, explained};
pub use encryption::Encryption;
pub use files::TlsError;

/// The cryptography: ring, which needs only a C compiler.
#[allow(
    deprecated,
    reason = "the others have post-quantum key exchange, but need more to build"
)]
fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}
