//! What programs depend on besides keys: users, eviction and keyspace events.

use bytes::Bytes;
use netdb_config::Endpoint;
use netdb_resp::rdb::{command, named};
use netdb_resp::{Value, parse_i64};

use super::limit::NodeLimit;
use super::link::DataLink;
use crate::cli::failure::Result;
use crate::cli::users;

/// The settings that an import copies, each with its default, which needs no copying.
const SETTINGS: [(&str, &str); 3] = [
    ("maxmemory-policy", "noeviction"),
    ("maxmemory", "0"),
    ("notify-keyspace-events", ""),
];

#[derive(Default)]
pub struct SourceBelongings {
    users: Vec<Bytes>,
    settings: Vec<(&'static str, String)>,
    /// The names of the items that the source refuses to show, as many hosted services do.
    hidden: Vec<&'static str>,
}

impl SourceBelongings {
    /// Reads the users and settings of a source. Each of its `shards` has its own `maxmemory`, so
    /// the limit is multiplied by their number.
    pub async fn of(source: &Endpoint, shards: usize) -> Result<Self> {
        let (mut link, mut all) = (DataLink::connect(source).await?, Self::default());
        match users::read(link.client()).await {
            Ok(lines) => all.users.extend(
                lines
                    .into_iter()
                    .filter(|line| !users::is_open_default(line)),
            ),
            Err(_) => all.hidden.push("users"),
        }
        for (name, usual) in SETTINGS {
            let reply = link
                .ask(command("CONFIG GET", [&name.into()]))
                .await
                .unwrap_or(Value::Null);
            match named(&reply, name).as_bytes() {
                None => all.hidden.push(name),
                Some(value) if value == usual.as_bytes() => {}
                Some(value) => {
                    let sum = parse_i64(value)
                        .map(|bytes| bytes.saturating_mul(shards as i64).to_string());
                    all.settings.push((
                        name,
                        sum.unwrap_or_else(|| value.escape_ascii().to_string()),
                    ));
                }
            }
        }
        Ok(all)
    }

    /// Prints the source's users and settings, and says whether they will be copied.
    pub fn tell(&self, are_wanted: bool) -> Result {
        let users = self
            .users
            .iter()
            .map(|line| format!("the user {}", users::name_in(line)));
        let all = Vec::from_iter(
            users.chain(
                self.settings
                    .iter()
                    .map(|(name, value)| format!("{name} {value}")),
            ),
        )
        .join(", ");
        if !all.is_empty() {
            let fate = if are_wanted {
                "They come along at the switch"
            } else {
                "They stay behind without --with-settings"
            };
            say!("The source also has {all}. {fate}.")?;
        }
        if are_wanted
            && self
                .users
                .iter()
                .any(|line| users::name_in(line) == "default")
        {
            say!("The password of the source then replaces that of the cluster.")?;
        }
        if !self.hidden.is_empty() {
            say!(
                "The source does not show its {}; set here what programs need of them.",
                self.hidden.join(", ")
            )?;
        }
        Ok(())
    }

    pub async fn give(&self, node: &Endpoint) -> Result {
        let mut link = DataLink::connect(node).await?;
        let mut limit = NodeLimit::of(&mut link).await;
        for (name, value) in &self.settings {
            match *name {
                "maxmemory" => limit.most = value.parse().unwrap_or(0),
                "maxmemory-policy" => limit.policy.clone_from(value),
                _ => {}
            }
        }
        limit.tell_if_exceeded()?;
        for (name, value) in &self.settings {
            link.ask(command(
                "CONFIG SET",
                [&(*name).into(), &value.clone().into()],
            ))
            .await?;
            say!("Set {name} {value}.")?;
        }
        if self.users.is_empty() {
            Ok(())
        } else {
            users::give(link.client(), &self.users, false).await
        }
    }
}
