//! The nodes that take part in a backup or restore.
//!
//! If there are more members than replicas, no node has all data. The node that the operator named
//! reports which members own which partitions, and more nodes join until every partition is served.
//! If several nodes serve a partition, the one that was idle longest is used, so that the load is
//! shared. A node that fails is used again only if there is no other.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, Instant};

use netdb_config::{Endpoint, HostPort};
use netdb_node::backup::Ranges;
use netdb_resp::Value;

use super::reason_to_wait;
use super::steps::{Named, Steps, awaited, member_endpoint};
use crate::cli::failure::{ExitContext, ExitError, Result};
use crate::cli::progress::ProgressBar;

/// Pause before the next request while a node fetches data from other members.
pub const ASK_AGAIN: Duration = Duration::from_millis(20);

/// Pause before all nodes are tried again after each of them has failed.
const TRY_AGAIN: Duration = Duration::from_millis(250);

/// How long failed requests are repeated: longer than it takes to detect a failed node and to
/// replace it.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Idle time after which a node gets a request, so that it does not forget the backup or restore,
/// as it does after a minute.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

/// A member that owns partitions.
struct Owner {
    /// Its client address, if known.
    address: Option<HostPort>,
    owns: Ranges,
}

/// A connected node.
struct Taking {
    steps: Steps,
    /// The partitions that it serves.
    here: Ranges,
    /// Whether the node serves all partitions from one point-in-time snapshot.
    is_one_moment: bool,
    used: Instant,
}

/// The connected nodes, and other members that could be used.
pub struct Nodes {
    /// `BACKUP` or `RESTORE`.
    command: &'static str,
    /// The arguments of the step `BEGIN`.
    words: Vec<String>,
    /// The name and the address of the node that the operator named. It may be reachable at another
    /// address than the one it reports to the members.
    first: (String, Endpoint),
    /// The name of the cluster.
    cluster: String,
    taking: BTreeMap<String, Taking>,
    /// The last known owners.
    owners: BTreeMap<String, Owner>,
    /// Failures of each node since the last completed partition: their number, and the last error.
    failed: BTreeMap<String, (u32, ExitError)>,
    /// Start of the failures; `None` after a completed partition.
    failing: Option<Instant>,
    /// The current partition, and the node that serves it.
    at: Option<(u16, String)>,
}

impl Nodes {
    /// Begins with the node at `address`. Returns its reply.
    ///
    /// # Errors
    /// If the node cannot be reached or refuses.
    pub async fn begin(
        endpoint: &Endpoint,
        command: &'static str,
        words: Vec<String>,
    ) -> Result<(Self, Value)> {
        let (steps, name, cluster) = connect(endpoint).await?;
        let mut nodes = Self {
            command,
            words,
            first: (name.clone(), endpoint.clone()),
            cluster,
            taking: BTreeMap::new(),
            owners: BTreeMap::new(),
            failed: BTreeMap::new(),
            failing: None,
            at: None,
        };
        let begun = nodes.add(name, steps).await?;
        Ok((nodes, begun))
    }

    /// Begins the backup or restore on a node, and returns its reply.
    async fn add(&mut self, name: String, mut steps: Steps) -> Result<Value> {
        let mut words = vec![self.command, "BEGIN"];
        words.extend(self.words.iter().map(String::as_str));
        let begun = steps.call(&words).await?;
        self.taking.insert(
            name,
            Taking {
                steps,
                here: Ranges::default(),
                is_one_moment: false,
                used: Instant::now(),
            },
        );
        Ok(begun)
    }

    /// Connects to as many nodes as needed to serve all of `wanted`.
    ///
    /// # Errors
    /// If no reachable node serves some of them. The error names them and the reason.
    pub async fn cover(&mut self, wanted: Range<u16>, progress: &mut ProgressBar) -> Result {
        loop {
            for name in self.taking.keys().cloned().collect::<Vec<_>>() {
                if let Err(failure) = self.ask_layout(&name, progress).await {
                    self.note_failure(&name, failure);
                }
            }
            let mut tried = BTreeSet::new();
            while let Some(name) = self.next_to_join(&self.missing(&wanted), &tried) {
                if let Err(failure) = self.join(&name, progress).await {
                    self.note_failure(&name, failure);
                }
                tried.insert(name);
            }
            let missing = self.missing(&wanted);
            if missing.0.is_empty() {
                // The node that the operator named may own no partitions.
                self.taking.retain(|_, taking| !taking.here.0.is_empty());
                return Ok(());
            }
            if self.failing.get_or_insert_with(Instant::now).elapsed() >= WAIT_MAX {
                return Err(self.nobody_serves(&missing));
            }
            progress.wait(&format!(
                "waiting for a node that serves {}",
                said(&missing)
            ));
            tokio::time::sleep(TRY_AGAIN).await;
        }
    }

