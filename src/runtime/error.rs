//! The reasons why a node does not start.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use netdb_client::tls::TlsError;
use netdb_gossip::membership::RefusedReason;
use netdb_gossip::wire::KeyError;
use netdb_node::JoinError;
use thiserror::Error;

/// Why a node does not start. Each message is one line that says what is wrong and how to correct
/// it.
#[derive(Debug, Error)]
pub enum StartError {
    /// Another socket uses an address that was configured explicitly.
    #[error(
        "{knob} address {addr} is taken ({transport}): stop what uses it or give another {knob} port"
    )]
    AddressTaken {
        /// The address.
        addr: SocketAddr,
        /// The setting that has the address.
        knob: &'static str,
        /// `UDP` or `TCP`.
        transport: &'static str,
    },
    /// Every port pair that the automatic choice tries is taken.
    #[error(
        "no free ports on 127.0.0.1: tried {tried} pairs from {cluster} and {client} on; give listen and client addresses"
    )]
    NoFreePorts {
        /// How many pairs were tried.
        tried: u16,
        /// The first cluster port tried.
        cluster: u16,
        /// The first client port tried.
        client: u16,
    },
    /// An address cannot be used on this machine.
    #[error("{knob} address {value} cannot be used: {reason}")]
    BadAddress {
        /// The setting that has the address.
        knob: &'static str,
        /// The setting's value.
        value: String,
        /// What is wrong with the value.
        reason: String,
    },
    /// Without a cluster key anybody who reaches the port can join, so the port must not be
    /// reachable from other machines.
    #[error(
        "listening on {addr} without a cluster key lets anybody join: give a cluster key, listen on 127.0.0.1, or allow it with insecure"
    )]
    InsecureListen {
        /// The address.
        addr: SocketAddr,
    },
    /// The node listens on all its addresses, and nothing shows which of them others can reach.
    #[error(
        "listening on {addr}, but no seed tells which address others reach: give an advertise address"
    )]
    AdvertiseUnknown {
        /// The address on which the node listens.
        addr: SocketAddr,
    },
    /// The name cannot be used.
    #[error("name {name:?} cannot be used: {reason}")]
    BadName {
        /// The name.
        name: String,
        /// The rule for names.
        reason: String,
    },
    /// A member of the cluster refuses this node with its present settings.
    #[error("the member at {addr} refuses this node: {reason}")]
    Refused {
        /// The member's address.
        addr: SocketAddr,
        /// The difference, with both values.
        reason: RefusedReason,
    },
    /// Another live node of the cluster has this node's name.
    #[error("name {name} is taken by a live node at {addr}: give each node its own name")]
    NameTaken {
        /// The name.
        name: String,
        /// The address of the other node.
        addr: SocketAddr,
    },
    /// The node cannot join its cluster.
    #[error("node does not join its cluster: {reason}")]
    NotJoined {
        /// The reason.
        reason: JoinError,
    },
    /// The cluster key cannot be used.
    #[error("cluster key cannot be used: {0}")]
    Key(#[from] KeyError),
    /// A certificate or its key cannot be used.
    #[error("{0}")]
    Tls(#[from] TlsError),
    /// A setting is out of its range.
    #[error("{knob} is {value}, it must be {range}")]
    OutOfRange {
        /// The setting.
        knob: &'static str,
        /// The setting's value.
        value: String,
        /// The valid range.
        range: &'static str,
    },
    /// The data directory cannot be used.
    #[error("data directory {} cannot be used: {reason}", path.display())]
    Directory {
        /// The directory.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// Another process has the data directory open.
    #[error("data directory {} is in use by process {pid}: give each node its own directory", path.display())]
    DirectoryInUse {
        /// The directory.
        path: PathBuf,
        /// The process that uses it, according to its lock file.
        pid: String,
    },
    /// The stored data cannot be read completely.
    #[error("stored data cannot be opened: {0}")]
    Storage(String),
    /// The system refused something that the node needs.
    #[error("{what} failed: {error}")]
    System {
        /// The operation that failed.
        what: &'static str,
        /// The system's error.
        error: std::io::Error,
    },
}

impl StartError {
    /// Whether the operator's input is the cause, as opposed to damaged data or a system error.
    pub fn is_usage(&self) -> bool {
        !matches!(self, Self::Storage(_) | Self::System { .. })
    }

    /// Says why the data directory `path` cannot be used.
    pub(crate) fn directory(path: &Path, reason: impl ToString) -> Self {
        Self::Directory {
            path: path.to_owned(),
            reason: reason.to_string(),
        }
    }

    /// For `map_err`: the system refused `what`.
    pub(crate) fn system(what: &'static str) -> impl Fn(std::io::Error) -> Self {
        move |error| Self::System { what, error }
    }
}
