//! A program that names every variant and every field that release 0.2 documents, in exhaustive
//! matches and full literals. That it compiles is the test, so it must not be changed to follow the
//! library. It compiles with the sources of 0.2 as well.

#![allow(deprecated)]

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::{Debug, Display};
use std::io;
use std::net::SocketAddr;
use std::num::NonZeroU64;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netdb::client::{self, Client, ClientError, Greeting, Link, LinkError};
use netdb::clock::{ActorId, Dot, NodeId};
use netdb::config::{
    self, AddressError, AuthClients, ClientAccess, ClusterConfig, ConfigError, CounterMode,
    DataLimits, DatabaseLimits, Endpoint, EvictionPolicy, Given, HostPort, KeyPlacement, KeySource,
    Knob, Listen, LogFormat, Login, Network, Password, PasswordSource, Place, Secret, ServerConfig,
    SettingError, Settings, Shape, Sources, Storage, TlsClient, TlsConfig, TlsFiles, ValueError,
    VictimOrder,
};
use netdb::resp::Value;
use netdb::runtime::{ClockView, DiskView};
use netdb::{
    Config, Consistency, ConsistencyLevel, Durability, Handle, Hash, Key, MemberView, Message,
    RequestError, ScanPage, Set, Siblings, StartError, Status, Subscription,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Takes each struct apart and builds it again, both without `..`.
macro_rules! structs {
    ($($name:ident { $($field:ident: $type:ty,)+ })+) => {$(
        const _: fn($name) -> $name = |$name { $($field),+ }| {
            $(let $field: $type = $field;)+
            $name { $($field),+ }
        };
    )+};
}

/// Matches each enum without `_` or `..`, and builds each variant again.
macro_rules! enums {
    ($($name:ident {
        $($variant:ident $(($only:ident: $only_type:ty))? $({ $($field:ident: $type:ty),+ })?,)+
    })+) => {$(
        const _: fn($name) -> $name = |value| match value {$(
            $name::$variant $(($only))? $({ $($field),+ })? => {
                $(let $only: $only_type = $only;)?
                $($(let $field: $type = $field;)+)?
                $name::$variant $(($only))? $({ $($field),+ })?
            }
        )+};
    )+};
}

/// Demands the traits in brackets of the types that follow them.
macro_rules! traits {
    ($([$($bounds:tt)+] $($name:ident $(<$life:lifetime>)?,)+)+) => {$(
        const _: () = {
            const fn has<T: $($bounds)+>() {}
            $(has::<$name $(<$life>)?>();)+
        };
    )+};
}

/// The traits that the compiler gives to plain data.
trait Plain: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe {}

impl<T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe> Plain for T {}

structs! {
    ActorId {
        node: NodeId, incarnation: u64,
    }
    ClientAccess {
        password: Option<Password>, protected_mode: bool,
    }
    ClockView {
        agreement: &'static str, agreement_age_ms: u64, ahead_ms: i64,
    }
    ClusterConfig {
        name: String, partitions: u16, hash_seed: u64, replicas: u8,
    }
    Config {
        cluster: ClusterConfig, key_placement: Option<KeyPlacement>, name: Option<String>,
        listen: Listen, advertise: Option<HostPort>, zone: String, weight: u32,
        replace: Option<String>, evict_after_ms: u64, leave: bool, seeds: Vec<HostPort>,
        client: Listen, http: Listen, http_write: bool, storage: Storage,
        memory_budget: Option<u64>, cluster_key: Option<Secret>,
        previous_cluster_key: Option<Secret>, insecure: bool, network: Network,
        write: ConsistencyLevel, read: ConsistencyLevel, durability: Durability,
        write_timeout_ms: u64, sync_interval_ms: u64, sync_rate: NonZeroU64, dot_log_bytes: u64,
        dot_log_age_ms: u64, clients_max: usize, client_memory: u64, argument_max: u64,
        client_timeout_ms: u64, client_access: ClientAccess, tls: TlsConfig, server: ServerConfig,
    }
    ConfigError {
        field: &'static str, problem: ValueError,
    }
    Consistency {
        write: ConsistencyLevel, read: ConsistencyLevel, durability: Durability,
    }
    DataLimits {
        maxmemory: Option<u64>, policy: Option<EvictionPolicy>, databases: Option<DatabaseLimits>,
    }
    DiskView {
        state: &'static str, cause: Option<String>, stopped_ms: Option<u64>,
        free_bytes: Option<u64>, saved_ms: u64, unsaved: u64,
    }
    Dot {
        actor: ActorId, n: u64,
    }
    Endpoint {
        address: HostPort, user: Option<String>, password: Option<Secret>, tls: Option<TlsClient>,
        database: u8,
    }
    Given {
        key: &'static str, place: Place, text: String, doubt: Option<String>,
    }
    HostPort {
        host: String, port: u16,
    }
    Login {
        user: String, password: Secret,
    }
    MemberView {
        name: String, id: NodeId, cluster_addr: SocketAddr, client_addr: Option<SocketAddr>,
        tls_addr: Option<SocketAddr>, state: &'static str, incarnation: u64, generation: u64,
        since_ms: u64, me: bool, clock_ahead_ms: Option<i64>, bad_disk: String,
    }
    Message {
        channel: Bytes, payload: Bytes,
    }
    ScanPage {
        cursor: u64, keys: Vec<Bytes>,
    }
    ServerConfig {
        slowlog_log_slower_than: i64, slowlog_max_len: usize, latency_monitor_threshold: u64,
        script_timeout_ms: u64, notify_keyspace_events: String, cluster_enabled: bool,
        answer_per_node: bool, counters: CounterMode, limits: DataLimits,
        sentinel_names: Vec<String>, disabled_commands: Vec<String>, http_console: bool,
        http_hosts: Vec<String>, region: String, max_lag_ms: Option<u64>, is_write_chosen: bool,
    }
    Settings {
        name: Option<String>, listen: Option<HostPort>, seeds: Option<Vec<HostPort>>,
        client: Option<Listen>, unixsocket: Option<PathBuf>, unixsocketperm: Option<u32>,
        sentinel: Option<HostPort>, sentinel_name: Option<Vec<String>>,
        sentinel_password_file: Option<PathBuf>, http: Option<Listen>, http_write: Option<bool>,
        http_console: Option<bool>, http_host: Option<Vec<String>>, advertise: Option<HostPort>,
        cluster: Option<String>, storage: Option<Storage>, memory_budget: Option<u64>,
        maxmemory: Option<u64>, maxmemory_policy: Option<EvictionPolicy>,
        database_limits: Option<DatabaseLimits>, write: Option<ConsistencyLevel>,
        read: Option<ConsistencyLevel>, durability: Option<Durability>,
        counters: Option<CounterMode>, write_timeout_ms: Option<u64>,
        sync_interval_ms: Option<u64>, sync_rate: Option<u64>, dot_log_bytes: Option<u64>,
        dot_log_age_ms: Option<u64>, network: Option<Network>, clients_max: Option<usize>,
        client_memory: Option<u64>, argument_max: Option<u64>, client_timeout_ms: Option<u64>,
        cluster_enabled: Option<bool>, answer_per_node: Option<bool>,
        notify_keyspace_events: Option<String>, slowlog_log_slower_than: Option<i64>,
        slowlog_max_len: Option<usize>, latency_monitor_threshold: Option<u64>,
        script_timeout_ms: Option<u64>, password: Option<PasswordSource>, aclfile: Option<PathBuf>,
        disable_command: Option<Vec<String>>, protected_mode: Option<bool>,
        tls_client: Option<HostPort>, tls_cert: Option<PathBuf>, tls_key: Option<PathBuf>,
        tls_ca: Option<PathBuf>, tls_auth_clients: Option<AuthClients>, tls_http: Option<bool>,
        partitions: Option<u16>, replicas: Option<u8>, hash_seed: Option<u64>,
        key_placement: Option<KeyPlacement>, region: Option<String>, max_lag_ms: Option<u64>,
        zone: Option<String>, weight: Option<u32>, replace: Option<String>,
        evict_after_ms: Option<u64>, leave: Option<bool>, cluster_key: Option<KeySource>,
        previous_cluster_key: Option<KeySource>, insecure: Option<bool>, no_repl: Option<bool>,
        log: Option<String>, log_format: Option<LogFormat>, log_file: Option<PathBuf>,
        sources: Sources,
    }
    Status {
        name: String, id: NodeId, cluster: String, cluster_id: String, cluster_state: &'static str,
        seeds_missing: String, version: &'static str, cluster_addr: SocketAddr,
        client_addr: SocketAddr, tls_addr: Option<SocketAddr>, http_addr: Option<SocketAddr>,
        uptime_ms: u64, members_alive: usize, members_total: usize, partitions: u16, keys: u64,
        ending: u64, data_memory: u64, data: String, disk: DiskView, clock: ClockView,
        quarantine: String, counters: Vec<(&'static str, u64)>,
    }
    TlsClient {
        files: TlsFiles, any_name: bool,
    }
    TlsConfig {
        client: Option<HostPort>, files: TlsFiles, auth_clients: AuthClients, http: Option<bool>,
    }
    TlsFiles {
        cert: Option<PathBuf>, key: Option<PathBuf>, ca: Option<PathBuf>,
    }
}

// `_` is a type that the documentation shows and that has no path.
enums! {
    AddressError {
        Empty, Scheme, NoPort, BadPort, PortZero, Unspecified, NeedsBrackets, BadIpv6, BadIpv4,
        BadUser, BadDatabase, BadName,
    }
    AuthClients {
        Yes, Optional, No,
    }
    ClientError {
        Connect { addr: String, source: io::Error }, ConnectTimeout { addr: String },
        Io { addr: SocketAddr, source: io::Error }, Closed(only: SocketAddr),
        CallTimeout(only: SocketAddr), Protocol { addr: SocketAddr, source: _ },
        OutOfStep(only: SocketAddr),
    }
    ConsistencyLevel {
        One, Quorum, All, StrictQuorum, LocalQuorum,
    }
    CounterMode {
        Primary, Local,
    }
    Durability {
        Os, Interval, Always,
    }
    EvictionPolicy {
        NoEviction, AllKeys(only: VictimOrder), Volatile(only: VictimOrder),
    }
    Greeting {
        Hello, Auth, ShortAuth,
    }
    KeyPlacement {
        Hash, Slots,
    }
    KeySource {
        File(only: PathBuf), Inline(only: Secret),
    }
    LinkError {
        Client(only: ClientError), Login(only: String), Database(only: String),
        Dismissed(only: String),
    }
    Listen {
        Auto, At(only: HostPort), Off,
    }
    LogFormat {
        Human, Json,
    }
    Network {
        Local, Lan, Wan,
    }
    PasswordSource {
        File(only: PathBuf), Inline(only: Password),
    }
    Place {
        Flag(only: &'static str), Variable(only: String), File { file: PathBuf, key: String },
    }
    RequestError {
        KeyTooLong { length: usize, limit: usize }, ValueTooLong { length: usize, limit: usize },
        ElementTooLong { length: usize, limit: usize },
        TooManyElements { count: usize, limit: usize }, WrongType, InSteps(only: usize),
        NotAnInteger, NotAFloat, FieldNotAnInteger, FieldNotAFloat, Overflow, Infinite,
        Refused(only: String),
        Unconfirmed { confirmed: usize, needed: usize, waited: Duration, dot: Option<Dot> },
        NoReplicas { reachable: usize, replicas: usize, needed: usize },
        Unanswered { answered: usize, needed: usize, waited: Duration }, Busy { limit: usize },
        Storage(only: String), WritesStopped(only: Arc<str>),
        OutOfMemory { bytes: u64, bytes_max: u64 }, Rebuilding(only: u16), NotJoined,
        NoOwner { partition: u16, owners: usize }, OwnerSilent { waited: Duration }, InMemory,
        Interrupted, ShuttingDown, Undecided(only: u16),
        StillJoining { confirmed: usize, needed: usize, waited: Duration, dot: Option<Dot> },
        Lacking(only: u16), ScoreNotANumber, Apart, TurnTooLarge, NoTerm(only: u16),
        PrimaryBusy { waited: Duration }, Stream(only: _), NoMajority { waited: Duration },
        NoSeed { waited: Duration },
    }
    SettingError {
        Value { place: Place, value: String, problem: ValueError },
        UnknownKey { file: PathBuf, key: String },
        Syntax { file: PathBuf, line: usize, column: usize, problem: String },
    }
    Shape {
        Value(only: &'static str), List(only: &'static str), Switch, Secret,
    }
    StartError {
        AddressTaken { addr: SocketAddr, knob: &'static str, transport: &'static str },
        NoFreePorts { tried: u16, cluster: u16, client: u16 },
        BadAddress { knob: &'static str, value: String, reason: String },
        InsecureListen { addr: SocketAddr }, AdvertiseUnknown { addr: SocketAddr },
        BadName { name: String, reason: String }, Refused { addr: SocketAddr, reason: _ },
        NameTaken { name: String, addr: SocketAddr }, NotJoined { reason: _ }, Key(only: _),
        Tls(only: _), OutOfRange { knob: &'static str, value: String, range: &'static str },
        Directory { path: PathBuf, reason: String }, DirectoryInUse { path: PathBuf, pid: String },
        Storage(only: String), System { what: &'static str, error: io::Error },
    }
    Storage {
        DefaultDirectory, Directory(only: PathBuf), Memory,
    }
    Value {
        Simple(only: String), Error(only: String), Integer(only: i64), Bulk(only: Bytes), Null,
        Boolean(only: bool), Double(only: f64), BigNumber(only: String),
        Verbatim { format: [u8; 3], text: Bytes }, Array(only: Vec<Value>), Set(only: Vec<Value>),
        Push(only: Vec<Value>), Map(only: Vec<(Value, Value)>),
    }
    ValueError {
        Address(only: AddressError), Empty(only: &'static str), Name(only: &'static str),
        Number { min: u64, max: u64 }, Duration { min: u64, max: u64 },
        Bytes { min: u64, max: u64 }, Choice(only: &'static str), Letters(only: &'static str),
        Boolean, Conflict(only: String), Key { length: usize }, Password { length: usize },
        Kind { found: &'static str, expected: &'static str }, SameAddress, NotOwnAddress,
        Needs(only: &'static str), Myself, Zone, Region, TooMany(only: usize),
    }
    VictimOrder {
        Lru, Lfu, Lrm, Random, Ttl,
    }
}

const _: Secret = Secret(Vec::<u8>::new());
const _: NodeId = NodeId(0_u64);
const _: DatabaseLimits = DatabaseLimits([None::<(u64, EvictionPolicy)>; 16]);

// These have private fields too, so they never had literals.
const _: fn(Knob) -> ([&'static str; 4], Shape) =
    |it| ([it.key, it.flag, it.default, it.help], it.shape);
const _: fn(Link) -> (Endpoint, Client, u64) = |it| (it.endpoint, it.client, it.database);
const _: fn(Siblings) -> Vec<Bytes> = |it| it.values;

traits! {
    [Clone + Copy + Debug + Default + Display + PartialEq + Eq + PartialOrd + Ord + Plain]
        DatabaseLimits,
    [Clone + Copy + Debug + Default + PartialEq + Eq + PartialOrd + Ord + Plain]
        DataLimits, EvictionPolicy,
    [Clone + Copy + Debug + Default + PartialEq + Eq + Plain]
        AuthClients, LogFormat, Network,
    [Clone + Copy + Debug + Default + PartialEq + Eq + Serialize + DeserializeOwned + Plain]
        Consistency, ConsistencyLevel, Durability, KeyPlacement,
    [Clone + Copy + Debug + Display + Error + PartialEq + Eq + Plain]
        AddressError,
    [Clone + Copy + Debug + PartialEq + Eq + PartialOrd + Ord + Plain]
        Password, VictimOrder,
    [Clone + Copy + Debug + PartialEq + Eq + Plain]
        CounterMode, Greeting, Shape,
    [Clone + Copy + Debug + Plain]
        Knob,
    [Clone + Debug + Default + PartialEq + Eq + Plain]
        ClientAccess, Config, Listen, ScanPage, ServerConfig, Settings, Sources, Storage,
        TlsClient, TlsConfig, TlsFiles,
    [Clone + Debug + Display + Error + PartialEq + Eq + Plain]
        ConfigError, Place, SettingError, ValueError,
    [Clone + Debug + Display + Error + PartialEq + Eq + Serialize + DeserializeOwned + Plain]
        RequestError,
    [Clone + Debug + Display + FromStr + PartialEq + Eq + PartialOrd + Ord + std::hash::Hash + Plain]
        HostPort,
    [Clone + Debug + Display + FromStr + PartialEq + Eq + Plain]
        Endpoint,
    [Clone + Debug + PartialEq + Eq + Plain]
        ClusterConfig, KeySource, Login, MemberView, Message, PasswordSource, Secret, Siblings,
        Status,
    [Clone + Debug + Plain]
        Given,
    [Clone + Debug + Send + Sync + Unpin]
        Handle, Hash<'static>, Key<'static>, Set<'static>,
    [Debug + Display + Error + Send + Sync + Unpin]
        ClientError, StartError,
    [Debug + Send + Sync + Unpin]
        Client, Link, LinkError, Subscription,
}

// The types that have two paths.
const _: fn(config::Config) -> Config = |it| it;
const _: [ConsistencyLevel; 2] = [config::ConsistencyLevel::One, config::Strength::One];
const _: Durability = config::Durability::Os;

const _: Duration = client::CALL_TIMEOUT;
const _: Duration = client::CONNECT_TIMEOUT;
const _: u64 = config::ARGUMENT_BYTES_CEILING;
const _: u64 = config::ARGUMENT_BYTES_MAX;
const _: u64 = config::ARGUMENT_ENCODING_BYTES;
const _: u64 = config::CLIENT_MEMORY_MIN;
const _: u16 = config::CLIENT_PORT_DEFAULT;
const _: u16 = config::CLUSTER_PORT_DEFAULT;
const _: u64 = config::EVICT_AFTER_MS_MIN;
const _: usize = config::HOST_BYTES_MAX;
const _: &str = config::HOST_DEFAULT;
const _: u16 = config::HTTP_PORT_DEFAULT;
const _: u64 = config::INTEGER_MAX;
const _: usize = config::KEY_BYTES_MAX;
const _: usize = config::KEY_BYTES_MIN;
const _: u64 = config::MEMORY_BUDGET_MIN;
const _: usize = config::NAME_BYTES_MAX;
const _: u16 = config::PARTITIONS_MAX;
const _: usize = config::PASSWORD_BYTES_MAX;
const _: u16 = config::PORTS_TRIED_MAX;
const _: u8 = config::REPLICAS_DEFAULT;
const _: u8 = config::REPLICAS_MAX;
const _: u8 = config::REPLICAS_UNSET;
const _: u64 = config::SCRIPT_TIMEOUT_MS_MAX;
const _: usize = config::SEEDS_MAX;
const _: u64 = config::SLOW_LOG_LENGTH_MAX;
const _: &str = config::USER_DEFAULT;
const _: &[Knob] = config::KNOBS;
const _: &str = KeyPlacement::Slots.word();
const _: fn(&str) -> Option<&str> = config::unquoted;
const _: fn(&str) -> String = config::without_password;
const _: fn(&str) -> Option<&'static str> = config::netdb_way;
const _: fn(&str) -> Option<&'static str> = |word| config::nearest(word, ["known"]);

/// Programs spawn these calls as tasks, so their futures must be `Send`.
const _: fn(Config, Endpoint) = |config, endpoint| {
    tokio::spawn(async move {
        let node = netdb::start(config).await?;
        node.ready().await?;
        node.put_all([("key", "value")]).await?;
        node.get_all(["key"]).await?;
        node.scan(0, 1).await?;
        node.list(b"", None, 1).await?;
        node.key_count().await?;
        node.key("key").siblings().await?;
        node.key("key").add(1).await?;
        node.set("set").pop().await?;
        node.hash("hash").insert("field", "value").await?;
        node.hash("hash").entries().await?;
        node.subscribe(["news"]).next().await;
        node.learn_database_order().await?;
        Client::connect("").await?.call(&["PING"]).await?;
        Client::connect_to(&endpoint)
            .await?
            .call_all(&[vec!["PING"]])
            .await?;
        if let Ok(mut link) = Link::open(&endpoint, Greeting::Auth, 0).await {
            let _ = link.reconnect().await;
            let _ = link.call(&["PING"]).await;
        }
        node.shutdown().await;
        Ok::<_, Box<dyn Error + Send + Sync>>(())
    });
};

/// What release 0.2 reached through `Deref`.
const _: fn(&Handle) = |node| {
    let _: (bool, bool) = (node.is_crowded(), node.is_disk_slow());
    let _: (&TlsConfig, &ServerConfig) = (node.tls(), node.server_config());
    let _: ClientAccess = node.client_access();
    let _: BTreeMap<u8, (u64, u64)> = node.database_sizes();
    let _: Result<(), RequestError> = node.check_memory(0);
    node.tune(&Settings::default());
    node.warm(&[b"key"]);
    node.reset_lookups();
    node.stop_for_client();
};
