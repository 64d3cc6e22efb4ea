//! Whole nodes in one process, over real loopback sockets.
//!
//! Every wait is for a condition, with a limit that only a broken node reaches.

use std::assert_matches;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use bytes::Bytes;
use netdb_config::{ClusterConfig, Config, HostPort, Listen, Network, Storage};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::{Instant, sleep, timeout};

use super::{Handle, Listener, StartError, start};
use crate::transport::ports::{Sockets, bind};

/// The limit of every wait. Only an overloaded machine takes longer.
const BOUND: Duration = Duration::from_secs(20);

fn config(name: &str, seeds: &[SocketAddr]) -> Config {
    Config {
        cluster: ClusterConfig {
            name: "tests".to_owned(),
            partitions: 16,
            hash_seed: 0,
            replicas: 3,
        },
        name: Some(name.to_owned()),
        listen: loopback(0),
        client: Listen::Off,
        seeds: seeds.iter().map(host_port).collect(),
        storage: Storage::Memory,
        network: Network::Local,
        sync_interval_ms: 200,
        ..Config::default()
    }
}

fn host_port(addr: &SocketAddr) -> HostPort {
    HostPort {
        host: addr.ip().to_string(),
        port: addr.port(),
    }
}

fn loopback(port: u16) -> Listen {
    Listen::At(HostPort {
        host: "127.0.0.1".to_owned(),
        port,
    })
}

fn addr(node: &Handle) -> SocketAddr {
    node.operator().status().cluster_addr
}

async fn node(name: &str, seeds: &[SocketAddr]) -> Handle {
    start(config(name, seeds)).await.unwrap()
}

/// Nodes `n0`, `n1`, … which all use the first one as seed, and are ready.
async fn cluster(count: usize) -> Vec<Handle> {
    let first = node("n0", &[]).await;
    let seed = addr(&first);
    let mut nodes = vec![first];
    for i in 1..count {
        nodes.push(node(&format!("n{i}"), &[seed]).await);
    }
    for node in &nodes {
        eventually("all see all", || {
            alive(node) == count && links(node) == count - 1
        })
        .await;
        node.lifecycle().ready().await.unwrap();
    }
    nodes
}

async fn eventually(what: &str, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < BOUND, "not within {BOUND:?}: {what}");
        sleep(Duration::from_millis(10)).await;
    }
}

/// Reads `key` on every node until it is `value` there.
async fn eventually_holds(nodes: &[Handle], key: &'static str, value: Option<&'static str>) {
    for node in nodes {
        let began = Instant::now();
        while node.get(key).await.unwrap().as_deref() != value.map(str::as_bytes) {
            assert!(began.elapsed() < BOUND, "{key} does not become {value:?}");
            sleep(Duration::from_millis(10)).await;
        }
    }
}

fn alive(node: &Handle) -> usize {
    node.operator().status().members_alive
}

fn links(node: &Handle) -> usize {
    counter(node, "links_up") as usize
}

/// Zero until membership has published its counters.
fn counter(node: &Handle, name: &str) -> u64 {
    let counters = node.operator().status().counters;
    let found = counters.iter().find(|(known, _)| *known == name);
    found.map_or(0, |(_, count)| *count)
}

fn state_of(node: &Handle, name: &str) -> &'static str {
    let members = node.operator().members();
    let found = members.iter().find(|member| member.name == name);
    found.map_or("unknown", |member| member.state)
}

async fn shut_down(nodes: Vec<Handle>) {
    for node in nodes {
        node.lifecycle().shutdown().await;
    }
}

#[tokio::test]
async fn one_node_serves_alone() {
    let node = node("alone", &[]).await;
    node.lifecycle().ready().await.unwrap();
    assert_eq!(node.get("k").await.unwrap(), None);
    node.put("k", "v").await.unwrap();
    assert_eq!(node.get("k").await.unwrap().as_deref(), Some(&b"v"[..]));
    assert_eq!(node.key_count().await, Ok(1));
    assert!(node.delete("k").await.unwrap());
    assert!(!node.delete("k").await.unwrap());
    let status = node.operator().status();
    assert_eq!((status.members_alive, status.members_total), (1, 1));
    assert_eq!(status.data, "memory");
    node.lifecycle().shutdown().await;
    assert!(node.lifecycle().stopping().is_cancelled());
    assert!(
        node.get("k").await.is_err(),
        "a stopped node serves nothing"
    );
}

