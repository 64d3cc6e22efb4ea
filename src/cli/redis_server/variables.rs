//! The variables that the common images of Redis and Valkey read.

use std::ffi::OsString;

use super::directives::{Directives, words_of};
use crate::cli::failure::{ExitError, Result};
use crate::cli::settings::environment::{ALLOW_EMPTY_PASSWORD, Environment, REDIS_PREFIXES};

/// What follows the prefix in the name of a variable, and the directive that gets its value.
const PLAIN: [(&str, &str); 7] = [
    ("PASSWORD", "requirepass"),
    ("PASSWORD_FILE", "password-file"),
    ("PORT_NUMBER", "port"),
    ("DATA_DIR", "dir"),
    ("AOF_ENABLED", "appendonly"),
    ("ACLFILE", "aclfile"),
    ("DISABLE_COMMANDS", "disable-command"),
];

/// The same with `TLS_ENABLED`.
const WITH_TLS: [(&str, &str); 7] = [
    ("TLS_PORT", "tls-port"),
    ("TLS_PORT_NUMBER", "tls-port"),
    ("TLS_CERT_FILE", "tls-cert-file"),
    ("TLS_KEY_FILE", "tls-key-file"),
    ("TLS_CA_FILE", "tls-ca-cert-file"),
    ("TLS_CA_DIR", "tls-ca-cert-dir"),
    ("TLS_AUTH_CLIENTS", "tls-auth-clients"),
];

/// A variable, the values at which it counts, and the directive that it then stands for.
const CHOICES: [(&str, &[&str], &str, &str); 4] = [
    (
        "ALLOW_REMOTE_CONNECTIONS",
        &["no", "false", "0"],
        "bind",
        "127.0.0.1",
    ),
    (
        "REPLICATION_MODE",
        &["slave", "replica"],
        "replicaof",
        "its master",
    ),
    ("TLS_ENABLED", YES, "port", "0"),
    ("TLS_ENABLED", YES, "tls-port", "6379"),
];

const YES: &[&str] = &["yes", "true", "1"];

pub fn directives(environment: &Environment) -> Result<Directives> {
    let mut directives = Directives::default();
    let is_among = |variable: &str, values: &[&str]| {
        let value = environment.text(variable)?.unwrap_or_default();
        Ok::<_, ExitError>(
            values
                .iter()
                .any(|one| one.eq_ignore_ascii_case(value.trim())),
        )
    };
    if is_among(ALLOW_EMPTY_PASSWORD, YES)? {
        directives.add_variable(ALLOW_EMPTY_PASSWORD, "protected-mode", "no");
    }
    for prefix in REDIS_PREFIXES {
        let named = |rest| format!("{prefix}{rest}");
        for (rest, values, name, value) in CHOICES {
            if is_among(&named(rest), values)? {
                directives.add_variable(&named(rest), name, value);
            }
        }
        let has_tls = is_among(&named("TLS_ENABLED"), YES)?;
        for (rest, name) in PLAIN
            .into_iter()
            .chain(WITH_TLS.into_iter().filter(|_| has_tls))
        {
            if let Some(value) = environment.text(&named(rest))? {
                directives.add_variable(&named(rest), name, &value);
            }
        }
        for variable in ["ARGS", "EXTRA_FLAGS"].map(named) {
            let words = words_of(environment.text(&variable)?.unwrap_or_default().as_bytes())
                .map_err(|why| ExitError::usage(why).of(&variable))?;
            directives.add_arguments(&Vec::from_iter(words.into_iter().map(OsString::from)))?;
        }
    }
    Ok(directives)
}
