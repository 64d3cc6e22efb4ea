//! Brings the rows of a pipeline's next commands into the processor's cache, all at once.
//!
//! Finding a row takes four reads of memory, each of which needs the one before. Among many rows all
//! four miss the cache, and the processor waits. For different keys it can wait at the same time.
//! Every command still runs in its turn, so a wrong guess changes no reply.

use smallvec::SmallVec;

use crate::object::Namespace;
use crate::resp::Peek;
use crate::runtime::Handle;
use crate::server::spec::{CommandTable, Context, Keys};

const WARMED_MAX: usize = Handle::WARMED_MAX;

type Found<'a> = SmallVec<[&'a [u8]; WARMED_MAX]>;

/// Warms the values of the first commands in `input`. Returns after how many commands to do it again.
pub(super) fn warm(context: &Context<'_>, input: &[u8]) -> usize {
    // The keys of other databases are stored with a prefix, and would have to be copied.
    if !context.store.gains_by_warming()
        || context.namespace() != Namespace::PLAIN
        || context.shared.access.is_stranger(context.session)
    {
        return usize::MAX;
    }
    let mut keys = Found::new();
    let commands = find_keys(context.table, input, &mut keys);
    context.store.warm(&keys);
    commands.max(1)
}

/// Adds the keys of the first commands, and returns how many commands these are.
fn find_keys<'a>(table: &CommandTable, input: &'a [u8], keys: &mut Found<'a>) -> usize {
    let (mut peek, mut last) = (Peek(input), (&[][..], Keys::NONE));
    let mut command = || {
        let (count, name) = (peek.command()?, peek.argument()?);
        if name != last.0 {
            last = (name, table.find(name).map_or(Keys::NONE, |row| row.keys));
        }
        for at in 1..count {
            let argument = peek.argument()?;
            if last.1.is_at(at, count) && keys.last() != Some(&argument) {
                (keys.len() < WARMED_MAX).then(|| keys.push(argument))?;
            }
        }
        Some(())
    };
    (0..WARMED_MAX).map_while(|_| command()).count()
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::resp::encode_request;
    use crate::server::spec::sample::TABLE;

    fn input(commands: &[&str]) -> BytesMut {
        let mut input = BytesMut::new();
        for command in commands {
            encode_request(&command.split(' ').collect::<Vec<_>>(), &mut input);
        }
        input
    }

    fn found(input: &[u8]) -> (usize, String) {
        let mut keys = Found::new();
        let commands = find_keys(&TABLE, input, &mut keys);
        (commands, String::from_utf8_lossy(&keys.join(&b' ')).into())
    }

    #[test]
    fn keys_are_found_as_far_as_the_input_is_whole() {
        let input = input(&[
            "SET a v EX 9",
            "PING x",
            "WHAT x",
            "mset b v c v",
            "get c",
            "BLPOP d e 0",
        ]);
        assert_eq!(found(&input), (6, "a b c d e".to_owned()));
        for cut in 0..input.len() {
            let (commands, keys) = found(&input[..cut]);
            assert!(commands < 6 && "a b c d e".starts_with(&keys), "{cut}");
        }
        assert_eq!(found(b"GET a\r\n"), (0, String::new()));
    }

    #[test]
    fn keys_and_commands_are_bounded() {
        assert_eq!(found(&input(&["GET a"; 100])), (WARMED_MAX, "a".to_owned()));
        let (commands, keys) = found(&input(&["GET a", &format!("MGET{}", " b c".repeat(100))]));
        assert_eq!((commands, keys.split(' ').count()), (1, WARMED_MAX));
    }

    proptest! {
        #[test]
        fn any_input_can_be_looked_at(
            parts in vec(prop::sample::select(&["*", "$", "0", "3", "999999", "-1", "\r\n", "get"][..]), 0..60),
        ) {
            prop_assert!(found(parts.concat().as_bytes()).0 <= WARMED_MAX);
        }
    }
}
