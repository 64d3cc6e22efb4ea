//! Users on their way from one server to another, as the lines of `ACL LIST`.

use bytes::Bytes;
use netdb_client::Client;
use netdb_repl::counted;
use netdb_resp::Value;
use netdb_resp::rdb::words_in;

use super::failure::Result;

/// The users of a server.
pub async fn read(client: &mut Client) -> Result<Vec<Bytes>> {
    match client.call(&["ACL", "LIST"]).await? {
        Value::Error(why) => Err(broken!("the users cannot be read: {why}")),
        reply => words_in(&reply)
            .map_err(|_| broken!("the users cannot be read: the reply has an unknown form")),
    }
}

fn words(line: &[u8]) -> impl Iterator<Item = &[u8]> {
    line.split(|byte| *byte == b' ')
        .filter(|word| !word.is_empty())
        .skip(1)
}

pub fn name_in(line: &[u8]) -> String {
    words(line)
        .next()
        .unwrap_or_default()
        .escape_ascii()
        .to_string()
}

/// Whether a line lets everybody in. It is never copied: that would remove the password of a cluster.
pub fn is_open_default(line: &[u8]) -> bool {
    name_in(line) == "default"
        && [&b"on"[..], b"nopass"]
            .iter()
            .all(|rule| words(line).any(|word| word == *rule))
}

/// Gives a cluster these users, in place of those with their names. The user of the client comes last.
pub async fn give(client: &mut Client, lines: &[Bytes]) -> Result {
    let me = client.call(&["ACL", "WHOAMI"]).await?;
    let mut lines = Vec::from_iter(lines.iter().filter(|line| !is_open_default(line)));
    lines.sort_by_key(|line| words(line).next() == me.as_bytes());
    for line in &lines {
        let mut command = Vec::from_iter([&b"ACL"[..], b"SETUSER"].into_iter().chain(words(line)));
        command.insert(command.len().min(3), b"reset");
        // Valkey has this rule in every line, and here it holds anyway.
        command.retain(|word| *word != b"alldbs");
        if let Value::Error(why) = client.call(&command).await? {
            return Err(broken!("the user {} was refused: {why}", name_in(line)));
        }
    }
    let names = Vec::from_iter(lines.iter().map(|line| name_in(line))).join(", ");
    say!(
        "{} copied, with their passwords: {names}",
        counted(lines.len() as u64, "user")
    )
}
