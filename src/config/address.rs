//! Parses `HOST:PORT` as operators write it.
//!
//! Parsing only checks the form of an address; names are not resolved here. A missing host means
//! this machine, never all interfaces: an operator must ask for that explicitly.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

use thiserror::Error;

use super::HostPort;

/// Longest host name in bytes: the limit of the domain name system (RFC 1035, 2.3.4).
pub const HOST_BYTES_MAX: usize = 253;

/// Longest label of a host name in bytes (RFC 1035, 2.3.4).
const LABEL_BYTES_MAX: usize = 63;

/// The schemes that the URL of a node may have.
const SCHEMES: &[&str] = &["redis", "tcp", "udp", "http", "netdb"];

/// The host of an address without one, such as `:7379`.
pub const HOST_DEFAULT: &str = "127.0.0.1";

/// Why a text is not a valid address, and what would be one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum AddressError {
    /// The text is empty.
    #[error("is empty; write HOST:PORT")]
    Empty,
    /// The scheme before `://` is not one that a node supports.
    #[error("begins with an unsupported scheme; write HOST:PORT")]
    Scheme,
    /// A host without a port.
    #[error("has no port; write HOST:PORT")]
    NoPort,
    /// The text after the last colon is not a port number.
    #[error("has a port that is not a number from 0 to 65535")]
    BadPort,
    /// Port 0 in an address that others must reach.
    #[error("has port 0, to which nobody can connect; write a port from 1 to 65535")]
    PortZero,
    /// The unspecified address (all interfaces) where others must reach the node.
    #[error("means all interfaces, to which nobody can connect; write one address of the node")]
    Unspecified,
    /// Several colons without brackets.
    #[error("has more than one colon; write an IPv6 address in brackets, for example [::1]:PORT")]
    NeedsBrackets,
    /// The text in brackets is not an IPv6 address.
    #[error("has no valid IPv6 address in brackets; write for example [::1]:PORT")]
    BadIpv6,
    /// Only digits and dots, but not an IPv4 address.
    #[error("is not an IPv4 address; write four numbers from 0 to 255, for example 127.0.0.1:PORT")]
    BadIpv4,
    /// The user in a URL is not text.
    #[error("has a user that is not valid UTF-8")]
    BadUser,
    /// The path of a URL is not the number of a database.
    #[error("has a database that is not a number from 0 to 127")]
    BadDatabase,
    /// The host name has invalid characters or is too long.
    #[error(
        "has no valid host name; use letters, digits, '-', '_' and '.', at most {HOST_BYTES_MAX} characters"
    )]
    BadName,
}

impl HostPort {
    /// Returns the address if other nodes can use it: it has neither port 0 nor the unspecified
    /// address.
    ///
    /// # Errors
    /// [`AddressError::PortZero`] and [`AddressError::Unspecified`].
    pub fn reachable(self) -> Result<Self, AddressError> {
        if self.port == 0 {
            return Err(AddressError::PortZero);
        }
        match self.host.parse::<IpAddr>() {
            Ok(ip) if ip.is_unspecified() => Err(AddressError::Unspecified),
            _ => Ok(self),
        }
    }
}

impl FromStr for HostPort {
    type Err = AddressError;

    /// Parses `host:port`, `a.b.c.d:port`, `[v6]:port`, or `:port`, which means the loopback
    /// address. Also accepts a URL with such an address, as other programs write it.
    fn from_str(text: &str) -> Result<Self, AddressError> {
        let text = without_scheme(text.trim())?;
        if text.is_empty() {
            return Err(AddressError::Empty);
        }
        let (host, port) = match text.strip_prefix('[') {
            Some(rest) => split_bracketed(rest)?,
            None => split_plain(text)?,
        };
        Ok(Self {
            host,
            port: parse_port(port)?,
        })
    }
}

/// Removes the scheme of a URL, and a path that has no meaning.
fn without_scheme(text: &str) -> Result<&str, AddressError> {
    let Some((scheme, rest)) = text.split_once("://") else {
        return Ok(text);
    };
    if !SCHEMES.contains(&scheme.to_ascii_lowercase().as_str()) {
        return Err(AddressError::Scheme);
    }
    let rest = rest.strip_suffix("/0").unwrap_or(rest);
    Ok(rest.strip_suffix('/').unwrap_or(rest))
}

fn split_bracketed(rest: &str) -> Result<(String, &str), AddressError> {
    let (inside, after) = rest.split_once(']').ok_or(AddressError::BadIpv6)?;
    let ip: Ipv6Addr = inside.parse().map_err(|_| AddressError::BadIpv6)?;
    let port = after.strip_prefix(':').ok_or(AddressError::NoPort)?;
    Ok((ip.to_string(), port))
}

