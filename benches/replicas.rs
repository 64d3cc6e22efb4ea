//! Writes that two of three replicas confirm: netdb with default consistency beside Redis with two
//! replicas and `WAIT 1`, and beside etcd, alternately on the same machine. Run by `scripts/bench-replicas.sh`.
//!
//! Each client sends one write and waits for its reply before the next: `SET`, and for Redis also
//! `WAIT 1 0` in the same packet. Clients of netdb and etcd use all three nodes, since any node
//! accepts any write; clients of Redis all use the primary, since only it does. For tests in memory,
//! three minimal nodes (`bare`) show what the machine can reach, and etcd forces nothing to disk.
//!
//! `replicas bare CLIENT-ADDR [PEER-ADDR [OTHER-PEER-ADDR ...]]` runs a minimal node.

mod bare;
mod etcd;
#[path = "../tests/support/mod.rs"]
mod support;

use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use netdb_config::Config as NetdbConfig;
use netdb_resp::Value;
use support::client::fields;
use support::ports::Ports;
use support::{Connection, LATER, eventually, number_from_env, same, unique_cluster_name};
use tempfile::TempDir;

/// Number of keys, written in random order.
const KEYS: u32 = 10_000;

/// Numbers of concurrent clients.
const CLIENTS: [usize; 3] = [1, 16, 64];

/// A server that answers slower than this is broken.
const ANSWER_WAIT: Duration = Duration::from_secs(30);

/// Server processes, which end when this is dropped.
struct Servers {
    children: Vec<Child>,
    /// The addresses that clients connect to.
    clients: Vec<SocketAddr>,
    protocol: Protocol,
    _directory: TempDir,
}

/// How clients write.
#[derive(Clone, Copy)]
enum Protocol {
    Resp {
        /// Bytes sent after each write.
        then: &'static [u8],
        /// The expected reply to the write and these bytes. `N` is any digit but 0.
        answer: &'static [u8],
    },
    Grpc,
}

const SET: Protocol = Protocol::Resp {
    then: b"",
    answer: b"+OK\r\n",
};

const SET_AND_WAIT: Protocol = Protocol::Resp {
    then: b"*3\r\n$4\r\nWAIT\r\n$1\r\n1\r\n$1\r\n0\r\n",
    answer: b"+OK\r\n:N\r\n",
};

