//! A private node in this process, in which a backup or a log of commands becomes keys that can be read.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::Path;

use netdb_config::{
    ARGUMENT_BYTES_CEILING, Config, Durability, Endpoint, HostPort, Password, Secret, Storage,
};
use netdb_runtime::Handle;
use tempfile::TempDir;

use super::failure::ExitError;
use super::key;
use super::terminal::signals::Signals;

/// It may run beside a node that has the memory of the machine.
const MEMORY_BUDGET: u64 = 128 << 20;

/// Its files are removed when it is dropped.
pub struct ScratchNode {
    endpoint: Endpoint,
    node: Handle,
    _folder: TempDir,
}

impl ScratchNode {
    /// Starts one below `room`, with the way of placing keys that `config` has.
    pub async fn start(mut config: Config, room: &Path) -> Result<Self, ExitError> {
        let folder = TempDir::with_prefix_in("netdb-", room).map_err(|error| {
            ExitError::broken(format!(
                "cannot write to {}: {error}; set TMPDIR to a directory with room for the data",
                room.display()
            ))
        })?;
        config.storage = Storage::Directory(folder.path().join("data"));
        config.cluster_key = Some(Secret(key::digits(key::random()).into()));
        config.client_access.password = Some(Password::hashed(&key::random()));
        (config.memory_budget, config.argument_max) = (Some(MEMORY_BUDGET), ARGUMENT_BYTES_CEILING);
        (config.name, config.durability) = (Some("scratch".to_owned()), Durability::Os);
        let node = netdb_commands::start(config)
            .await
            .map_err(ExitError::broken)?;
        Ok(Self {
            endpoint: endpoint_of(&node),
            node,
            _folder: folder,
        })
    }

    pub async fn end(self) {
        self.node.lifecycle().shutdown().await;
    }

    pub fn endpoint(&self) -> &Endpoint {
        &self.endpoint
    }
}

/// Does work that a signal drops, so that the files of its scratch node are removed.
pub async fn unless_ended<T>(
    work: impl Future<Output = Result<T, ExitError>>,
) -> Result<T, ExitError> {
    let mut signals = Signals::new().map_err(ExitError::broken)?;
    tokio::select! {
        done = work => done,
        signal = signals.next() => Err(ExitError::broken(format!("ended by {signal}"))),
    }
}

/// How this process reaches a node of its own, with all rights.
pub fn endpoint_of(node: &Handle) -> Endpoint {
    let login = node.profile().prompt_login.clone();
    Endpoint {
        address: reachable(node.operator().status().client_addr),
        user: Some(login.user),
        password: Some(login.password),
        tls: None,
        database: 0,
    }
}

/// The address at which this machine itself reaches a listener on `address`.
fn reachable(address: SocketAddr) -> HostPort {
    let ip = match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(ip) if ip.is_unspecified() => IpAddr::V6(Ipv6Addr::LOCALHOST),
        ip => ip,
    };
    HostPort {
        host: ip.to_string(),
        port: address.port(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_on_every_interface_is_reached_on_loopback() {
        assert_eq!(
            reachable("0.0.0.0:1".parse().unwrap()).to_string(),
            "127.0.0.1:1"
        );
        assert_eq!(reachable("[::]:1".parse().unwrap()).to_string(), "[::1]:1");
        assert_eq!(
            reachable("10.0.0.1:1".parse().unwrap()).to_string(),
            "10.0.0.1:1"
        );
    }
}
