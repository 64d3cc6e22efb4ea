//! Three members of etcd, and a client that puts keys over gRPC. The gateway for JSON would cost
//! etcd several times as much.
//!
//! The client speaks as much HTTP/2 (RFC 9113) as one request at a time needs.

use std::io::{self, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;

use crate::support::ports::Ports;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// The types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

/// Their flags.
const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// Bytes that etcd may send on a connection: more than the replies of any round.
const WINDOW_BYTES: u32 = 1 << 30;

const PUT: [(&str, &str); 6] = [
    (":method", "POST"),
    (":scheme", "http"),
    (":path", "/etcdserverpb.KV/Put"),
    (":authority", "etcd"),
    ("content-type", "application/grpc"),
    ("te", "trailers"),
];

/// Whether the program is installed.
pub fn is_there() -> bool {
    Command::new("etcd").arg("--version").output().is_ok()
}

/// The commands that start the members, each with its address for clients.
pub fn members(directory: &Path, is_synced: bool) -> [(Command, SocketAddr); 3] {
    let ports = [(); 3].map(|()| Ports::free());
    let all = [0, 1, 2].map(|n| format!("e{n}=http://{}", ports[n].cluster));
    [0, 1, 2].map(|n| {
        let [client, peer] = [ports[n].client, ports[n].cluster].map(|at| format!("http://{at}"));
        let mut command = Command::new("etcd");
        command
            .args(["--name", &format!("e{n}")])
            .args(["--initial-cluster", &all.join(",")])
            .args(["--listen-client-urls", &client])
            .args(["--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer])
            .args(["--initial-advertise-peer-urls", &peer])
            .args((!is_synced).then_some("--unsafe-no-fsync"))
            .arg("--data-dir")
            .arg(directory.join(n.to_string()));
        (command, ports[n].client)
    })
}

/// A connection to one member.
pub struct Client {
    stream: BufReader<TcpStream>,
    /// Frames that are sent with the next request.
    out: Vec<u8>,
    next_stream: u32,
}

impl Client {
    pub fn new(stream: TcpStream) -> Self {
        let mut client = Self {
            stream: BufReader::new(stream),
            out: PREFACE.to_vec(),
            next_stream: 1,
        };
        client.frame(SETTINGS, 0, 0, &[]);
        client.frame(WINDOW_UPDATE, 0, 0, &WINDOW_BYTES.to_be_bytes());
        client
    }

    /// Puts a key and a value of less than 128 bytes each, and waits for the reply.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        let id = self.next_stream;
        self.next_stream += 2;
        self.frame(HEADERS, END_HEADERS, id, &headers(id == 1));
        // Fields 1 and 2 of a `PutRequest`, behind the header of an uncompressed message.
        let put = [
            &[0x0a, key.len() as u8],
            key,
            &[0x12, value.len() as u8],
            value,
        ]
        .concat();
        let message = [&[0][..], &(put.len() as u32).to_be_bytes(), &put].concat();
        self.frame(DATA, END_STREAM, id, &message);
        self.stream.get_mut().write_all(&self.out)?;
        self.out.clear();
        self.reply()
    }

    /// Reads to the end of a reply. An error of gRPC has headers, and no message.
    fn reply(&mut self) -> io::Result<()> {
        let mut has_message = false;
        loop {
            let mut head = [0; 9];
            self.stream.read_exact(&mut head)?;
            let mut body = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
            self.stream.read_exact(&mut body)?;
            match (head[3], head[4] & (ACK | END_STREAM) != 0) {
                (DATA, _) => has_message = true,
                (HEADERS, true) if has_message => return Ok(()),
                (HEADERS, true) | (RST_STREAM | GOAWAY, _) => {
                    return Err(io::Error::other(format!(
                        "refused: {}",
                        body.escape_ascii()
                    )));
                }
                (SETTINGS, false) => self.frame(SETTINGS, ACK, 0, &[]),
                (PING, false) => self.frame(PING, ACK, 0, &body),
                _ => {}
            }
        }
    }

    fn frame(&mut self, kind: u8, flags: u8, stream: u32, body: &[u8]) {
        self.out.extend(&(body.len() as u32).to_be_bytes()[1..]);
        self.out.extend([kind, flags]);
        self.out.extend(stream.to_be_bytes());
        self.out.extend(body);
    }
}

/// The first request adds its headers to the table of HPACK (RFC 7541); later ones name them there,
/// where the newest entry has the number 62.
fn headers(is_first: bool) -> Vec<u8> {
    let mut block = Vec::new();
    for (age, (name, value)) in (0..PUT.len() as u8).rev().zip(PUT) {
        if is_first {
            block.push(0x40);
            for text in [name, value] {
                block.push(text.len() as u8);
                block.extend(text.as_bytes());
            }
        } else {
            block.push(0x80 | (62 + age));
        }
    }
    block
}
