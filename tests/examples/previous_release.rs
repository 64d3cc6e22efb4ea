//! A program that uses the whole documented API of e69b8ac0. That it compiles is most of this
//! test, so it must not be changed to follow the library.

use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::time::Duration;

use bytes::Bytes;
use netdb::client::{CALL_TIMEOUT, CONNECT_TIMEOUT, Client, ClientError};
use netdb::config::{
    AuthClients, ClientAccess, ClusterConfig, ConfigError, CounterMode, Endpoint, HostPort,
    KeyPlacement, Listen, Network, Password, Secret, ServerConfig, Storage, TlsConfig, TlsFiles,
};
use netdb::resp::Value;
use netdb::{
    Config, Consistency, ConsistencyLevel, Durability, Handle, Hash, Key, MemberView, Message,
    RequestError, ScanPage, Set, Siblings, StartError, Status, Subscription,
};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;

type Outcome = Result<(), Box<dyn std::error::Error>>;

const HOUR: Duration = Duration::from_secs(3_600);

fn config(name: &str, seeds: Vec<HostPort>) -> Config {
    let usual = Config::local();
    Config {
        cluster: ClusterConfig {
            name: "previous-release".to_owned(),
            partitions: 8,
            hash_seed: 1,
            replicas: 2,
        },
        key_placement: Some(KeyPlacement::Slots),
        name: Some(name.to_owned()),
        listen: Listen::At(HostPort {
            host: "127.0.0.1".to_owned(),
            port: 0,
        }),
        advertise: None,
        zone: name.to_owned(),
        weight: usual.weight,
        replace: None,
        evict_after_ms: usual.evict_after_ms,
        leave: false,
        seeds,
        client: usual.client.clone(),
        http: Listen::Off,
        http_write: false,
        storage: Storage::Memory,
        memory_budget: Some(256 << 20),
        cluster_key: Some(Secret(b"a key of this test, and of nothing else".to_vec())),
        previous_cluster_key: None,
        insecure: false,
        network: Network::Lan,
        write: ConsistencyLevel::Quorum,
        read: ConsistencyLevel::One,
        durability: Durability::Interval,
        write_timeout_ms: 20_000,
        sync_interval_ms: usual.sync_interval_ms,
        sync_rate: NonZeroU64::MAX,
        dot_log_bytes: usual.dot_log_bytes,
        dot_log_age_ms: usual.dot_log_age_ms,
        clients_max: 100,
        client_memory: usual.client_memory,
        argument_max: usual.argument_max,
        client_timeout_ms: usual.client_timeout_ms,
        client_access: ClientAccess {
            password: None::<Password>,
            protected_mode: true,
        },
        tls: TlsConfig {
            client: None,
            files: TlsFiles {
                cert: None,
                key: None,
                ca: None,
            },
            auth_clients: AuthClients::default(),
            ..TlsConfig::default()
        },
        server: ServerConfig {
            counters: CounterMode::Primary,
            ..ServerConfig::default()
        },
    }
}

async fn start(name: &str) -> Result<Handle, StartError> {
    let node = netdb::start(config(name, Vec::new())).await?;
    node.ready().await?;
    Ok(node)
}

#[tokio::test]
async fn keys_and_values() -> Outcome {
    let node = start("keys").await?;
    node.put("greeting", "hello").await?;
    assert_eq!(node.get("greeting").await?, Some(Bytes::from("hello")));
    node.put_all([("a:1", "one"), ("a:2", "two")]).await?;
    assert_eq!(
        node.get_all(["a:2", "a:3"]).await?,
        [Some("two".into()), None]
    );
    assert_eq!(node.list(b"a:", Some(b"a:1"), 10).await?, ["a:2"]);
    let ScanPage { cursor, keys } = node.scan(0, 100).await?;
    assert_eq!((cursor, keys.len(), node.key_count().await?), (0, 3, 3));
    assert!(node.delete("greeting").await?);

    let strict = Consistency {
        write: ConsistencyLevel::StrictQuorum,
        read: ConsistencyLevel::All,
        ..node.consistency()
    };
    let key: Key<'_> = node.key("key").with(strict);
    assert!(key.put_if_absent("first", Some(HOUR)).await?);
    assert!(key.lifetime().await?.is_some_and(|left| left <= HOUR));
    assert!(key.persist().await? && key.expire(HOUR).await? && key.exists().await?);
    key.put_for("second", HOUR).await?;
    assert_eq!(key.swap("third").await?, Some("second".into()));
    let read: Siblings = key.siblings().await?;
    assert_eq!(read.values, ["third"]);
    key.replace(&read, "fourth").await?;
    assert_eq!(key.add(1).await, Err(RequestError::NotAnInteger));
    assert_eq!(key.take().await?, Some("fourth".into()));
    key.put("40").await?;
    assert_eq!(key.add(2).await?, 42);
    assert!(key.delete().await?);
    assert_eq!(key.get().await?, None);
    node.shutdown().await;
    assert_eq!(key.put("late").await, Err(RequestError::ShuttingDown));
    Ok(())
}