#[tokio::test]
async fn a_scan_finds_every_key_once() {
    let node = node("scan", &[]).await;
    for i in 0..500 {
        node.put(format!("key {i}"), "v").await.unwrap();
    }
    let requests = node.requests();
    let first = requests.first_namespace();
    let (mut found, mut cursor) = (Vec::new(), 0);
    loop {
        let page = requests.scan(first, cursor, 7).await.unwrap();
        found.extend(page.keys);
        cursor = page.cursor;
        if cursor == 0 {
            break;
        }
    }
    found.sort();
    found.dedup();
    assert_eq!(found.len(), 500);
    assert!(
        requests.scan(first, 0, 0).await.unwrap().keys.len() <= 1,
        "a count of 0 still makes progress"
    );
    node.lifecycle().shutdown().await;
}

#[tokio::test]
async fn three_nodes_converge() {
    let nodes = cluster(3).await;
    nodes[0].put("k", "one").await.unwrap();
    eventually_holds(&nodes, "k", Some("one")).await;
    nodes[1].put("k", "two").await.unwrap();
    eventually_holds(&nodes, "k", Some("two")).await;
    assert!(nodes[2].delete("k").await.unwrap());
    eventually_holds(&nodes, "k", None).await;
    for node in &nodes {
        eventually("names arrive", || {
            let names: Vec<String> = node
                .operator()
                .members()
                .into_iter()
                .map(|m| m.name)
                .collect();
            names == ["n0", "n1", "n2"]
        })
        .await;
    }
    shut_down(nodes).await;
}

/// Beyond 8 MiB the link dropped them.
#[tokio::test]
async fn a_burst_of_messages_reaches_another_node() {
    let nodes = cluster(2).await;
    let heard = std::sync::Arc::new(parking_lot::Mutex::new(Vec::new()));
    nodes[1].messages().listen(heard.clone());
    eventually("the link carries messages", || {
        nodes[0].publish(&Bytes::new(), &Bytes::new());
        !heard.lock().is_empty()
    })
    .await;
    let payload = Bytes::from(vec![0; 1024 * 1024]);
    let channels: Vec<Bytes> = (0..10).map(|n| n.to_string().into()).collect();
    for channel in &channels {
        nodes[0].publish(channel, &payload);
    }
    assert!(nodes[0].links().are_crowded());
    nodes[0].await_links().await;
    assert!(!nodes[0].links().are_crowded());
    eventually("all arrive", || heard.lock().ends_with(&channels)).await;
    shut_down(nodes).await;
}

#[tokio::test]
async fn a_newcomer_is_ready_when_it_has_everything() {
    let nodes = cluster(2).await;
    for i in 0..300 {
        nodes[0].put(format!("key {i}"), "v").await.unwrap();
    }
    let late = node("late", &[addr(&nodes[1])]).await;
    late.lifecycle().ready().await.unwrap();
    assert_eq!(late.key_count().await, Ok(300));
    late.lifecycle().shutdown().await;
    shut_down(nodes).await;
}

#[tokio::test]
async fn one_that_stops_is_seen_to_have_stopped_within_a_second() {
    let mut nodes = cluster(3).await;
    eventually("names arrive", || state_of(&nodes[0], "n2") == "alive").await;
    eventually("names arrive", || state_of(&nodes[1], "n2") == "alive").await;
    let began = Instant::now();
    nodes.pop().unwrap().lifecycle().shutdown().await;
    for node in &nodes {
        eventually("n2 has stopped", || state_of(node, "n2") == "stopped").await;
    }
    assert!(
        began.elapsed() < Duration::from_secs(2),
        "{:?}",
        began.elapsed()
    );
    nodes[0].put("k", "without it").await.unwrap();
    eventually_holds(&nodes, "k", Some("without it")).await;
    shut_down(nodes).await;
}

