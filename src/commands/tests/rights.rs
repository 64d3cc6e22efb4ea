//! The rights of users, with the rows of the real commands.

use bytes::Bytes;
use netdb_server::access::rights::{CommandCall, Denied};
use netdb_server::access::user::User;

use crate::TABLE;

fn user(rules: &str) -> User {
    let mut user = User::new(&TABLE);
    user.apply(&words(rules)).unwrap();
    user
}

fn words(text: &str) -> Vec<Bytes> {
    let words = text.split_whitespace();
    words
        .map(|word| Bytes::copy_from_slice(word.as_bytes()))
        .collect()
}

fn check(user: &User, line: &str) -> Result<(), Denied> {
    let args = words(line);
    let mut command = 0;
    let row = TABLE.find_from(&mut command, &args[0]).unwrap();
    let row = args
        .get(1)
        .and_then(|name| row.subcommand(name))
        .unwrap_or(row);
    user.check(CommandCall {
        row,
        command,
        args: &args,
    })
}

#[test]
fn a_command_needs_the_command_its_keys_and_its_channels() {
    let bob = user("on nopass +@all -del ~b:* %R~r &ch:* (~other +get)");
    let key = |name: &str| Err(Denied::Key(Bytes::copy_from_slice(name.as_bytes())));
    let channel = |name: &str| Err(Denied::Channel(Bytes::copy_from_slice(name.as_bytes())));
    for (line, expected) in [
        ("get b:1", Ok(())),
        ("get a", key("a")),
        ("get other", Ok(())),
        ("set other 1", key("other")),
        ("mget b:1 r", Ok(())),
        ("mget b:1 c", key("c")),
        ("set r 1", key("r")),
        ("copy r b:2", Ok(())),
        ("copy b:2 r", key("r")),
        ("del b:1", Err(Denied::Command)),
        ("publish ch:1 x", Ok(())),
        ("publish x ch:1", channel("x")),
        ("subscribe ch:1 x", channel("x")),
        ("psubscribe ch:*", Ok(())),
        ("psubscribe ch:1*", channel("ch:1*")),
        ("config get x", Ok(())),
    ] {
        assert_eq!(check(&bob, line), expected, "{line}");
    }
}
