//! Who asks, and what the node lets them do.

use std::net::SocketAddr;

use bytes::Bytes;

use crate::config::{Login, USER_DEFAULT};
use crate::resp::Value;
use crate::runtime::{Handle, LocalCommands};

/// The person in front of a browser.
#[derive(Clone, Debug)]
pub struct Caller {
    /// Where the browser is.
    pub client: SocketAddr,
    /// Whether the browser runs on the machine of this node.
    pub is_local: bool,
    /// The user and the password, if there are any.
    pub login: Option<Login>,
    /// Whether the node lets its page change keys. The rights of the user apply as well.
    pub may_write: bool,
}

/// Why there is no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PageError {
    /// They must log in, or have given a wrong user or password.
    Stranger,
    /// They come from another machine and have not shown a password.
    Open,
    /// The node serves no clients, so nothing runs commands.
    NoServer,
    /// The request makes no sense, for this reason.
    Query(&'static str),
}

/// A command and its arguments.
pub type Command = Vec<Bytes>;

/// The command of these words.
pub fn command<const N: usize>(words: [&[u8]; N]) -> Command {
    words.map(Bytes::copy_from_slice).to_vec()
}

impl Caller {
    /// Runs commands as this person, and returns the reply to each.
    ///
    /// # Errors
    /// Every [`PageError`] but [`Query`](PageError::Query).
    pub async fn ask<const N: usize>(
        &self,
        node: &Handle,
        commands: [Command; N],
    ) -> Result<[Value; N], PageError> {
        match self.replies(node, commands).await? {
            (_, true) if !self.is_local => Err(PageError::Open),
            (replies, _) => Ok(replies),
        }
    }

    /// The same, also if everybody may do that without a password. Then the second result is true.
    pub async fn replies<const N: usize>(
        &self,
        node: &Handle,
        commands: [Command; N],
    ) -> Result<([Value; N], bool), PageError> {
        // The reply to the first command says whether clients must log in.
        let mut all = vec![command([b"PING"])];
        if let Some(Login { user, password }) = &self.login {
            all.push(command([b"AUTH", user.as_bytes(), &password.0]));
        }
        all.extend(commands);
        let client = self.client;
        let asked = LocalCommands {
            client,
            commands: all,
        };
        let replies = node.run_commands(asked).await.ok_or(PageError::NoServer)?;
        let mut replies = replies.into_iter();
        let mut next = || replies.next().unwrap_or(Ok(Value::Null));
        let is_open = !next().is_err_and(|failure| failure.needs_login);
        let is_known = match self.login {
            Some(_) => next().is_ok(),
            None => is_open,
        };
        if !is_known {
            return Err(PageError::Stranger);
        }
        let replies =
            std::array::from_fn(|_| next().unwrap_or_else(|failure| Value::Error(failure.line)));
        // If `default` needs no password, any will do for him.
        let login = self.login.as_ref();
        let is_named = login.is_some_and(|login| login.user != USER_DEFAULT);
        Ok((replies, is_open && !is_named))
    }
}
