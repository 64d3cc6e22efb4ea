//! The listeners for clients, until a server takes them.

use std::sync::Arc;

use netdb_client::tls::Certificates;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

/// The listeners for clients, and the certificates of the one with TLS.
pub struct ClientPorts {
    plain: Mutex<Option<TcpListener>>,
    /// Cancelled when the program takes the plain port from the server that had it on loan.
    taken: CancellationToken,
    tls: Mutex<Option<TcpListener>>,
    certificates: Option<Arc<Certificates>>,
}

impl ClientPorts {
    pub(crate) fn new(
        plain: Option<TcpListener>,
        tls: Option<TcpListener>,
        certificates: Option<Arc<Certificates>>,
    ) -> Self {
        Self {
            plain: Mutex::new(plain),
            taken: CancellationToken::new(),
            tls: Mutex::new(tls),
            certificates,
        }
    }

    pub(crate) fn certificates(&self) -> Option<&Arc<Certificates>> {
        self.certificates.as_ref()
    }

    pub(crate) fn take(&self) -> Option<TcpListener> {
        self.taken.cancel();
        self.plain.lock().take()
    }

    /// The listener of the client port, on loan until the token is cancelled: then the program
    /// serves the port itself, as programs had to in the first release.
    pub fn lend(&self) -> Option<(TcpListener, CancellationToken)> {
        let mut clients = self.plain.lock();
        let own = clients.take()?.into_std().ok()?;
        let lent = own.try_clone().and_then(TcpListener::from_std).ok()?;
        *clients = TcpListener::from_std(own).ok();
        Some((lent, self.taken.clone()))
    }

    /// The listener for clients with TLS and the certificates, for the server that takes it first.
    pub fn take_tls(&self) -> Option<(TcpListener, Arc<Certificates>)> {
        let certificates = self.certificates.clone()?;
        Some((self.tls.lock().take()?, certificates))
    }
}
