//! The primaries of a Redis Cluster.

use netdb_config::{Endpoint, HostPort};

use super::link::DataLink;
use crate::cli::failure::Result;

/// Each primary with the slots that it has; none if the source is no cluster.
pub async fn primaries_of(source: &Endpoint) -> Result<Vec<(Endpoint, String)>> {
    let mut link = DataLink::connect(source).await?;
    if !link
        .text("INFO cluster")
        .await?
        .contains("cluster_enabled:1")
    {
        return Ok(Vec::new());
    }
    let nodes = link.text("CLUSTER NODES").await?;
    primaries_in(&nodes, source).map_err(|why| link.failure(why))
}

/// A line is `ID IP:PORT@BUS[,NAME] FLAGS`, five more words, and the slots.
fn primaries_in(nodes: &str, source: &Endpoint) -> Result<Vec<(Endpoint, String)>, String> {
    let lines = Vec::from_iter(nodes.lines().map(|line| Vec::from_iter(line.split(' '))));
    let own = lines
        .iter()
        .find(|words| words.get(2).is_some_and(|flags| flags.contains("myself")));
    let own_ip = own
        .and_then(|words| address_in(words[1]))
        .map(|(ip, ..)| ip);
    let mut primaries = Vec::new();
    for words in lines
        .iter()
        .filter(|words| words.len() > 8 && words[2].contains("master"))
    {
        let slots = words[8..].join(" ");
        if slots.contains('[') {
            return Err("slots of its cluster are moving; wait until that has ended".to_owned());
        }
        let (ip, port, name) =
            address_in(words[1]).ok_or_else(|| format!("it names a primary at {:?}", words[1]))?;
        // A certificate has the name by which the user knows the machine.
        let host = name.unwrap_or(if Some(ip) == own_ip {
            &source.address.host
        } else {
            ip
        });
        let mut primary = source.clone();
        if Some(words) != own {
            primary.address = HostPort {
                host: host.to_owned(),
                port,
            };
        }
        primaries.push((primary, slots));
    }
    primaries.sort_by(|one, other| one.1.cmp(&other.1));
    Ok(primaries)
}

fn address_in(word: &str) -> Option<(&str, u16, Option<&str>)> {
    let (ip, port) = word.split(['@', ',']).next()?.rsplit_once(':')?;
    Some((
        ip,
        port.parse().ok()?,
        word.split(',').nth(1).filter(|name| !name.is_empty()),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_primary_with_slots_is_a_source() {
        let nodes = "a 10.0.0.1:1@11 myself,slave b 0 0 1 connected\n\
                     b 10.0.0.1:2@12 master - 0 0 1 connected 0-9 11\n\
                     c 10.0.0.2:3@13,far master,fail - 0 0 2 disconnected 10\n\
                     d 10.0.0.3:4@14 master - 0 0 3 connected";
        let source = "near:1".parse().unwrap();
        let found = primaries_in(nodes, &source).unwrap();
        assert!(
            found
                .iter()
                .map(|(one, _)| one.address.to_string())
                .eq(["near:2", "far:3"])
        );
        assert!(primaries_in(&format!("{nodes} [10-<-c]"), &source).is_err());
    }
}