#[tokio::test]
async fn sets_hashes_and_messages() -> Outcome {
    let node = start("collections").await?;
    let set: Set<'_> = node.set("online");
    assert!(set.insert("ada").await?);
    assert_eq!(set.extend(["ada", "grace"]).await?, 1);
    assert!(set.remove("ada").await? && set.contains("grace").await?);
    assert_eq!(
        (set.len().await?, set.members().await?),
        (1, vec!["grace".into()])
    );
    assert_eq!(set.pop().await?, Some("grace".into()));
    assert!(set.is_empty().await?);

    let hash: Hash<'_> = node.hash("user");
    assert!(hash.insert("name", "ada").await?);
    assert_eq!(hash.extend([("visits", "1")]).await?, 1);
    assert_eq!(hash.add("visits", 2).await?, 3);
    assert_eq!(hash.get("name").await?, Some("ada".into()));
    assert!(hash.remove("name").await? && !hash.is_empty().await?);
    assert_eq!(hash.len().await?, 1);
    assert_eq!(hash.entries().await?, [("visits".into(), "3".into())]);
    assert_eq!(node.set("user").len().await, Err(RequestError::WrongType));

    let mut news: Subscription = node.subscribe(["news"]);
    let _: usize = node.publish(&"news".into(), &"hello".into());
    let Message { channel, payload } = news.next().await.ok_or("no message")?;
    assert_eq!(
        (channel, payload, news.missed()),
        ("news".into(), "hello".into(), 0)
    );
    node.shutdown().await;
    Ok(())
}

#[tokio::test]
async fn a_cluster_and_its_clients() -> Outcome {
    let first = start("first").await?;
    let Status {
        name,
        cluster,
        cluster_addr,
        client_addr,
        partitions,
        ..
    } = first.status();
    assert_eq!(
        (&*name, &*cluster, partitions),
        ("first", "previous-release", 8)
    );
    let seeds = vec![cluster_addr.to_string().parse()?];
    let second = netdb::start(config("second", seeds)).await?;
    let is_first = |member: &MemberView| member.cluster_addr == cluster_addr && !member.me;
    let member = second.members().into_iter().find(is_first).ok_or("alone")?;
    assert_eq!(member.id, first.status().id);
    assert!(second.wall_ms() > 0);
    second.reload_certificates();

    let mut client = Client::connect(&client_addr.to_string()).await?;
    let addr: SocketAddr = client.addr();
    assert_eq!(
        client.call(&["SET", "colour", "green"]).await?,
        Value::simple("OK")
    );
    let endpoint: Endpoint = addr.to_string().parse()?;
    let mut other = Client::connect_to(&endpoint).await?;
    let replies = other
        .call_all(&[vec!["GET", "colour"], vec!["PING"]])
        .await?;
    assert_eq!(replies, [Value::bulk("green"), Value::simple("PONG")]);
    other.into_stream().shutdown().await?;
    assert!(CONNECT_TIMEOUT <= CALL_TIMEOUT);

    let _: Option<TcpListener> = second.client_listener();
    second.clone().shutdown().await;
    first.shutdown().await;
    let gone: Result<Value, ClientError> = client.call(&["PING"]).await;
    assert!(!matches!(gone, Ok(Value::Simple(_))));
    Ok(())
}

#[tokio::test]
async fn wrong_settings_are_refused() {
    let mut wrong = config("wrong", Vec::new());
    assert!(wrong.validate().is_ok());
    wrong.cluster.partitions = 0;
    let ConfigError { field, .. } = wrong.validate().unwrap_err();
    assert!(field.contains("partitions"), "{field}");
    assert!(netdb::start(wrong).await.is_err());
}
