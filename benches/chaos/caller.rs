//! A client of one node that continues after any failure of the node.

use std::net::SocketAddr;
use std::time::Duration;

use netdb_client::Client;
use netdb_resp::Value;
use tokio::time::timeout;

use crate::checker::Status;

/// Time limit to connect: a running node accepts at once, a stopped one refuses at once.
const CONNECT_WAIT: Duration = Duration::from_millis(500);

/// Longer than a write waits for its replicas, shorter than most pauses.
const ANSWER_WAIT: Duration = Duration::from_millis(2_500);

/// Pause before the next attempt to connect.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The outcome of a call.
pub enum Called {
    /// There was no connection, so nothing was sent.
    NotSent,
    /// The command was sent, and its outcome is unknown.
    Unknown,
    /// The node replied.
    Answered(Value),
}

/// One connection to one node, opened again after each failure.
pub struct Caller {
    addr: SocketAddr,
    client: Option<Client>,
    answer_wait: Duration,
}

impl Caller {
    pub fn new(addr: SocketAddr) -> Self {
        Self {
            addr,
            client: None,
            answer_wait: ANSWER_WAIT,
        }
    }

    /// The same caller, which gives up on a reply after this time.
    pub fn waiting(self, answer_wait: Duration) -> Self {
        Self {
            answer_wait,
            ..self
        }
    }

    /// Connects if there is no connection. Returns whether there is one; pauses if there is none.
    pub async fn connect(&mut self) -> bool {
        if self.client.is_none() {
            let addr = self.addr.to_string();
            let connected = timeout(CONNECT_WAIT, Client::connect(&addr)).await;
            self.client = connected.ok().and_then(Result::ok);
            if self.client.is_none() {
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
        self.client.is_some()
    }

    /// Sends one command, if there is a connection, and waits for the reply.
    pub async fn call(&mut self, command: &[&[u8]]) -> Called {
        let Some(client) = &mut self.client else {
            return Called::NotSent;
        };
        match timeout(self.answer_wait, client.call(command)).await {
            Ok(Ok(value)) => Called::Answered(value),
            Ok(Err(_)) | Err(_) => {
                self.client = None;
                Called::Unknown
            }
        }
    }
}

/// The status of an operation with the reply `value`.
pub fn status_of(value: &Value) -> Status {
    match value {
        // The write is kept and spreads, or the read has no result.
        Value::Error(error) if error.starts_with("TIMEOUT ") => Status::Indeterminate,
        Value::Error(_) => Status::Failed,
        _ => Status::Ok,
    }
}
