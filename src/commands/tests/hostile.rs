//! Commands made of random bytes, executed without a socket: nothing panics, every command has one
//! reply, and the memory is bounded. `resp::tests` says how to run a million cases.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::LazyLock;

use netdb_config::{ClientAccess, Login};
use netdb_resp::RequestDecoder;
use netdb_resp::arbitrary::{arb_mutated, arb_pipeline, fuzz_cases};
use netdb_server::access::Access;
use netdb_server::connection::replies::Replies;
use netdb_server::execute::execute;
use netdb_server::spec::{Args, Context, ReplyMode, Session, Spec};
use netdb_server::state::{Registration, ServerState};
use netdb_server::transaction::exec;
use proptest::prelude::*;

use super::*;
use crate::TABLE;

/// Words that have a meaning for some command.
const WORDS: &[&str] = &[
    "a",
    "b",
    "late",
    "decided",
    "far",
    "raced",
    "0",
    "1",
    "-1",
    "3",
    "9223372036854775807",
    "nx",
    "XX",
    "get",
    "EX",
    "px",
    "keepttl",
    "match",
    "COUNT",
    "*",
    "a*",
    "[a",
    "type",
    "string",
    "after",
    "AUTH",
    "default",
    "setname",
    "on",
    "off",
    "skip",
    "id",
    "addr",
    "yes",
    "filterby",
    "pattern",
    "aclcat",
    "module",
    "write=one",
    "read=all",
    "join",
    "leave",
    "begin",
    "next",
    "set",
    "get",
    "object",
    "client|id",
    "",
    "len",
    "IDX",
    "replace",
    "db",
    "persist",
    "sync",
    "absttl",
    "idletime",
    "freq",
    "i64",
    "u5",
    "#3",
    "incrby",
    "bit",
    "xor",
    "km",
    "frommember",
    "bybox",
    "storedist",
    "left",
    "right",
    "before",
    "min",
    "max",
    "rank",
    "maxlen",
    "minid",
    "~",
    "$",
    ">",
    "1-*",
    "18446744073709551615-18446744073709551615",
    "streams",
    "group",
    "block",
    "mkstream",
    "force",
    "idle",
    "full",
    "withscores",
    "byscore",
    "bylex",
    "rev",
    "limit",
    "weights",
    "incr",
    "(1",
    "-inf",
    "inf",
    "-",
    "+",
    "-9223372036854775808",
];

/// The node behind all clients, and the runtime that it needs.
static NODE: LazyLock<(tokio::runtime::Runtime, Handle)> = LazyLock::new(|| {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let node = runtime.block_on(async {
        let node = start(config("one", &[])).await.unwrap();
        node.lifecycle().ready().await.unwrap();
        node
    });
    (runtime, node)
});

/// A client and its server, without sockets.
struct Client {
    late: Arc<Late>,
    node: Handle,
    shared: Arc<ServerState>,
    session: Session,
    decoder: RequestDecoder,
    input: BytesMut,
    replies: Replies,
    /// The number of commands that got a reply, and whether all do.
    answered: usize,
    are_all_answered: bool,
    _registration: Registration,
}

impl Client {
    fn new() -> Self {
        let addr = "127.0.0.1:1".parse().unwrap();
        let access = Access::new(
            &TABLE,
            ClientAccess::default(),
            &Login::random(),
            Some(addr),
        );
        let shared = Arc::new(ServerState::new(ServerLimits::default(), access));
        let registration = shared.register(addr, addr, CancellationToken::new());

        // The client has closed its sending half: nothing waits for ever.
        registration.record().gone().cancel();
        let limits = shared.settings.request_limits();
        let late = Arc::new(Late::new(NODE.1.clone()));
        Self {
            node: NODE.1.with_stand_in(late.clone()),
            late,
            session: Session::new(Arc::clone(registration.record()), &shared),
            decoder: RequestDecoder::new(limits),
            shared,
            input: BytesMut::new(),
            replies: Replies::default(),
            answered: 0,
            are_all_answered: true,
            _registration: registration,
        }
    }

