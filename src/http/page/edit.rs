//! Changes one key, if the node allows that.

use netdb_runtime::Handle;
use serde::Deserialize;
use serde_json::Value as Json;

use super::super::answer::Response;
use super::super::request::HttpRequest;
use super::caller::{Caller, Command, command};
use super::json::json_of;
use super::keys::field;

/// All that the page can do to a key.
#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "snake_case")]
enum Edit {
    SetValue { value: String },
    AddMember { member: String },
    RemoveMember { member: String },
    SetField { field: String, value: String },
    RemoveField { field: String },
    AppendItem { item: String },
    RemoveItem { item: String },
    SetScore { member: String, score: String },
    RemoveScored { member: String },
    Expire { seconds: String },
    Persist,
    Delete,
}

impl Edit {
    fn command(&self, key: &[u8]) -> Command {
        match self {
            // A key that expired while it was edited must not return without its expiry.
            Self::SetValue { value } => command([b"SET", key, value.as_bytes(), b"XX", b"KEEPTTL"]),
            Self::AddMember { member } => command([b"SADD", key, member.as_bytes()]),
            Self::RemoveMember { member } => command([b"SREM", key, member.as_bytes()]),
            Self::SetField { field, value } => {
                command([b"HSET", key, field.as_bytes(), value.as_bytes()])
            }
            Self::RemoveField { field } => command([b"HDEL", key, field.as_bytes()]),
            Self::AppendItem { item } => command([b"RPUSH", key, item.as_bytes()]),
            Self::RemoveItem { item } => command([b"LREM", key, b"1", item.as_bytes()]),
            Self::SetScore { member, score } => {
                command([b"ZADD", key, b"CH", score.as_bytes(), member.as_bytes()])
            }
            Self::RemoveScored { member } => command([b"ZREM", key, member.as_bytes()]),
            Self::Expire { seconds } => command([b"EXPIRE", key, seconds.as_bytes()]),
            Self::Persist => command([b"PERSIST", key]),
            Self::Delete => command([b"DEL", key]),
        }
    }
}

/// `POST ?name=KEY` with an [`Edit`]: the reply to its command.
///
/// # Errors
/// As of [`Caller::ask`], or no name or edit.
pub async fn apply(node: &Handle, caller: &Caller, asked: &HttpRequest) -> Result<Json, Response> {
    if !caller.may_write {
        return Err(Response::READ_ONLY);
    }
    let key = field(&asked.query, "name").ok_or(Response::bad_query("a key needs name=KEY\n"))?;
    let edit: Edit = serde_json::from_slice(&asked.body)
        .map_err(|_| Response::bad_query("a change looks like {\"action\": \"delete\"}\n"))?;
    // A refusal is known only after the commands have run, so the first call has none.
    caller.ask(node, []).await?;
    let [reply] = caller.ask(node, [edit.command(&key)]).await?;
    Ok(json_of(&reply))
}