#[tokio::test]
async fn a_seed_may_come_up_later() {
    // A port that is free now, for a node that starts later.
    let holder = node("holder", &[]).await;
    let seed = addr(&holder);
    holder.lifecycle().shutdown().await;
    drop(holder);
    let early = node("early", &[seed]).await;
    early.lifecycle().ready().await.unwrap();
    assert_eq!(alive(&early), 1, "ready alone while the seed is silent");
    let mut late_config = config("late", &[]);
    late_config.listen = loopback(seed.port());
    let late = start(late_config).await.unwrap();
    eventually("they meet", || alive(&early) == 2 && alive(&late) == 2).await;
    shut_down(vec![early, late]).await;
}

#[tokio::test]
async fn another_cluster_stays_another_cluster() {
    let ours = node("ours", &[]).await;
    let mut other_config = config("theirs", &[addr(&ours)]);
    other_config.cluster.name = "others".to_owned();
    let theirs = start(other_config).await.unwrap();
    eventually("their knocks are dropped", || {
        counter(&ours, "datagrams_dropped_unknown_key") >= 2
    })
    .await;
    assert_eq!((alive(&ours), alive(&theirs)), (1, 1));
    shut_down(vec![ours, theirs]).await;
}

#[tokio::test]
async fn a_different_setting_is_refused() {
    let ours = node("ours", &[]).await;
    let mut other_config = config("theirs", &[addr(&ours)]);
    other_config.cluster.partitions = 32;
    let theirs = start(other_config).await.unwrap();
    eventually("they are refused", || {
        counter(&ours, "refusals_out") + counter(&theirs, "refusals_in") >= 2
    })
    .await;
    assert_eq!((alive(&ours), alive(&theirs)), (1, 1));
    shut_down(vec![ours, theirs]).await;
}

#[tokio::test]
async fn the_second_of_two_equal_names_is_told() {
    let nodes = cluster(2).await;
    let twin = node("n1", &[addr(&nodes[0])]).await;
    let error = twin.lifecycle().ready().await.unwrap_err();
    assert_matches!(error, StartError::NameTaken { .. }, "{error}");
    twin.lifecycle().shutdown().await;
    eventually("the first is unharmed", || alive(&nodes[0]) == 2).await;
    shut_down(nodes).await;
}

#[tokio::test]
async fn garbage_on_every_port_does_no_harm() {
    let nodes = cluster(2).await;
    let target = addr(&nodes[0]);
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let mut held = Vec::new();
    for round in 0..200_usize {
        let junk: Vec<u8> = (0..round * 7).map(|i| (i * 31 + round) as u8).collect();
        socket.send_to(&junk, target).await.unwrap();
        let mut stream = TcpStream::connect(target).await.unwrap();
        // Some strangers write and hang up, others keep the connection open.
        let _ = stream.write_all(&junk).await;
        if round % 4 == 0 {
            held.push(stream);
        }
    }
    eventually("it is counted", || {
        counter(&nodes[0], "streams_refused") >= 50
    })
    .await;
    nodes[1].put("k", "still here").await.unwrap();
    eventually_holds(&nodes, "k", Some("still here")).await;
    assert_eq!((alive(&nodes[0]), alive(&nodes[1])), (2, 2));
    drop(held);
    shut_down(nodes).await;
}

#[tokio::test]
async fn data_on_disk_survives_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let mut on_disk = config("keeper", &[]);
    on_disk.storage = Storage::Directory(directory.path().to_owned());
    let first = start(on_disk.clone()).await.unwrap();
    first.put("k", "kept").await.unwrap();
    let generation = first.operator().members()[0].generation;
    let error = start(on_disk.clone()).await.unwrap_err();
    assert_matches!(error, StartError::DirectoryInUse { .. }, "{error}");
    first.lifecycle().shutdown().await;
    drop(first);
    let second = start(on_disk).await.unwrap();
    assert_eq!(
        second.get("k").await.unwrap().as_deref(),
        Some(&b"kept"[..])
    );
    assert!(second.operator().members()[0].generation > generation);
    second.lifecycle().shutdown().await;
}

