//! The connection of a session to a node: [`crate::client::Client`].

use std::io::ErrorKind;

use crate::client::{Client, ClientError};
use crate::config::{Endpoint, HOST_DEFAULT, HostPort, Login};
use crate::resp::Value;

use super::link::select;
use super::session::{CallError, Node, ReplConnection};

/// A node's client port.
#[derive(Clone, Debug)]
pub struct RemoteNode {
    /// Its address, and how to log in.
    pub endpoint: Endpoint,
    /// Whether Ctrl-C cancels the wait for a reply, and does not end the process. The first such
    /// wait installs a handler for SIGINT, which stays for the rest of the process's life.
    pub is_interruptible: bool,
}

/// A connection to a [`RemoteNode`].
#[derive(Debug)]
pub struct Remote {
    client: Client,
    is_interruptible: bool,
    /// The node's error in reply to `HELLO`; the node may have closed the connection after it.
    refusal: Option<String>,
}

/// The error of a node that asks for a password.
const NOAUTH: &str = "NOAUTH Authentication required.";

/// What to do about it.
pub const PASSWORD_NEEDED: &str = "Give the password with --password-file or NETDB_PASSWORD.";

impl Node for RemoteNode {
    type Connection = Remote;

    async fn connect(&self) -> Result<Remote, CallError> {
        let address = self.endpoint.address.to_string();
        let connecting = Client::connect_to(&self.endpoint);
        let client = unless_interrupted(self.is_interruptible, connecting).await?;
        let mut remote = Remote {
            client,
            is_interruptible: self.is_interruptible,
            refusal: None,
        };
        // RESP3 has typed replies: maps, sets, texts. A node with only RESP2 works too.
        let mut hello = [b"HELLO", &b"3"[..]].map(<[u8]>::to_vec).to_vec();
        let login = self.endpoint.login();
        let logs_in = login.is_some();
        if let Some(Login { user, password }) = login {
            hello.extend([b"AUTH".to_vec(), user.into_bytes(), password.0]);
        }
        match remote.call(&hello).await? {
            Value::Error(refusal) if logs_in => {
                return Err(CallError::Failed(format!("{address}: {refusal}")));
            }
            Value::Error(refusal) => remote.refusal = Some(refusal),
            _ => {}
        }
        if self.endpoint.database != 0 {
            select(&mut remote, self.endpoint.database.to_string().as_bytes()).await?;
        }
        Ok(remote)
    }

    fn options(&self) -> String {
        let HostPort { host, port } = &self.endpoint.address;
        let mut options = match host.as_str() {
            HOST_DEFAULT => format!("-p {port} "),
            host => format!("-h {host} -p {port} "),
        };
        if self.endpoint.database != 0 {
            options.push_str(&format!("-n {} ", self.endpoint.database));
        }
        if let Some(tls) = &self.endpoint.tls {
            options.push_str("--tls ");
            let files = &tls.files;
            let named = [
                ("--cacert", &files.ca),
                ("--cert", &files.cert),
                ("--key", &files.key),
            ];
            for (option, path) in named {
                if let Some(path) = path {
                    options.push_str(&format!("{option} {} ", path.display()));
                }
            }
        }
        options
    }
}

impl ReplConnection for Remote {
    async fn call(&mut self, args: &[Vec<u8>]) -> Result<Value, CallError> {
        let reply = unless_interrupted(self.is_interruptible, self.client.call(args)).await;
        match (reply, self.refusal.take()) {
            (Err(CallError::Lost(_)), Some(refusal)) => Err(CallError::Failed(refusal)),
            (Ok(Value::Error(words)), _) if words == NOAUTH => {
                Ok(Value::Error(format!("{words} {PASSWORD_NEEDED}")))
            }
            (reply, _) => reply,
        }
    }
}

async fn unless_interrupted<T>(
    is_interruptible: bool,
    work: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, CallError> {
    tokio::select! {
        result = work => result.map_err(CallError::from),
        // Without a handler, Ctrl-C ends the process, as it does by default.
        Ok(()) = tokio::signal::ctrl_c(), if is_interruptible => Err(CallError::Interrupted),
    }
}

impl From<ClientError> for CallError {
    fn from(error: ClientError) -> Self {
        let words = error.to_string();
        match error {
            ClientError::Io { .. } | ClientError::Closed(_) => Self::Lost(words),
            // Somebody listens there, but does not speak TLS or is not trusted.
            ClientError::Connect { source, .. } if source.kind() == ErrorKind::InvalidData => {
                Self::Failed(words)
            }
            ClientError::Connect { .. } | ClientError::ConnectTimeout { .. } => {
                Self::Failed(format!("{words}; is a node running there?"))
            }
            _ => Self::Failed(words),
        }
    }
}