impl Drop for Servers {
    fn drop(&mut self) {
        for child in &mut self.children {
            // The servers hold no data worth keeping.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn main() {
    // Cargo passes `--bench` to every bench.
    let arguments = std::env::args().skip(1).filter(|word| word != "--bench");
    let arguments: Vec<String> = arguments.collect();
    match arguments.split_first() {
        None => compare(),
        Some((mode, addrs)) if mode == "bare" => {
            let addrs = addrs.iter().map(|addr| addr.parse().expect("an address"));
            bare::serve(&addrs.collect::<Vec<_>>());
        }
        Some((other, _)) => panic!("no mode is called `{other}`"),
    }
}

fn compare() {
    let seconds = number_from_env("NETDB_BENCH_SECONDS", 3);
    let rounds = number_from_env("NETDB_BENCH_ROUNDS", 5);
    let during = Duration::from_secs(seconds.into());
    for (title, is_synced) in [
        ("In memory", false),
        (
            "Each replica forces each write to disk before it confirms it",
            true,
        ),
    ] {
        println!("{title}:\n");
        let mut named = vec![("netdb", netdb(&support::measured(), is_synced))];
        named.push(("Redis with WAIT 1", redis(is_synced)));
        named.extend(etcd::is_there().then(|| ("etcd", etcd_members(is_synced))));
        // Minimal nodes have no disk.
        named.extend((!is_synced).then(|| ("bare nodes", bare_nodes())));
        let beside = std::env::var_os("NETDB_BESIDE");
        named.extend(beside.map(|other| ("other build", netdb(other.as_ref(), is_synced))));
        print!("| clients | netdb, writes/s |");
        for (name, _) in &named[1..] {
            print!(" {name} | netdb to it |");
        }
        println!("\n|{}", "--:|".repeat(2 * named.len()));
        for count in CLIENTS {
            let mut rates = vec![Vec::new(); named.len()];
            for _ in 0..rounds {
                for ((_, servers), rates) in named.iter().zip(&mut rates) {
                    rates.push(rate(servers, count, during));
                }
            }
            let mut medians = rates.into_iter().map(|mut rates| {
                rates.sort_by(f64::total_cmp);
                rates[rates.len() / 2]
            });
            let ours = medians.next().expect("netdb");
            print!("| {count} | {ours:.0} |");
            medians.for_each(|theirs| print!(" {theirs:.0} | {:.2} |", ours / theirs));
            println!();
        }
        println!();
    }
}

/// Three netdb nodes that see each other.
fn netdb(program: &Path, is_synced: bool) -> Servers {
    let directory = TempDir::new().expect("a directory");
    let cluster = unique_cluster_name();
    let (mut children, mut clients, mut seed) = (Vec::new(), Vec::new(), None);
    for n in 0..3 {
        let ports = Ports::free();
        let seed = seed.get_or_insert(ports.cluster.to_string());
        let start = ["start", "--no-repl", "--cluster", &cluster];
        let mut command = support::without_settings(program, start);
        command
            .args(["--name", &format!("n{n}"), "--seed", seed])
            .args(["--listen", &ports.cluster.to_string()])
            .args(["--client", &ports.client.to_string()]);
        if is_synced {
            command
                .arg("--data")
                .arg(directory.path().join(n.to_string()))
                .args(["--durability", "always"])
        } else {
            command.arg("--memory")
        };
        children.push(spawn(&mut command));
        clients.push(ports.client);
    }
    for addr in &clients {
        eventually("all nodes are alive", LATER, || {
            let members = call(*addr, &["NETDB", "MEMBERS"])?;
            let alive = format!("{members:?}").matches("alive").count();
            same(alive, 3)
        });
        // Before that, some keys have fewer owners, and a write costs less.
        eventually("every node is an owner of every key", LATER, || {
            let rebalance = fields(call(*addr, &["NETDB", "REBALANCE"])?)?;
            let of = |name: &str| rebalance.get(name).cloned().unwrap_or_default();
            let partitions = NetdbConfig::default().cluster.partitions.to_string();
            same(
                [of("is_settled"), of("owned")],
                ["1".to_owned(), partitions],
            )
        });
        eventually("a write has its replicas", LATER, || {
            let set = call(*addr, &["SET", "key", "value"])?;
            same(set, Value::ok())
        });
    }
    Servers {
        children,
        clients,
        protocol: SET,
        _directory: directory,
    }
}

/// A Redis primary with two replicas.
fn redis(is_synced: bool) -> Servers {
    let directory = TempDir::new().expect("a directory");
    let (mut children, mut primary) = (Vec::new(), None);
    let only = if is_synced {
        ["--appendonly", "yes", "--appendfsync", "always"]
    } else {
        ["--appendonly", "no", "--appendfsync", "no"]
    };
    for n in 0..3 {
        let addr = Ports::free().client;
        let path = directory.path().join(n.to_string());
        std::fs::create_dir(&path).expect("a directory");
        let mut command = Command::new("redis-server");
        command
            .args(["--bind", "127.0.0.1", "--save", ""])
            .args(["--repl-diskless-sync-delay", "0"])
            .args(["--port", &addr.port().to_string()])
            .args(only)
            .arg("--dir")
            .arg(path);
        match primary {
            None => primary = Some(addr),
            Some(primary) => {
                let port = primary.port().to_string();
                command.args(["--replicaof", "127.0.0.1", &port]);
            }
        }
        children.push(spawn(&mut command));
    }
    let primary = primary.expect("a primary");
    eventually("the replicas are there", LATER, || {
        call(primary, &["SET", "key", "value"])?;
        same(call(primary, &["WAIT", "2", "100"])?, Value::Integer(2))
    });
    Servers {
        children,
        clients: vec![primary],
        protocol: SET_AND_WAIT,
        _directory: directory,
    }
}

/// Three members of etcd that have a leader.
fn etcd_members(is_synced: bool) -> Servers {
    let directory = TempDir::new().expect("a directory");
    let members = etcd::members(directory.path(), is_synced).into_iter();
    let (children, clients) = (members.map(|(mut start, at)| (spawn(&mut start), at))).unzip();
    let servers = Servers {
        children,
        clients,
        protocol: Protocol::Grpc,
        _directory: directory,
    };
    for addr in &servers.clients {
        eventually("etcd takes a write", LATER, || {
            let put = connect(*addr).and_then(|to| etcd::Client::new(to).put(b"key", b"value"));
            put.map_err(|error| error.to_string())
        });
    }
    servers
}

/// Three minimal nodes.
fn bare_nodes() -> Servers {
    let program = std::env::current_exe().expect("this program");
    let (mut children, mut clients, mut peers) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..3 {
        let ports = Ports::free();
        let mut command = Command::new(&program);
        command.args([
            "bare",
            &ports.client.to_string(),
            &ports.cluster.to_string(),
        ]);
        children.push(spawn(command.args(&peers)));
        clients.push(ports.client);
        peers.push(ports.cluster.to_string());
        // A node sends writes to the peers that it knew when the client connected.
        eventually("a bare node", LATER, || {
            TcpStream::connect(ports.client).map_err(|error| error.to_string())
        });
    }
    Servers {
        children,
        clients,
        protocol: SET,
        _directory: TempDir::new().expect("a directory"),
    }
}

fn spawn(command: &mut Command) -> Child {
    let quiet = command.stdout(Stdio::null()).stderr(Stdio::null());
    quiet.stdin(Stdio::null()).spawn().expect("a server")
}

fn call(addr: SocketAddr, command: &[&str]) -> Result<Value, String> {
    Connection::open(addr)?.call(command)
}

/// Writes per second of `count` clients.
fn rate(servers: &Servers, count: usize, during: Duration) -> f64 {
    let stop = AtomicBool::new(false);
    let addrs = servers.clients.iter().cycle().take(count);
    thread::scope(|scope| {
        let clients: Vec<_> = addrs
            .enumerate()
            .map(|(n, addr)| {
                let stop = &stop;
                scope.spawn(move || client(servers, *addr, n as u32, stop))
            })
            .collect();
        let start = Instant::now();
        thread::sleep(during);
        stop.store(true, Ordering::Relaxed);
        let done = clients
            .into_iter()
            .map(|client| client.join().expect("writes"));
        let done: u64 = done.sum();
        done as f64 / start.elapsed().as_secs_f64()
    })
}

fn connect(addr: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(addr)?;
    stream.set_nodelay(true)?;
    stream.set_read_timeout(Some(ANSWER_WAIT))?;
    Ok(stream)
}

/// Writes random keys until `stop` is set; returns the number of writes.
fn client(servers: &Servers, addr: SocketAddr, seed: u32, stop: &AtomicBool) -> u64 {
    let mut stream = connect(addr).expect("a connection");
    let mut write: Box<dyn FnMut(&str)> = match servers.protocol {
        Protocol::Resp { then, answer } => Box::new(move |key| set(&mut stream, key, then, answer)),
        Protocol::Grpc => {
            let mut client = etcd::Client::new(stream);
            Box::new(move |key| client.put(key.as_bytes(), b"xyz").expect("a put"))
        }
    };
    let (mut done, mut number) = (0, seed.wrapping_mul(2_654_435_761) | 1);
    while !stop.load(Ordering::Relaxed) {
        number = number.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        write(&format!("key:{:08}", (number >> 8) % KEYS));
        done += 1;
    }
    done
}

/// Sets a key of 12 bytes.
fn set(stream: &mut TcpStream, key: &str, then: &[u8], expected: &[u8]) {
    let mut request = format!("*3\r\n$3\r\nSET\r\n$12\r\n{key}\r\n$3\r\nxyz\r\n").into_bytes();
    request.extend_from_slice(then);
    stream.write_all(&request).expect("a request");
    let mut answer = vec![0; expected.len()];
    stream.read_exact(&mut answer).expect("an answer");
    let is_right = |(is, should): (&u8, &u8)| is == should || *should == b'N' && *is >= b'1';
    let is_right = answer.iter().zip(expected).all(is_right);
    assert!(is_right, "{}", answer.escape_ascii());
}