fn split_plain(text: &str) -> Result<(String, &str), AddressError> {
    let (host, port) = text.rsplit_once(':').ok_or(AddressError::NoPort)?;
    if host.contains(':') {
        return Err(AddressError::NeedsBrackets);
    }
    if host.is_empty() {
        return Ok((HOST_DEFAULT.to_owned(), port));
    }
    check_host(host)?;
    Ok((host.to_ascii_lowercase(), port))
}

fn parse_port(text: &str) -> Result<u16, AddressError> {
    if text.is_empty() {
        return Err(AddressError::NoPort);
    }
    // `u16::from_str` accepts a leading plus sign; an address does not.
    if !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(AddressError::BadPort);
    }
    text.parse().map_err(|_| AddressError::BadPort)
}

fn check_host(host: &str) -> Result<(), AddressError> {
    if host.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'.')) {
        return host
            .parse::<Ipv4Addr>()
            .map(drop)
            .map_err(|_| AddressError::BadIpv4);
    }
    let name = host.strip_suffix('.').unwrap_or(host);
    if name.len() <= HOST_BYTES_MAX && name.split('.').all(is_label) {
        Ok(())
    } else {
        Err(AddressError::BadName)
    }
}

fn is_label(label: &str) -> bool {
    (1..=LABEL_BYTES_MAX).contains(&label.len())
        && !label.starts_with('-')
        && !label.ends_with('-')
        && label
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn parse(text: &str) -> Result<String, AddressError> {
        text.parse::<HostPort>().map(|address| address.to_string())
    }

    #[test]
    fn every_usual_way_of_writing_is_read() {
        for (text, read) in [
            ("127.0.0.1:7979", "127.0.0.1:7979"),
            (":7979", "127.0.0.1:7979"),
            ("[::1]:80", "[::1]:80"),
            ("[0:0:0:0:0:0:0:1]:80", "[::1]:80"),
            ("Node-1.example.com:1", "node-1.example.com:1"),
            ("node_1:65535", "node_1:65535"),
            ("fqdn.:1", "fqdn.:1"),
            (" localhost:0 ", "localhost:0"),
            ("redis://10.0.0.1:7379/0", "10.0.0.1:7379"),
            ("TCP://[::1]:80/", "[::1]:80"),
        ] {
            assert_eq!(parse(text).as_deref(), Ok(read), "{text}");
        }
    }

    #[test]
    fn each_mistake_has_its_own_words() {
        use AddressError::*;
        let long = format!("{}:1", "a.".repeat(200));
        for (text, error) in [
            ("", Empty),
            ("  ", Empty),
            ("localhost", NoPort),
            ("localhost:", NoPort),
            ("[::1]", NoPort),
            ("127.0.0.1:65536", BadPort),
            ("127.0.0.1:-1", BadPort),
            ("127.0.0.1:+1", BadPort),
            ("127.0.0.1:http", BadPort),
            ("::1", NeedsBrackets),
            ("fe80::1:2:7979", NeedsBrackets),
            ("a:b:1", NeedsBrackets),
            ("[::1:7979", BadIpv6),
            ("[localhost]:1", BadIpv6),
            ("256.0.0.1:1", BadIpv4),
            ("127.1:1", BadIpv4),
            ("a b:1", BadName),
            ("-a:1", BadName),
            ("a..b:1", BadName),
            ("http//x:1", BadName),
            ("rediss://a:1", Scheme),
            ("redis://a:1/3", BadPort),
            ("redis://:word@a:1", NeedsBrackets),
            (long.as_str(), BadName),
        ] {
            assert_eq!(parse(text), Err(error), "{text}");
        }
    }

    #[test]
    fn an_address_for_others_names_one_place() {
        let reachable = |text: &str| text.parse::<HostPort>().unwrap().reachable().map(drop);
        assert_eq!(reachable("a:0"), Err(AddressError::PortZero));
        assert_eq!(reachable("0.0.0.0:1"), Err(AddressError::Unspecified));
        assert_eq!(reachable("[::]:1"), Err(AddressError::Unspecified));
        assert_eq!(reachable("a:1"), Ok(()));
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused_and_what_is_read_reads_back(text in "\\PC{0,40}|[a-z0-9.:\\[\\]]{0,20}") {
            if let Ok(address) = text.parse::<HostPort>() {
                prop_assert_eq!(address.to_string().parse::<HostPort>(), Ok(address));
            }
        }
    }
}
