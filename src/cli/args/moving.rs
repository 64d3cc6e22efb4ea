//! The arguments of `netdb import` and `netdb export`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;

/// What to import, and how.
#[derive(Debug, Args)]
pub struct ImportArgs {
    /// Import into a cluster that has keys; those that the source has too are replaced
    #[arg(long)]
    pub merge: bool,
    /// Do not wait for Ctrl-C: finish as soon as the source gets no writes for a second
    #[arg(long)]
    pub when_quiet: bool,
    /// A file with the source's password in its first line
    #[arg(long, value_name = "FILE")]
    pub source_password_file: Option<PathBuf>,
    /// Like --tls-ca, for the source
    #[arg(long, value_name = "FILE")]
    pub source_tls_ca: Option<PathBuf>,
    /// Like --tls-cert, for the source
    #[arg(long, value_name = "FILE")]
    pub source_tls_cert: Option<PathBuf>,
    /// Like --tls-key, for the source
    #[arg(long, value_name = "FILE", requires = "source_tls_cert")]
    pub source_tls_key: Option<PathBuf>,
    /// A URL that begins with redis:// or rediss://, or an RDB file
    pub source: OsString,
}

/// Where to export, and how.
#[derive(Debug, Args)]
pub struct ExportArgs {
    /// Replace FILE if it exists
    #[arg(long)]
    pub force: bool,
    /// Keep the expiries of hash fields; only Redis 7.4 and later load such a file
    #[arg(long)]
    pub field_expiry: bool,
    /// Where to write the RDB file
    pub file: PathBuf,
}