    /// Sends a step, with its payload if any, to a node that serves `partition`, always the same for one partition.
    ///
    /// # Errors
    /// If the node refuses or is gone, and is then no longer used; or if no node serves the
    /// partition.
    pub async fn call(
        &mut self,
        partition: u16,
        step: &str,
        payload: Option<&[u8]>,
    ) -> Result<Value> {
        let name = self.server_of(partition).unwrap_or_default();
        self.keep_alive(&name).await;
        let Some(taking) = self.taking.get_mut(&name) else {
            return Err(self.nobody_serves(&Ranges::from_iter([partition])));
        };
        self.at = Some((partition, name.clone()));
        taking.used = Instant::now();
        let words = [self.command, step, &partition.to_string()];
        taking
            .steps
            .call_with(&words, payload)
            .await
            .map_err(|failure| self.note_failure(&name, failure))
    }

    /// If a node serves all partitions from one point-in-time snapshot, drops all other nodes.
    /// Returns whether there is such a node.
    pub fn keep_one_moment(&mut self) -> bool {
        let found = self.taking.iter().find(|(_, taking)| taking.is_one_moment);
        let name = found.map(|(name, _)| name.clone());
        name.inspect(|name| self.taking.retain(|other, _| other == name))
            .is_some()
    }

    /// Whether no member owns all of the cluster's `partitions` partitions.
    pub fn is_sharded(&self, partitions: u16) -> bool {
        self.owners
            .values()
            .all(|owner| owner.owns.0.len() < partitions.into())
    }

    /// Records a completed partition: nodes that failed before may work now.
    pub fn done(&mut self) {
        self.at = None;
        self.failed.clear();
        self.failing = None;
    }

    /// Continues after `failure` with the remaining nodes, and replaces the failed ones.
    ///
    /// # Errors
    /// If the failures have lasted too long, or no other nodes are left.
    pub async fn go_on(
        &mut self,
        failure: ExitError,
        wanted: Range<u16>,
        progress: &mut ProgressBar,
    ) -> Result {
        self.at = None;
        match self.failing {
            None => self.failing = Some(Instant::now()),
            Some(since) if since.elapsed() >= WAIT_MAX => return Err(failure),
            Some(_) => tokio::time::sleep(TRY_AGAIN).await,
        }
        self.cover(wanted, progress).await
    }

    /// Sends the command with these words to all connected nodes. Returns their replies by name.
    ///
    /// # Errors
    /// If one of the nodes refuses or is gone.
    pub async fn call_all(&mut self, words: &[&str]) -> Result<Vec<(String, Named)>> {
        let mut answers = Vec::new();
        for (name, taking) in &mut self.taking {
            let answer = taking.steps.call(words).await.of(name)?;
            answers.push((name.clone(), Named::of(&answer)?));
            taking.used = Instant::now();
        }
        Ok(answers)
    }

    async fn join(&mut self, name: &str, progress: &mut ProgressBar) -> Result {
        let mut endpoint = self.first.1.clone();
        if self.first.0 != name {
            let told = self
                .owners
                .get(name)
                .and_then(|owner| owner.address.clone());
            let address = told.ok_or_else(|| broken!("its client address is not known"))?;
            endpoint = member_endpoint(&endpoint, address);
        }
        let (steps, its_name, cluster) = connect(&endpoint).await?;
        if its_name != name || cluster != self.cluster {
            return Err(broken!("another node now answers at {endpoint}"));
        }
        self.add(its_name, steps).await?;
        self.ask_layout(name, progress).await
    }

