//! What a row of the command table says of its command.

bitflags::bitflags! {
    /// What a command does, and where it may run. The lower half are Redis's flags, with its names
    /// and in the order in which `COMMAND` shows them. The upper half are ours, which no client sees.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct CommandFlags: u64 {
        /// It may change data.
        const WRITE = 1 << 0;
        /// It reads data, and changes none.
        const READONLY = 1 << 1;
        /// It may add data.
        const DENYOOM = 1 << 2;
        /// It is for operators.
        const ADMIN = 1 << 3;
        /// It is about channels.
        const PUBSUB = 1 << 4;
        /// A script may not call it.
        const NOSCRIPT = 1 << 5;
        /// It may wait.
        const BLOCKING = 1 << 6;
        /// It may run before the node has joined.
        const LOADING = 1 << 7;
        /// It may run on a replica that has lost its primary, which only Redis has.
        const STALE = 1 << 8;
        /// Redis does not show it to `MONITOR`.
        const SKIP_MONITOR = 1 << 9;
        /// Redis does not put it into the slow log.
        const SKIP_SLOWLOG = 1 << 10;
        /// It takes constant or logarithmic time.
        const FAST = 1 << 11;
        /// It needs no login.
        const NO_AUTH = 1 << 12;
        /// It may have no keys at all.
        const NO_MANDATORY_KEYS = 1 << 13;
        /// Redis refuses it while a replica loads new data beside its old.
        const NO_ASYNC_LOADING = 1 << 14;
        /// It may not be in a transaction.
        const NO_MULTI = 1 << 15;
        /// Redis runs it beside a script that takes long.
        const ALLOW_BUSY = 1 << 16;

        /// It is executed in a transaction too, instead of being queued.
        const AT_ONCE = 1 << 32;
        /// A client that only listens to channels may still execute it.
        const WHILE_LISTENING = 1 << 33;
        /// It runs while all clients are paused, so that an operator can end the pause.
        const WHILE_PAUSED = 1 << 34;
        /// It may reach other nodes as a write does: a pause of writes holds it back, and a script
        /// that only reads may not call it.
        const SPREADS = 1 << 35;
        /// The command changes how later commands run, or does what a draft cannot hold, so the
        /// primary cannot run a transaction that contains it. For a container, this holds for all
        /// its subcommands.
        const DIVIDES = 1 << 36;
        /// A call that the primary cannot run atomically fails, because in steps it would decide
        /// wrongly.
        const NEVER_IN_STEPS = 1 << 60;
        /// The command makes several requests, and needs no majority. The primary runs it atomically if
        /// that needs no round trip to another region and a majority can be reached; otherwise its
        /// writes are plain ones.
        const RATHER_AS_ONE = 1 << 61;
        /// The command's plain writes need no primary, and a second run changes nothing. So a node that becomes
        /// isolated runs the command again, although the primary may have run it.
        const REPEATABLE = 1 << 58;
        /// The command writes no more than its arguments have.
        const WRITES_ARGUMENTS = 1 << 59;
        /// A transaction with this command must run atomically on the primary, unless it is too
        /// large and only adds elements. Commands without this flag ran in steps in the first
        /// release, and still do where that is the only way.
        const WHOLE_ONLY = 1 << 37;
        /// In a transaction the primary runs it, although it uses no data.
        const ON_PRIMARY = 1 << 38;
        /// For a client on the node's own machine, the command runs before the users are known, so
        /// that an operator can repair a cluster that has lost the members with its users.
        const REPAIRS = 1 << 39;
        /// `MONITOR` does not show it, because it may have a password.
        const UNSHOWN = 1 << 40;
        /// It is in the category `@dangerous`, although it is not for operators only.
        const DANGEROUS = 1 << 41;
        /// It is in the category `@keyspace`, whatever its group.
        const KEYSPACE = 1 << 42;
        /// It takes lists, sets and sorted sets, and reads further keys by patterns.
        const SORTS = 1 << 43;
        /// Its first argument is a channel, to which the user needs the right.
        const TO_CHANNEL = 1 << 44;
        /// All arguments of the command are channels, to which the user needs the right.
        const OF_CHANNELS = 1 << 45;
        /// All arguments of the command are patterns of channels, to which the user needs the
        /// right.
        const OF_PATTERNS = 1 << 46;
        /// It only inspects its keys: as in Redis, their idle time and frequency stay as they are.
        const NO_TOUCH = 1 << 62;
        /// It only tells how the cluster is run, and is in the categories `@admin` and `@dangerous`
        /// for that. Unlike `ADMIN`, this does not restrict when it runs.
        const REVEALS = 1 << 47;
        /// It is in the category `@connection`, whatever its group.
        const OF_CONNECTION = 1 << 48;
    }
}

impl CommandFlags {
    /// The names of those flags that Redis has too.
    pub fn shown(self) -> impl Iterator<Item = String> {
        let of_redis = self & Self::from_bits_retain(u32::MAX.into());
        let names = of_redis.iter_names();
        names.map(|(name, _)| name.to_ascii_lowercase())
    }
}
