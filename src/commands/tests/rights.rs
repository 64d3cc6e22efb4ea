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

fn assert_rights(cases: &[(&str, &str, bool)]) {
    for (rules, line, is_allowed) in cases {
        let result = check(&user(rules), line);
        assert_eq!(result.is_ok(), *is_allowed, "{rules}: {line}");
    }
}

#[test]
fn rules_allow_what_they_allow_in_redis() {
    assert_rights(&[
        ("+@all %W~*", "incrby n 0", false),
        ("+@all %W~*", "set n 0", true),
        ("+@all %W~*", "set n 0 get", false),
        ("+@all %W~p %R~q", "pfmerge p q", false),
        ("+@all %R~*", "pfcount p", true),
        ("+@all %R~*", "sort_ro l by w_*", true),
        ("+@all %R~*", "sort l by w_* store d", false),
        ("+@all %W~* ~l ~w_*", "sort_ro l by w_*", false),
        ("+@all -@dangerous", "info", false),
        ("+@all -@admin", "role", false),
        ("+@connection", "command count", true),
        ("+@all -select +select|3", "select 3", true),
        ("+@all -select +select|3", "select 0", false),
        (
            "+@all -sync -module|load -@json -debug|segfault",
            "ping",
            true,
        ),
        ("-@all", "auth x", true),
    ]);
}

#[test]
fn rules_for_redis_cover_the_commands_of_netdb() {
    assert_rights(&[
        ("+@read", "netdb keys a", true),
        ("+@read -keys", "netdb keys a", false),
        ("+@read -scan", "netdb keys a", false),
        ("+@read -scan +scan", "netdb keys a", true),
        ("+@read -keys +netdb|keys", "netdb keys a", true),
        ("+keys +scan", "netdb keys a", false),
        ("~* +@all -get", "netdb.get a", false),
        ("~* +@all -@string", "netdb.set a 1", false),
        ("~* +@all -del", "netdb.del a", false),
        ("+@all -info", "netdb status", false),
        ("+@all -shutdown", "netdb leave", false),
        ("+@all -shutdown", "netdb decisions recover", false),
        ("+@all -sync", "netdb backup", false),
    ]);
    let harmless = [
        "netdb",
        "netdb|help",
        "netdb|consistency",
        "netdb|counters",
        "netdb.after",
        "netdb.del",
        "netdb.get",
        "netdb.set",
        "netdb.token",
        "netdb.wait",
    ];
    for (_, name) in TABLE.rows().filter(|(_, name)| name.starts_with("netdb")) {
        let is_guarded = !harmless.contains(&name.as_str());
        assert_eq!(TABLE.is_in(&name, "@dangerous"), is_guarded, "{name}");
        let is_admin = is_guarded && name != "netdb|keys";
        assert_eq!(TABLE.is_in(&name, "@admin"), is_admin, "{name}");
    }
}

/// Release 0.1 has stored `@cluster`, which is no category of Redis.
#[test]
fn rules_that_earlier_releases_stored_still_hold() {
    assert_rights(&[
        ("+@cluster", "cluster slots", true),
        ("+@all -@cluster", "readonly", false),
    ]);
}
