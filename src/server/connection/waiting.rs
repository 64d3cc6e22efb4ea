//! What a connection waits for, and how it ends.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use netdb_client::tls::Encryption;
use tokio::io::{AsyncReadExt, AsyncWriteExt, Interest, Ready};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};

use crate::pubsub::mailbox::Mailbox;

/// Input is still read after a last error was sent, until the client is silent for this long.
/// Closing with unread input would reset the connection, and the client might lose the error.
const LINGER: Duration = Duration::from_secs(1);

/// The buffer size for input that is read and discarded after a last error.
const LINGER_READ_BYTES: usize = 64 * 1024;

/// How often to check whether a client that waits for a reply is still connected.
const LOOK_AGAIN: Duration = Duration::from_millis(100);

/// How a connection ended.
#[derive(Debug)]
pub(crate) enum Disconnect {
    /// The client closed it, or asked for it.
    Closed,
    /// The server is stopping, or another client killed it.
    Stopped,
    /// The client's input broke the protocol.
    Protocol,
    /// The client spoke HTTP.
    Http,
    /// The client did not take its replies.
    Stalled,
    /// The client wrote more than there is memory for before it took its replies.
    LongPipeline,
    /// The client was silent for too long.
    Idle,
    /// The client has lost messages: it read too slowly, or its node missed them.
    MessagesLost,
    /// The socket failed.
    Failed(io::Error),
}

impl From<io::Error> for Disconnect {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

/// Waits for a message, if `wanted`, or for an overrun of the mailbox; for ever without one.
pub(super) async fn messages(mailbox: Option<&Arc<Mailbox>>, wanted: bool) {
    match mailbox {
        Some(mailbox) => mailbox.wait(wanted).await,
        None => std::future::pending().await,
    }
}

/// Writes as much of `out` as the socket takes now. Returns the number of bytes.
pub(super) fn write(stream: &TcpStream, out: &mut BytesMut) -> Result<usize, Disconnect> {
    let mut sum = 0_usize;
    while !out.is_empty() {
        match stream.try_write(out) {
            Ok(0) => return Err(Disconnect::Closed),
            Ok(written) => {
                out.advance(written);
                sum = sum.saturating_add(written);
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) => return Err(error.into()),
        }
    }
    Ok(sum)
}

/// Reads the bytes that have arrived, and returns their number. Unlike `try_read_buf`, it takes a
/// short read as a sign that the socket is empty, which spares one more system call.
pub(super) async fn read_now(
    stream: &mut TcpStream,
    tls: Option<&mut Encryption>,
    input: &mut BytesMut,
) -> io::Result<Option<usize>> {
    let now = |read| match read {
        Poll::Ready(read) => Poll::Ready(io::Result::map(read, Some)),
        Poll::Pending => Poll::Ready(Ok(None)),
    };
    if let Some(tls) = tls {
        return poll_fn(|task| now(tls.poll_read(stream, task, input))).await;
    }
    let mut read = pin!(stream.read_buf(input));
    poll_fn(|task| now(read.as_mut().poll(task))).await
}

/// Waits until the client has closed its sending half. Unread input keeps the socket readable, so a
/// single wait would not show the end.
pub(super) async fn closed(stream: &TcpStream) {
    while let Ok(ready) = stream.ready(Interest::READABLE).await {
        if ready.is_read_closed() {
            return;
        }
        tokio::time::sleep(LOOK_AGAIN).await;
    }
}

/// Waits until the socket is ready, and returns for what. After the deadline, fails with the
/// deadline's `Disconnect`.
pub(super) async fn ready(
    stream: &TcpStream,
    interest: Interest,
    deadline: Option<(Instant, Disconnect)>,
) -> Result<Ready, Disconnect> {
    let ready = stream.ready(interest);
    let Some((deadline, end)) = deadline else {
        return Ok(ready.await?);
    };
    let ready = timeout_at(deadline, ready).await.map_err(|_| end)?;
    Ok(ready?)
}

/// Reads and discards input until the client has closed or is silent, at most for `time_max`. Many
/// clients read only when they have written all.
pub(super) async fn linger(stream: &mut TcpStream, time_max: Duration) {
    let drain = async {
        let mut rest = vec![0; LINGER_READ_BYTES];
        if stream.shutdown().await.is_ok() {
            while let Ok(Ok(1..)) = timeout(LINGER, stream.read(&mut rest)).await {}
        }
    };
    // Whatever happens here, the connection ends now.
    let _ = timeout(time_max, drain).await;
}
