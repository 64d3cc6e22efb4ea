//! A mock of a Redis: a node has its data, and the test says what its replica gets.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use bytes::BytesMut;
use netdb_resp::{Protocol, ReplyDecoder, ReplyLimits, Value, encode, encode_request};

use crate::support::Connection;
use crate::support::client::text;

#[derive(Default)]
pub struct History {
    /// The reply to the first `PSYNC`.
    pub snapshot: Vec<u8>,
    changes: BytesMut,
    replica: Option<TcpStream>,
}

impl History {
    /// Sends a change to the replica, or half of it before the connection breaks.
    pub fn send(&mut self, line: &str, breaks: bool) {
        let before = self.changes.len();
        encode_request(&line.split(' ').collect::<Vec<_>>(), &mut self.changes);
        let change = &self.changes[before..];
        if let Some(mut replica) = self.replica.take_if(|_| breaks) {
            replica.write_all(&change[..change.len() / 2]).unwrap();
            replica.shutdown(std::net::Shutdown::Both).unwrap();
        } else if let Some(replica) = &mut self.replica {
            replica.write_all(change).unwrap();
        }
    }

    fn attach(&mut self, mut replica: TcpStream, offset: &str) {
        let reply = match offset.parse::<usize>() {
            Ok(next) => [b"+CONTINUE\r\n", &self.changes[next - 1..]].concat(),
            Err(_) => [&self.snapshot, &self.changes[..]].concat(),
        };
        replica.write_all(&reply).unwrap();
        self.replica = Some(replica);
    }
}

/// Returns the mock's URL, with its password.
pub fn start(node: SocketAddr, history: Arc<Mutex<History>>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("redis://:secret@{}", listener.local_addr().unwrap());
    thread::spawn(move || {
        for stream in listener.incoming() {
            let history = Arc::clone(&history);
            thread::spawn(move || act_as_redis(stream.unwrap(), node, &history));
        }
    });
    url
}

fn act_as_redis(stream: TcpStream, node: SocketAddr, history: &Mutex<History>) {
    let (mut node, mut has_logged_in) = (Connection::open(node).unwrap(), false);
    serve(stream, |words, stream| match words {
        ["AUTH", "secret"] => {
            has_logged_in = true;
            Some(Value::ok())
        }
        _ if !has_logged_in => Some(Value::error("NOAUTH Authentication required.")),
        ["REPLCONF", "ACK", _] => None,
        ["PSYNC", _, offset] => {
            history
                .lock()
                .unwrap()
                .attach(stream.try_clone().unwrap(), offset);
            None
        }
        ["INFO", _] => {
            let offset = history.lock().unwrap().changes.len();
            Some(Value::bulk(format!("master_repl_offset:{offset}\r\n")))
        }
        _ => Some(node.call(words).unwrap_or_else(Value::Error)),
    });
}

/// Answers the commands of a connection until it ends.
pub fn serve(mut stream: TcpStream, mut answer: impl FnMut(&[&str], &TcpStream) -> Option<Value>) {
    let mut decoder = ReplyDecoder::new(ReplyLimits::default());
    let (mut input, mut chunk) = (BytesMut::new(), [0; 4_096]);
    while let Ok(count @ 1..) = stream.read(&mut chunk) {
        input.extend_from_slice(&chunk[..count]);
        let mut output = BytesMut::new();
        while let Some(Value::Array(words)) = decoder.decode(&mut input).unwrap() {
            let words: Vec<_> = words.iter().map(text).collect();
            let words: Vec<_> = words.iter().map(String::as_str).collect();
            if let Some(reply) = answer(&words, &stream) {
                encode(&reply, Protocol::Resp2, &mut output);
            }
        }
        if stream.write_all(&output).is_err() {
            return;
        }
    }
}