    /// Requests the layout from a node, after it has fetched the data of other members.
    async fn ask_layout(&mut self, name: &str, progress: &mut ProgressBar) -> Result {
        while let Some(taking) = self.taking.get_mut(name) {
            taking.used = Instant::now();
            let reply = taking.steps.call(&[self.command, "LAYOUT"]).await?;
            let Some(members) = awaited(&reply) else {
                let layout = Named::of(&reply)?;
                taking.here = layout.partitions("here")?;
                taking.is_one_moment = layout.is("one_moment");
                self.owners = layout
                    .maps("owned")?
                    .into_iter()
                    .map(owner)
                    .collect::<Result<_, _>>()?;
                break;
            };
            progress.wait(&format!("{name} is {}", reason_to_wait(&members)));
            tokio::time::sleep(ASK_AGAIN).await;
        }
        Ok(())
    }

    /// The partitions in `wanted` that no connected node serves.
    fn missing(&self, wanted: &Range<u16>) -> Ranges {
        let is_here = |id: &u16| self.taking.values().any(|t| t.here.0.contains(id));
        wanted.clone().filter(|id| !is_here(id)).collect()
    }

    /// The node to connect to next: with the fewest failures, then with most of `missing`.
    fn next_to_join(&self, missing: &Ranges, tried: &BTreeSet<String>) -> Option<String> {
        let use_of = |name: &String| {
            self.owners
                .get(name)
                .map_or(0, |owner| owner.owns.0.intersection(&missing.0).count())
        };
        let could = |name: &&String| !self.taking.contains_key(*name) && !tried.contains(*name);
        // If no node is connected, the first node can tell again which members own what.
        let forlorn = self.taking.is_empty().then_some(&self.first.0);
        self.owners
            .keys()
            .filter(|name| use_of(name) > 0)
            .chain(forlorn)
            .filter(could)
            .min_by_key(|name| (self.failures(name), usize::MAX - use_of(name)))
            .cloned()
    }

    fn failures(&self, name: &str) -> u32 {
        self.failed.get(name).map_or(0, |(count, _)| *count)
    }

    /// The node to use for `partition`.
    fn server_of(&self, partition: u16) -> Option<String> {
        if let Some((at, name)) = &self.at
            && *at == partition
        {
            return Some(name.clone());
        }
        self.taking
            .iter()
            .filter(|(_, taking)| taking.here.0.contains(&partition))
            .min_by_key(|(_, taking)| taking.used)
            .map(|(name, _)| name.clone())
    }

    /// Sends a request to idle nodes so that they do not forget the operation. A node that is gone
    /// is detected when it is used next.
    async fn keep_alive(&mut self, busy: &str) {
        for (name, taking) in &mut self.taking {
            if name != busy && taking.used.elapsed() >= KEEP_ALIVE {
                taking.used = Instant::now();
                let _ = taking.steps.call(&[self.command, "LAYOUT"]).await;
            }
        }
    }

    /// Removes a failed node. Returns the error as the operator sees it.
    fn note_failure(&mut self, name: &str, failure: ExitError) -> ExitError {
        self.taking.remove(name);
        let failure = if self.first.0 == name {
            failure
        } else {
            failure.of(name)
        };
        let count = self.failures(name).saturating_add(1);
        self.failed
            .insert(name.to_owned(), (count, failure.clone()));
        failure
    }

    fn nobody_serves(&self, missing: &Ranges) -> ExitError {
        let mut words = format!("no reachable node has a complete copy of {}", said(missing));
        for (_, failure) in self.failed.values() {
            words.push_str(&format!("; {}", failure.words));
        }
        ExitError::broken(words)
    }
}

/// Connects to a node. Also returns the names of the node and of its cluster.
async fn connect(endpoint: &Endpoint) -> Result<(Steps, String, String)> {
    let mut steps = Steps::connect(endpoint).await?;
    let status = steps.named(&["STATUS"]).await?;
    Ok((steps, status.text("name")?, status.text("cluster")?))
}

/// An owner in the reply to `LAYOUT`, with its name.
fn owner(item: Named) -> Result<(String, Owner)> {
    let address = item.text("client").ok().and_then(|text| text.parse().ok());
    Ok((
        item.text("name")?,
        Owner {
            address,
            owns: item.partitions("partitions")?,
        },
    ))
}

/// `partition 3`, `partitions 3-5,7`.
fn said(partitions: &Ranges) -> String {
    match partitions.0.len() {
        1 => format!("partition {partitions}"),
        _ => format!("partitions {partitions}"),
    }
}
