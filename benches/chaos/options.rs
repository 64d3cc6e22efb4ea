//! The command line.

use std::path::PathBuf;
use std::str::FromStr;

/// The most replicas that a cluster may have.
const REPLICAS_MAX: usize = 16;

/// What to do.
pub enum Asked {
    /// Run a cluster and check its history.
    Run(Options),
    /// Check a history that an earlier run wrote.
    Check(PathBuf),
}

/// Options of a run.
#[derive(Clone, Debug)]
pub struct Options {
    /// Duration of the faults and of the clients' load.
    pub seconds: u64,
    pub nodes: usize,
    /// How many nodes hold each key.
    pub replicas: usize,
    pub clients: u32,
    /// Seed of the faults and of the load.
    pub seed: u64,
    /// Directory of nodes, logs and the history. Created here; the caller removes it.
    pub directory: PathBuf,
}

impl Options {
    pub fn is_sharded(&self) -> bool {
        self.replicas < self.nodes
    }

    /// Whether only a majority decides. With fewer replicas each side of a split does.
    pub fn needs_majority(&self) -> bool {
        self.replicas >= 3
    }
}

impl Asked {
    /// # Errors
    /// An error says what is wrong, and what would be correct.
    pub fn parse(arguments: impl IntoIterator<Item = String>) -> Result<Self, String> {
        let mut options = Options {
            seconds: 120,
            nodes: 5,
            replicas: REPLICAS_MAX,
            clients: 8,
            seed: u64::from(std::process::id()),
            directory: std::env::temp_dir().join(format!("netdb-chaos.{}", std::process::id())),
        };
        let mut arguments = arguments.into_iter();
        while let Some(flag) = arguments.next() {
            // Cargo passes this flag to every bench.
            if flag == "--bench" {
                continue;
            }
            let value = arguments.next();
            let value = value.ok_or_else(|| format!("{flag} needs a value"))?;
            match flag.as_str() {
                "--seconds" => options.seconds = number(&flag, &value)?,
                "--nodes" => options.nodes = number(&flag, &value)?,
                "--replicas" => options.replicas = number(&flag, &value)?,
                "--clients" => options.clients = number(&flag, &value)?,
                "--seed" => options.seed = number(&flag, &value)?,
                "--dir" => options.directory = PathBuf::from(value),
                "--check" => return Ok(Self::Check(PathBuf::from(value))),
                _ => return Err(format!("there is no {flag}; see scripts/chaos.sh --help")),
            }
        }
        if !(2..=20).contains(&options.nodes) {
            return Err("--nodes must be from 2 to 20".to_owned());
        }
        if !(2..=REPLICAS_MAX).contains(&options.replicas) {
            return Err(format!("--replicas must be from 2 to {REPLICAS_MAX}"));
        }
        options.replicas = options.replicas.min(options.nodes);
        Ok(Self::Run(options))
    }
}

fn number<T: FromStr>(flag: &str, value: &str) -> Result<T, String> {
    let number = value.parse();
    number.map_err(|_| format!("{flag} needs a number, not `{value}`"))
}