    /// Executes the commands that can be decoded; false once the connection has ended.
    fn receive(&mut self, bytes: &[u8]) -> bool {
        self.input.extend_from_slice(bytes);
        loop {
            let args = match self.decoder.decode(&mut self.input) {
                Ok(Some(args)) => Args::new(args),
                Ok(None) => {
                    self.settle();
                    return true;
                }
                Err(_) => {
                    self.settle();
                    return false;
                }
            };
            // No other socket is spoken to, even if random bytes name one.
            let address = std::str::from_utf8(args.bytes(2)).unwrap_or_default();
            if args.is(1, "merge") && address.parse::<SocketAddr>().is_ok() {
                return false;
            }
            self.answered += 1;
            self.with_context(|context, replies| execute(context, args, replies));
            self.are_all_answered &= self.session.replies == ReplyMode::On;
            while self.session.transaction.is_running() {
                self.with_context(|context, replies| assert!(exec::proceed(context, replies)));
                self.settle();
            }
            if self.replies.is_blocked() || self.session.closing {
                self.settle();
            }
            if self.session.closing {
                return false;
            }
        }
    }

    fn with_context(&mut self, act: impl FnOnce(&mut Context<'_>, &mut Replies)) {
        let session = &mut self.session;
        let mut context = Context::new(&self.node, &self.shared, session);
        act(&mut context, &mut self.replies);
    }

    /// Waits for pending replies, and answers late requests.
    fn settle(&mut self) {
        let mut settled = pin!(self.replies.settle(&self.shared.exec_lock));
        let settled = poll_fn(|task| {
            let settled = settled.as_mut().poll(task);
            self.late.answer_now();
            settled
        });
        let settled = async { tokio::time::timeout(WAIT_MAX, settled).await };
        NODE.0.block_on(settled).expect("it never ends");
    }

    /// Every command has one reply, and no memory exceeds its bounds.
    fn check(&mut self) {
        let mut decoder = ReplyDecoder::new(ReplyLimits::default());
        let mut frames = 0;
        while let Some(frame) = decoder.decode(self.replies.output()).expect("a frame") {
            let is_whole = !matches!(frame, Value::Push(_));
            assert!(is_whole, "{frame:?}");
            frames += 1;
        }
        assert!(self.replies.output().is_empty());
        if self.are_all_answered {
            assert_eq!(frames, self.answered);
        }
        let memory = &self.shared.client_memory;
        assert!(memory.bytes() <= memory.bytes_max());
    }
}

/// A command name, followed by words that may be its arguments.
fn arb_words() -> impl Strategy<Value = Vec<Vec<u8>>> {
    let mut names: Vec<Vec<&str>> = Vec::new();
    // A subscription gets several frames, or none, and so do others that go on or end the node.
    let has_one_answer = |command: &&Spec| match command.group {
        "pubsub" => command.name == "publish",
        // It would connect to whatever host the random words name.
        _ if command.name == "migrate" => false,
        _ => !matches!(command.name, "monitor" | "shutdown"),
    };
    for command in TABLE.iter().filter(has_one_answer) {
        names.push(vec![command.name]);
        let subcommands = command.subcommands.iter();
        names.extend(subcommands.map(|row| vec![command.name, row.name]));
    }
    let transactions = [
        "multi", "exec", "multi", "exec", "watch", "unwatch", "discard",
    ];
    let name = prop_oneof![
        3 => prop::sample::select(names),
        1 => prop::sample::select(transactions.map(|name| vec![name]).to_vec()),
    ];
    let word = prop_oneof![
        5 => prop::sample::select(WORDS).prop_map(|word| word.as_bytes().to_vec()),
        1 => prop::collection::vec(any::<u8>(), 0..12),
    ];
    (name, prop::collection::vec(word, 0..5)).prop_map(|(name, words)| {
        let name = name.into_iter().map(|word| word.as_bytes().to_vec());
        name.chain(words).collect()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(fuzz_cases(2_500)))]

    #[test]
    fn hostile_commands_are_answered_one_by_one(
        bytes in prop_oneof![
            3 => arb_pipeline(arb_words(), 1..12),
            2 => arb_mutated(arb_pipeline(arb_words(), 1..12)),
        ],
        pieces in prop::collection::vec(0_usize..60, 0..10),
    ) {
        let _runtime = NODE.0.enter();
        let mut client = Client::new();
        let mut rest = &bytes[..];
        for piece in pieces.into_iter().chain([usize::MAX]) {
            let (now, later) = rest.split_at(piece.min(rest.len()));
            rest = later;
            if !client.receive(now) {
                break;
            }
        }
        client.check();
    }
}
