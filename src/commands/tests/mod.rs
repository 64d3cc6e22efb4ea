//! The server on a real loopback socket, in front of a real node in memory.

mod abuse;
mod as_in_redis;
mod commands;
mod dump;
mod flow;
mod hostile;
mod idle;
mod insertion_order;
mod joined_puts;
mod late;
mod local;
mod login;
mod long_names;
mod members;
mod memory;
mod monitoring;
mod order;
mod pipelines;
mod placement;
mod pubsub;
mod rights;
mod table;
mod transactions;
mod transfer;
mod users;
mod version;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use netdb_config::{ClusterConfig, Config, HostPort, Listen, Network, Storage};
use netdb_core::clock::NodeId;
use netdb_node::transfer::{Layout, Origin, TransferError, TransferReply, TransferRequest};
use netdb_resp::{Protocol, ReplyDecoder, ReplyLimits, Value, encode_request};
use netdb_runtime::{Handle, start};
use netdb_server::ServerLimits;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::serve_all;
use late::Late;

/// No test waits longer than this for anything.
const WAIT_MAX: Duration = Duration::from_secs(20);

/// A node in memory that only this machine can reach.
fn config(name: &str, seeds: &[SocketAddr]) -> Config {
    let at = |addr: SocketAddr| HostPort {
        host: addr.ip().to_string(),
        port: addr.port(),
    };
    let any_port = at(SocketAddr::from(([127, 0, 0, 1], 0)));
    Config {
        cluster: ClusterConfig {
            name: "test".to_owned(),
            partitions: 16,
            hash_seed: 0,
            replicas: 3,
        },
        name: Some(name.to_owned()),
        listen: Listen::At(any_port.clone()),
        client: Listen::At(any_port),
        seeds: seeds.iter().copied().map(at).collect(),
        storage: Storage::Memory,
        network: Network::Local,
        ..Config::default()
    }
}

/// A node with a server, and the replies that the test delays.
struct Server {
    addr: SocketAddr,
    node: Handle,
    late: Arc<Late>,
    task: JoinHandle<()>,
}

impl Server {
    async fn start(limits: ServerLimits) -> Self {
        let server = Self::begin(config("one", &[]), limits).await;
        server.node.lifecycle().ready().await.unwrap();
        server
    }

    /// A server whose node need not have joined yet.
    async fn begin(config: Config, limits: ServerLimits) -> Self {
        let node = start(config).await.unwrap();
        let listener = node.ports().take().unwrap();
        let addr = listener.local_addr().unwrap();
        let late = Arc::new(Late::new(node.clone()));
        let served = node.with_stand_in(late.clone());
        let task = tokio::spawn(serve_all(Some(listener), served, limits));
        Self {
            addr,
            node,
            late,
            task,
        }
    }

    async fn with_defaults() -> Self {
        Self::start(ServerLimits::default()).await
    }

    /// Another node in the same cluster, without clients.
    async fn second_node(&self) -> Handle {
        let seed = self.node.operator().status().cluster_addr;
        let client = Listen::Off;
        let config = Config {
            client,
            ..config("two", &[seed])
        };
        let node = start(config).await.unwrap();
        node.lifecycle().ready().await.unwrap();
        self.node.lifecycle().ready().await.unwrap();
        node
    }

    async fn connect(&self) -> Peer {
        let stream = TcpStream::connect(self.addr).await.unwrap();
        stream.set_nodelay(true).unwrap();
        Peer {
            stream,
            decoder: ReplyDecoder::new(ReplyLimits::default()),
            input: BytesMut::new(),
        }
    }
}

/// A client that sends any bytes.
struct Peer {
    stream: TcpStream,
    decoder: ReplyDecoder,
    input: BytesMut,
}

impl Peer {
    async fn send(&mut self, bytes: &[u8]) {
        self.stream.write_all(bytes).await.unwrap();
    }

    /// The next reply; `None` when the server has closed.
    async fn receive(&mut self) -> Option<Value> {
        loop {
            if let Some(reply) = self.decoder.decode(&mut self.input).unwrap() {
                return Some(reply);
            }
            let read = self.stream.read_buf(&mut self.input);
            match tokio::time::timeout(WAIT_MAX, read).await.expect("a reply") {
                Ok(0) | Err(_) => return None,
                Ok(_) => {}
            }
        }
    }

    async fn call(&mut self, line: &str) -> Value {
        let args: Vec<&str> = line.split(' ').collect();
        self.send(&request(&args)).await;
        self.receive().await.expect("a reply")
    }

    /// The reply as it was sent, up to its first line end.
    async fn call_line(&mut self, line: &str) -> String {
        self.send(format!("{line}\r\n").as_bytes()).await;
        while !self.input.contains(&b'\n') {
            assert_ne!(self.stream.read_buf(&mut self.input).await.unwrap(), 0);
        }
        String::from_utf8(self.input.split().to_vec()).unwrap()
    }

    /// Sends lines and expects exactly these bytes as replies.
    async fn expect(&mut self, lines: &str, bytes: &str) {
        self.send(lines.replace('\n', "\r\n").as_bytes()).await;
        while self.input.len() < bytes.len() {
            let read = self.stream.read_buf(&mut self.input);
            let read = tokio::time::timeout(WAIT_MAX, read).await;
            match read {
                Ok(Ok(1..)) => {}
                _ => break,
            }
        }
        let answer = self.input.split().escape_ascii().to_string();
        assert_eq!(answer, bytes.escape_default().to_string(), "{lines}");
    }

    async fn error(&mut self, line: &str) -> String {
        match self.call(line).await {
            Value::Error(text) => text,
            other => panic!("{line}: {other:?}"),
        }
    }
}

fn request(args: &[&str]) -> Vec<u8> {
    let mut bytes = BytesMut::new();
    encode_request(args, &mut bytes);
    bytes.to_vec()
}

fn bulks(items: &[&str]) -> Value {
    let bulk = |item: &&str| Value::bulk((*item).to_owned());
    Value::Array(items.iter().map(bulk).collect())
}

fn field<'a>(pairs: &'a [(Value, Value)], name: &str) -> &'a Value {
    let found = pairs
        .iter()
        .find(|(key, _)| key.as_bytes() == Some(name.as_bytes()));
    &found.unwrap_or_else(|| panic!("{name} in {pairs:?}")).1
}