#[tokio::test]
async fn prefetched_rows_are_in_memory_and_their_threads_end() {
    let directory = tempfile::tempdir().unwrap();
    let mut on_disk = config("reader", &[]);
    on_disk.storage = Storage::Directory(directory.path().to_owned());
    let keys: Vec<Bytes> = (0..100).map(|n| format!("key {n}").into()).collect();
    let first = start(on_disk.clone()).await.unwrap();
    for key in &keys[10..] {
        first.put(key.clone(), "v").await.unwrap();
    }
    first.put("long", vec![0; 2 * 1024 * 1024]).await.unwrap();
    first.lifecycle().shutdown().await;
    drop(first);
    let node = start(on_disk).await.unwrap();

    // A row is not kept if its partition commits meanwhile, as it may after a start.
    let (began, mut fetched) = (Instant::now(), 0);
    loop {
        let keys = keys.clone();
        let prefetch = node.prefetch().prefetcher().unwrap().start(|| keys);
        eventually("they end", || node.prefetch().is_idle()).await;
        if prefetch.fetched() == 0 {
            break;
        }
        fetched += prefetch.fetched();
        assert!(began.elapsed() < BOUND, "{fetched} rows were fetched");
    }
    assert!(fetched >= 90, "{fetched} rows were fetched");
    let prefetch = (node.prefetch().prefetcher().unwrap()).start(|| vec!["long".into(); 2]);
    eventually("they end", || node.prefetch().is_idle()).await;
    assert_eq!(prefetch.fetched(), 0, "a long value ends the reads");
    node.lifecycle().shutdown().await;
    assert!(node.prefetch().prefetcher().is_none());
}

#[tokio::test]
async fn a_member_that_was_away_catches_up() {
    let directory = tempfile::tempdir().unwrap();
    let seed = node("seed", &[]).await;
    let mut away = config("away", &[addr(&seed)]);
    away.storage = Storage::Directory(directory.path().to_owned());
    let first = start(away.clone()).await.unwrap();
    first.lifecycle().ready().await.unwrap();
    seed.put("old", "v").await.unwrap();
    first.lifecycle().shutdown().await;
    drop(first);
    seed.put("new", "v").await.unwrap();
    assert!(seed.delete("old").await.unwrap());
    let second = start(away).await.unwrap();
    second.lifecycle().ready().await.unwrap();
    assert_eq!(second.get("new").await.unwrap().as_deref(), Some(&b"v"[..]));
    assert_eq!(second.get("old").await.unwrap(), None);
    shut_down(vec![second, seed]).await;
}

#[tokio::test]
async fn a_node_without_a_vital_task_stops() {
    let node = node("victim", &[]).await;
    node.parts()
        .tasks
        .spawn_vital("doomed", async { panic!("a bug") });
    node.lifecycle().stopping().cancelled().await;
    node.lifecycle().shutdown().await;
}

#[tokio::test]
async fn shutting_down_twice_is_shutting_down_once() {
    let nodes = cluster(2).await;
    tokio::join!(
        nodes[0].lifecycle().shutdown(),
        nodes[0].lifecycle().shutdown()
    );
    nodes[0].lifecycle().shutdown().await;
    eventually("it is gone", || alive(&nodes[1]) == 1).await;
    nodes[1].lifecycle().shutdown().await;
}

#[tokio::test]
async fn strangers_do_not_keep_peers_out() {
    let first = node("first", &[]).await;
    let mut held = Vec::new();
    for _ in 0..300 {
        held.push(TcpStream::connect(addr(&first)).await.unwrap());
    }
    eventually("the oldest made room", || {
        counter(&first, "streams_over_limit") > 100
    })
    .await;
    let second = node("second", &[addr(&first)]).await;
    eventually("both links are up", || {
        links(&first) == 1 && links(&second) == 1
    })
    .await;
    drop(held);
    shut_down(vec![first, second]).await;
}

