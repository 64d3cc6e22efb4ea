//! Who asks, and what the node lets them do.

use std::net::SocketAddr;

use bytes::Bytes;
use netdb_config::{Login, USER_DEFAULT};
use netdb_resp::Value;
use netdb_runtime::{Handle, LocalCommands};

use crate::answer::Response;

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
    /// The same for commands that they type.
    pub has_console: bool,
    /// The database that they look at, unless that is the first.
    pub database: Option<Vec<u8>>,
}

/// A command and its arguments.
pub type Command = Vec<Bytes>;

/// The command of these words.
pub fn command<const N: usize>(words: [&[u8]; N]) -> Command {
    words.map(Bytes::copy_from_slice).to_vec()
}

/// The replies to so many commands.
pub fn fixed<const N: usize>(replies: Vec<Value>) -> [Value; N] {
    let mut replies = replies.into_iter();
    std::array::from_fn(|_| replies.next().unwrap_or(Value::Null))
}

impl Caller {
    /// Runs commands as this person, and returns the reply to each.
    ///
    /// # Errors
    /// The person must log in, or may not see the data; or the node runs no commands.
    pub async fn ask<const N: usize>(
        &self,
        node: &Handle,
        commands: [Command; N],
    ) -> Result<[Value; N], Response> {
        Ok(fixed(self.ask_all(node, commands.into()).await?))
    }

    /// The same for any number of commands.
    pub async fn ask_all(
        &self,
        node: &Handle,
        commands: Vec<Command>,
    ) -> Result<Vec<Value>, Response> {
        match self.replies(node, commands).await? {
            (_, true) if !self.is_local => Err(Response::CLOSED),
            (replies, _) => Ok(replies),
        }
    }

    /// The same, also if everybody may do that without a password. Then the second result is true.
    pub async fn replies(
        &self,
        node: &Handle,
        commands: Vec<Command>,
    ) -> Result<(Vec<Value>, bool), Response> {
        // The reply to the first command says whether clients must log in.
        let mut all = vec![command([b"PING"])];
        if let Some(Login { user, password }) = &self.login {
            all.push(command([b"AUTH", user.as_bytes(), &password.0]));
        }
        all.extend(
            self.database
                .iter()
                .map(|number| command([b"SELECT", number])),
        );
        all.extend(commands);
        let client = self.client;
        let asked = LocalCommands {
            client,
            commands: all,
        };
        let replies = node
            .hooks()
            .run_commands(asked)
            .await
            .ok_or(Response::unavailable("this node serves no clients (--client off), so it runs no commands for this page\n"))?;
        let mut replies = replies.into_iter();
        let mut next = || replies.next().unwrap_or(Ok(Value::Null));
        let is_open = !next().is_err_and(|failure| failure.needs_login);
        let is_known = match self.login {
            Some(_) => next().is_ok(),
            None => is_open,
        };
        if !is_known {
            return Err(Response::LOG_IN);
        }
        if self.database.is_some() && next().is_err() {
            return Err(Response::bad_query(
                "there is no such database, or this user may not select it\n",
            ));
        }
        let replies = replies
            .map(|reply| reply.unwrap_or_else(|failure| Value::Error(failure.line)))
            .collect();
        // If `default` needs no password, any will do.
        let login = self.login.as_ref();
        let is_named = login.is_some_and(|login| login.user != USER_DEFAULT);
        Ok((replies, is_open && !is_named))
    }
}
