//! The replies to `SENTINEL`.

use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use netdb_resp::Value;
use netdb_runtime::{Handle, MemberView};

use crate::failure::Failure;

/// The members as one client can reach them.
pub struct SentinelView<'a> {
    /// The node that is asked.
    pub node: &'a Handle,
    /// Where the client has reached it.
    pub reached_at: IpAddr,
    /// Whether the client speaks TLS.
    pub is_encrypted: bool,
    /// The port for Sentinel's clients, if the client uses that.
    pub own_port: Option<u16>,
}

impl SentinelView<'_> {
    /// The reply to a subcommand. The cluster answers to any name.
    pub fn answer(&self, subcommand: &[u8], rest: &[Bytes]) -> Result<Value, Failure> {
        let mut members = self.node.operator().members();
        members.retain(|one| one.me || matches!(one.state, "alive" | "suspect"));
        let master = || {
            self.master(&members)
                .ok_or(Failure::new("ERR No such master with that name"))
        };
        let described = |name: Bytes| {
            let (member, addr) = master()?;
            let counts = [
                ("num-slaves", 0),
                ("num-other-sentinels", members.len() - 1),
                ("quorum", members.len() / 2 + 1),
            ];
            let counts = counts.map(|(field, count)| (field, Value::text(count)));
            Ok::<_, Failure>(Value::map(
                fields(name, member, addr, "master")
                    .into_iter()
                    .chain(counts),
            ))
        };
        Ok(match (&subcommand.to_ascii_lowercase()[..], rest) {
            (b"get-master-addr-by-name" | b"get-primary-addr-by-name", [_]) => {
                let (_, addr) = master()?;
                Value::bulks([addr.ip().to_string(), addr.port().to_string()])
            }
            (b"master" | b"primary", [name]) => described(name.clone())?,
            (b"masters" | b"primaries", []) => {
                let names = self.node.profile().server.sentinel_names.iter();
                Value::Array(
                    names
                        .map(|name| described(name.clone().into()))
                        .collect::<Result<_, _>>()?,
                )
            }
            (b"replicas" | b"slaves", [_]) => Value::Array(Vec::new()),
            (b"sentinels", [_]) => {
                Value::Array(members.iter().filter_map(|one| self.other(one)).collect())
            }
            (b"ckquorum", [_]) => Value::simple(format!(
                "OK {} usable Sentinels. Quorum and failover authorization can be reached",
                members.len()
            )),
            (b"myid", []) => Value::text_or_null(members.iter().find(|one| one.me).map(run_id)),
            _ => return Err(Failure::unknown_subcommand("sentinel", subcommand)),
        })
    }

    /// The best member among those that serve such clients.
    pub(super) fn master<'m>(
        &self,
        members: &'m [MemberView],
    ) -> Option<(&'m MemberView, SocketAddr)> {
        let best = self.node.operator().best_member();
        let candidates = members
            .iter()
            .filter(|one| one.id == best)
            .chain(members.iter().filter(|one| one.me));
        // Clients then ask the next Sentinel.
        candidates
            .filter(|one| !one.me || !self.node.operator().lacks_majority())
            .find_map(|one| Some((one, self.addr_of(one)?)))
    }

    fn addr_of(&self, member: &MemberView) -> Option<SocketAddr> {
        let mut addr = if self.is_encrypted {
            member.tls_addr
        } else {
            member.client_addr
        }?;
        // A node without a cluster address of its own does not know by which one others reach its machine.
        if addr.ip().is_loopback() && !self.reached_at.to_canonical().is_loopback() {
            addr.set_ip(self.reached_at.to_canonical());
        }
        Some(addr)
    }

    /// Another member as a Sentinel. Those on other machines are taken to have the same port for that.
    fn other(&self, member: &MemberView) -> Option<Value> {
        let mut addr = self.addr_of(member).filter(|_| !member.me)?;
        if let Some(port) = self.own_port {
            (addr.ip() != self.reached_at.to_canonical()).then(|| addr.set_port(port))?;
        }
        Some(Value::map(fields(
            run_id(member).into(),
            member,
            addr,
            "sentinel",
        )))
    }
}

fn run_id(member: &MemberView) -> String {
    format!("{:016x}{:024}", member.id.0, 0)
}

fn fields(
    name: Bytes,
    member: &MemberView,
    addr: SocketAddr,
    role: &'static str,
) -> [(&'static str, Value); 6] {
    [
        ("name", Value::Bulk(name)),
        ("ip", Value::text(addr.ip())),
        ("port", Value::text(addr.port())),
        ("runid", Value::text(run_id(member))),
        ("flags", Value::bulk(role)),
        ("role-reported", Value::bulk(role)),
    ]
}