/// What a relay in front of a node does to the traffic.
#[derive(Default)]
struct RelayFaults {
    slows_streams: AtomicBool,
    drops_datagrams: AtomicBool,
}

/// Passes the streams and datagrams of one peer on to the node at `target`.
async fn relay(sockets: Sockets, target: SocketAddr, faults: Arc<RelayFaults>) {
    let udp = UdpSocket::from_std(sockets.udp).unwrap();
    let (mut datagram, mut peer) = ([0; 2_048], target);
    loop {
        tokio::select! {
            Ok((length, from)) = udp.recv_from(&mut datagram) => {
                let to = if from == target { peer } else { peer = from; target };
                if !faults.drops_datagrams.load(SeqCst) {
                    let _ = udp.send_to(&datagram[..length], to).await;
                }
            }
            Ok((stream, _)) = sockets.peers.accept() => {
                tokio::spawn(relay_stream(stream, target, faults.clone()));
            }
        }
    }
}

async fn relay_stream(
    stream: TcpStream,
    target: SocketAddr,
    faults: Arc<RelayFaults>,
) -> std::io::Result<()> {
    let (mut from_peer, mut to_peer) = stream.into_split();
    let (mut from_target, mut to_target) = TcpStream::connect(target).await?.into_split();
    tokio::spawn(async move { tokio::io::copy(&mut from_target, &mut to_peer).await });
    let mut bytes = vec![0; 64 * 1024];
    while let length @ 1.. = from_peer.read(&mut bytes).await? {
        to_target.write_all(&bytes[..length]).await?;
        if faults.slows_streams.load(SeqCst) {
            sleep(Duration::from_millis(100)).await;
        }
    }
    Ok(())
}

/// Renewals once waited behind a long value, and the node answered no read until that had passed.
#[tokio::test(flavor = "multi_thread")]
async fn a_long_value_on_a_slow_stream_costs_no_lease() {
    const SEVERAL_LEASES: Duration = Duration::from_secs(1);
    let writer = node("writer", &[]).await;
    let mut relayed = config("relayed", &[addr(&writer)]);
    let sockets = bind(&relayed).await.unwrap();
    let target = bind(&relayed).await.unwrap().cluster_addr;
    relayed.listen = loopback(target.port());
    relayed.advertise = Some(host_port(&sockets.cluster_addr));
    let faults = Arc::new(RelayFaults::default());
    tokio::spawn(relay(sockets, target, faults.clone()));
    let relayed = start(relayed).await.unwrap();
    relayed.lifecycle().ready().await.unwrap();
    writer.put("short", "value").await.unwrap();
    sleep(SEVERAL_LEASES).await;

    faults.slows_streams.store(true, SeqCst);
    let client = writer.clone();
    let long = tokio::spawn(async move { client.put("long", vec![0; 60 << 20]).await });
    let read_under_lease = async || {
        assert!(writer.get("short").await.unwrap().is_some());
        counter(&writer, "isolated") == 0
    };
    sleep(SEVERAL_LEASES).await;
    assert!(read_under_lease().await && !long.is_finished());

    // The canary: with the stream alone, the lease ends.
    faults.drops_datagrams.store(true, SeqCst);
    sleep(SEVERAL_LEASES).await;
    assert_ne!(
        timeout(SEVERAL_LEASES / 4, read_under_lease()).await,
        Ok(true)
    );
}

/// Records the channel of each message.
impl Listener for parking_lot::Mutex<Vec<Bytes>> {
    fn receivers(&self, _: &Bytes) -> usize {
        1
    }

    fn deliver(&self, channel: &Bytes, _: &Bytes, _: Duration) {
        self.lock().push(channel.clone());
    }

    fn note_gap(&self, _: Duration) {}
}
